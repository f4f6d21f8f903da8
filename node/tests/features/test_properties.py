"""Random sequences of operations across features: nobody reads what was not granted, and nothing is lost."""

import itertools
import time

import pytest
from harness.parameters import Parameters
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis.configuration import set_hypothesis_home_dir
from hypothesis.stateful import run_state_machine_as_test

from features.office import Office

PARAMS = Parameters(
    seed=1,  # the first seed
    seconds=40,  # no further seed starts later
    examples=4,  # the sequences of one seed
    steps=30,  # the operations of one sequence
    shrink=True,  # whether a failing sequence is shortened, which takes up to five minutes
)
# Each step logs everybody in again.
CHEAP_HASHES = {"EVERPOST_PASSWORD__MEMORY_KIB": "64", "EVERPOST_PASSWORD__PASSES": "1"}
pytestmark = pytest.mark.site(nodes=1, users=1, variables=CHEAP_HASHES)


def test_nothing_is_exposed_or_lost(server, tmp_path):
    set_hypothesis_home_dir(tmp_path)
    server.admin("setting", "set", "checks.exempt_networks", "127.0.0.0/8")
    options = settings(
        max_examples=PARAMS.examples,
        stateful_step_count=PARAMS.steps,
        phases=[Phase.generate, *[Phase.shrink] * PARAMS.shrink],
        deadline=None,
        database=None,
        report_multiple_bugs=False,
        suppress_health_check=list(HealthCheck),
    )
    end = time.monotonic() + PARAMS.seconds
    for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(PARAMS.seed)):
        print(f"seed {number}")
        run_state_machine_as_test(seed(number)(lambda: Office(server)), settings=options)
