"""A site goes back to snapshots of its running nodes, or to a cold copy. It serves again and uses no UID twice."""

import pytest
from harness.parameters import Parameters
from machines import Machines

from replication.restores import Restores

PARAMS = Parameters(nodes=3)
three_nodes = pytest.mark.skipif(PARAMS.nodes != 3, reason="needs three nodes")
pytestmark = [pytest.mark.site(kind=Machines, nodes=PARAMS.nodes), pytest.mark.own_network, pytest.mark.story]


@pytest.fixture(scope="module")
def story(site):
    return Restores(site)


def test_a_cold_copy_needs_one_command(story):
    story.cold_copy()


def test_the_same_copy_again_declared_after_the_start(story):
    story.declared_late()


@pytest.mark.skipif(PARAMS.nodes == 1, reason="needs several nodes")
def test_snapshots_taken_one_by_one_need_nothing(story):
    story.one_by_one()


@three_nodes
def test_the_newest_image_starts_late(story):
    story.newest_is_missing()


@three_nodes
def test_only_a_fenced_node_is_left(story):
    story.only_a_fenced_node_is_left()


@three_nodes
def test_two_images_agree_and_have_a_quorum(story):
    story.quorum_agrees()
