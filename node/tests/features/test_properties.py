"""Random sequences of operations across features: nobody reads what is not granted, and nothing is lost."""

import itertools
import time

import pytest
from harness.parameters import Parameters
from harness.wopi import MockEditor
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis.configuration import set_hypothesis_home_dir
from hypothesis.stateful import run_state_machine_as_test

from features.bookings import Bookings
from features.handovers import Handovers, Revocations

PARAMS = Parameters(
    seed=1,  # the first seed
    nodes=1,  # with three, the operations include a partition and its merge
    seconds=40,  # no further seed starts later
    booking_percent=25,  # the part of that time for rooms, which have half as many sequences of half the length
    revocation_percent=25,  # the part for ended rights, which have sequences of a third of the length
    examples=4,  # the sequences of one seed
    steps=30,  # the operations of one sequence
    shrink=True,  # whether a failing sequence is shortened, which takes up to five minutes
)
# Each step logs everybody in again.
CHEAP_HASHES = {"EVERPOST_PASSWORD__MEMORY_KIB": "64", "EVERPOST_PASSWORD__PASSES": "1"}
pytestmark = pytest.mark.site(nodes=PARAMS.nodes, users=1, outside=True, variables=CHEAP_HASHES)


@pytest.fixture
def editor(server, empty_dns):
    with MockEditor(server.site) as editor:
        yield editor


def explore(machine, examples, steps, seconds, tmp_path):
    set_hypothesis_home_dir(tmp_path)
    options = settings(
        max_examples=examples,
        stateful_step_count=steps,
        phases=[Phase.generate, *[Phase.shrink] * PARAMS.shrink],
        deadline=None,
        database=None,
        report_multiple_bugs=False,
        suppress_health_check=list(HealthCheck),
    )
    end = time.monotonic() + seconds
    for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(PARAMS.seed)):
        print(f"seed {number}")
        run_state_machine_as_test(seed(number)(machine), settings=options)


@pytest.fixture
def office(server, editor):
    server.admin("setting", "set", "checks.exempt_networks", "127.0.0.0/8")
    # These notices would be mail without a marker.
    server.admin("setting", "set", "sharing.notify", "off")
    return server


def test_nothing_is_exposed_or_lost(office, tmp_path):
    seconds = PARAMS.seconds * (100 - PARAMS.booking_percent - PARAMS.revocation_percent) / 100
    explore(lambda: Handovers(office), PARAMS.examples, PARAMS.steps, seconds, tmp_path)


def test_nothing_is_exposed_after_its_right_has_ended(office, tmp_path):
    seconds = PARAMS.seconds * PARAMS.revocation_percent / 100
    explore(lambda: Revocations(office), PARAMS.examples, max(PARAMS.steps // 3, 1), seconds, tmp_path)


def test_a_room_is_busy_exactly_when_an_accepted_meeting_exists(server, empty_dns, tmp_path):
    seconds = PARAMS.seconds * PARAMS.booking_percent / 100
    explore(lambda: Bookings(server), max(PARAMS.examples // 2, 1), max(PARAMS.steps // 2, 1), seconds, tmp_path)
