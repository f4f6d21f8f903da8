"""Polling with a deadline."""

import imaplib
import time


class NotYet(Exception):
    """Lets a condition say what it found, for the message of a timeout."""


def wait_for(what, condition, seconds=60, interval=0.25):
    """Returns the first true result of `condition`. Network and protocol errors count as "not yet"."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if last := condition():
                return last
        except (NotYet, OSError, imaplib.IMAP4.error) as error:
            last = error
        if time.monotonic() > deadline:
            raise AssertionError(f"waited {seconds} s for {what}; last result: {last!r}")
        time.sleep(interval)
