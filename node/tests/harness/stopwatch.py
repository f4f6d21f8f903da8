"""Measures how long after one event several things take."""

import time
from concurrent.futures import ThreadPoolExecutor

import timing


class Stopwatch:
    """Starts when it is made. Leaving its `with` block waits for all expectations, and fails if any was missed."""

    def __init__(self, record_property):
        self._record = record_property
        self._start = time.monotonic()
        self._pool = ThreadPoolExecutor(max_workers=16)
        self._expectations = []

    def expect(self, what, limit_seconds, action, *arguments):
        """Runs the action beside the others. It must return within the limit."""

        def timed():
            action(*arguments)
            return time.monotonic() - self._start

        self._expectations.append((what, timing.limit(limit_seconds), self._pool.submit(timed)))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._pool.shutdown()
        missed = []
        for what, limit, future in self._expectations:
            error = future.exception()
            figure = "failed" if error else f"{future.result():5.1f} s (limit {limit:.0f} s)"
            self._record(what, figure)
            if error or future.result() > limit:
                missed.append(f"{what}: {repr(error) if error else figure}")
        assert not missed, "\n".join(missed)
