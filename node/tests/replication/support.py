"""Pauses nodes, injects faults, and reads mail."""

import contextlib
import imaplib
import os
import re
import signal
import subprocess
import time
from pathlib import Path

from harness.waiting import wait_for
from testsite import alive, fetch_all, need, ok


def inbox(site, node, address):
    """The messages of an INBOX, or None while the node cannot show it."""
    try:
        with contextlib.closing(site.login(node, address)) as client:
            ok(client.select("INBOX"))
            return [text for _, text in fetch_all(client)]
    except (imaplib.IMAP4.error, AssertionError):
        return None


def ident(text):
    return re.search(rb"X-E2E-Id: (\S+)", text)[1].decode()


def wait_inbox(site, node, address, idents):
    def is_there():
        return sorted(map(ident, inbox(site, node, address) or [])) == sorted(idents)

    wait_for(f"{idents} for {address}", is_there, 90, 1)


@contextlib.contextmanager
def paused(site, node):
    """The node hears of nothing that happens meanwhile."""
    pid = site.node(node)["pid"]
    os.kill(pid, signal.SIGSTOP)
    try:
        # Until its connections have timed out, its socket would collect what the others send.
        time.sleep(4)
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def is_traced(pid):
    """Whether strace has attached to every thread. A thread or process that has ended counts as traced."""
    for path in Path(f"/proc/{pid}/task").glob("*/status"):
        with contextlib.suppress(OSError):
            if "\nTracerPid:\t0\n" in path.read_text():
                return not alive(pid)
    return True


@contextlib.contextmanager
def injected(site, node, calls, effect, files=()):
    options = ["-qqf", "-o", os.devnull, "-e", f"trace={calls}", "-e", f"inject={calls}:{effect}"]
    options += [f"--trace-path={file}" for file in files]
    with subprocess.Popen([need("strace"), *options, "-p", str(site.node(node)["pid"])]) as tracer:
        try:
            wait_for("strace to attach", lambda: is_traced(site.node(node)["pid"]), 10)
            yield
        finally:
            tracer.kill()
    if not alive(site.node(node)["pid"]):
        site.restart(node)


def wait_healthy(site):
    wait_for("a clean check", lambda: site.ask(1, "check", check=False)[0] == 0, 180, 1)
