"""Polling with a deadline, and loops in the background."""

import contextlib
import imaplib
import socket
import threading
import time

import timing

PAUSE_MIN, PAUSE_MAX = 0.05, 0.5


class NotYet(Exception):
    """Lets a condition say what it found, for the message of a timeout."""


class WaitTimeout(TimeoutError):
    """No enclosing `wait_for` ignores it."""


def wait_for(what, condition, timeout=60, pause=None, ignore=()):
    """Returns the first true result of `condition`. The exceptions in `ignore` count as "not yet".

    Many conditions start a process. So on a busy machine, the default pause grows with the time already waited.
    """
    timeout, begin = timing.limit(timeout), time.monotonic()
    deadline = begin + timeout
    while True:
        try:
            if last := condition():
                return last
        except WaitTimeout:
            raise
        except (NotYet, *ignore) as error:
            last = error
        if time.monotonic() > deadline:
            cause = last if isinstance(last, Exception) else None
            raise WaitTimeout(f"{what}: not within {timeout} s; last result: {last!r}") from cause
        time.sleep(_default_pause(time.monotonic() - begin) if pause is None else pause)


def _default_pause(waited):
    return PAUSE_MIN if timing.IS_QUIET else min(max(waited / 20, PAUSE_MIN), PAUSE_MAX)


def retry(call, errors, timeout, pause=0.5):
    """Returns the result of the first call that raises none of the errors, even if it is false."""
    return wait_for("a successful call", lambda: [call()], timeout, pause, errors)[0]


def wait_for_port(what, process, port, timeout):
    """Waits until a program accepts connections on 127.0.0.1. It must not exit meanwhile."""

    def accepts():
        assert process.poll() is None, f"{what} exited with {process.returncode}"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    wait_for(what, accepts, timeout)


def wait_for_network(what, condition, timeout=60, pause=0.25):
    """For tests that cut lines and switch machines off: network and IMAP errors count as "not yet"."""
    return wait_for(what, condition, timeout, pause, (OSError, imaplib.IMAP4.error))


@contextlib.contextmanager
def in_background(loop):
    """Runs `loop(done)` in a thread. After the block, it sets the event `done` and waits for the thread."""
    done = threading.Event()
    thread = threading.Thread(target=loop, args=(done,))
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
