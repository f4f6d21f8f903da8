"""Repeats a call that fails while a cluster recovers."""

import time


def retry(call, errors, timeout, pause=0.5, is_temporary=lambda _error: True):
    """Returns the first result of `call`. After the timeout, it raises the last of the `errors`."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            return call()
        except errors as error:
            if not is_temporary(error) or time.monotonic() > deadline:
                raise
        time.sleep(pause)
