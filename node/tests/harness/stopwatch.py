"""Measures how long after one event several things take, and waits for what a test cannot observe."""

import time
from concurrent.futures import ThreadPoolExecutor

import timing


def let_finish(seconds):
    """Waits for work of the nodes that shows nowhere, and that takes at most so long on a quiet machine."""
    time.sleep(seconds if timing.IS_QUIET else seconds + timing.BUSY_SECONDS)


class Stopwatch:
    """Starts when it is made. Leaving its `with` block waits for all expectations, and fails if any was missed."""

    def __init__(self, record_property):
        self._record = record_property
        self._start = time.monotonic()
        self._pool = ThreadPoolExecutor(max_workers=16)
        self._expectations = []

    def expect(self, what, limit_seconds, action, *arguments, figure=None):
        """Runs the action beside the others. It must return within the limit. `figure` is its name in the manual."""

        def timed():
            action(*arguments)
            return time.monotonic() - self._start

        self._expectations.append((what, timing.limit(limit_seconds), figure, self._pool.submit(timed)))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._pool.shutdown()
        missed = []
        for what, limit, figure, future in self._expectations:
            error = future.exception()
            outcome = "failed" if error else f"{future.result():5.1f} s (limit {limit:.0f} s)"
            self._record(what, outcome)
            if figure and not error:
                self._record(figure, future.result())
            if error or future.result() > limit:
                missed.append(f"{what}: {repr(error) if error else outcome}")
        assert not missed, "\n".join(missed)
