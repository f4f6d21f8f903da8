"""Time limits that do not depend on a quiet machine.

Most steps of the full suite share the cores with others. The steps that run alone get E2E_QUIET=1, and only they hold
the product to its exact limits.
"""

import os

IS_QUIET = os.environ.get("E2E_QUIET") == "1"
BUSY_FACTOR = 3
# A short wait can lose this much to the scheduler, or to another test's syncs.
BUSY_SECONDS = 10


def limit(seconds):
    """The upper bound to assert for something that takes at most so long on a quiet machine."""
    return seconds if IS_QUIET else max(seconds * BUSY_FACTOR, seconds + BUSY_SECONDS)
