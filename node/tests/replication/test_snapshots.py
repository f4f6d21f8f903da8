"""A site goes back to snapshots of its running nodes, or to a cold copy. It serves again and uses no UID twice."""

import pytest
import timing
from harness.parameters import Parameters
from harness.site import Machines
from harness.waiting import wait_for

from replication.restores import Restores

PARAMS = Parameters(nodes=3)
three_nodes = pytest.mark.skipif(PARAMS.nodes != 3, reason="needs three nodes")
pytestmark = [pytest.mark.site(kind=Machines, nodes=PARAMS.nodes), pytest.mark.own_network, pytest.mark.story]


@pytest.fixture(scope="module")
def story(site):
    return Restores(site)


def test_a_cold_copy_needs_one_command(site, story, record_property):
    story.send_next(1)
    for node in story.nodes:
        site.processes[node].terminate()
    for node in story.nodes:
        site.processes[node].wait(timing.limit(60))
    story.copy(*story.nodes)
    story.returns()
    story.put_back()
    assert "marked as restored" in site.ask(1, "cluster", "restored")
    record_property("outages/cold-copies", story.returns())
    assert "MAIL_ROLLED_BACK" not in story.checks(1)


def test_the_same_copy_again_declared_after_the_start(site, story, record_property):
    story.put_back()
    story.boot(story.nodes)
    story.has_all(1, 1)
    wait_for("the admin socket", lambda: "NO_STATUS" not in story.checks(1), 30)
    assert "is recovered" in site.ask(1, "cluster", "restored")
    record_property("outages/cold-copies", story.serves(story.nodes))
    wait_for("a repaired site", story.is_repaired, 180, 1)


@pytest.mark.skipif(PARAMS.nodes == 1, reason="needs several nodes")
def test_snapshots_taken_one_by_one_need_nothing(story, record_property):
    story.send_next(1)
    story.take_snapshots(*([node] for node in story.nodes[1:] + [1]))
    story.put_back()
    record_property("outages/snapshots", story.returns())


@pytest.mark.skipif(PARAMS.nodes == 1, reason="needs several nodes")
def test_the_loss_is_reported_until_it_is_confirmed(site, story):
    def reporters():
        return [node for node in story.nodes if "MAIL_ROLLED_BACK" in story.checks(node)]

    wait_for("the loss on every node", lambda: reporters() == story.nodes, 60, 0.5)
    assert site.user(1) in site.expect_exit(0, "lost", "confirm", "--dry-run")[1]
    site.expect_exit(2, "lost", "confirm", error="use --yes")
    assert reporters() == story.nodes

    site.ask(1, "lost", "confirm", "--yes")
    wait_for("the end of the check", lambda: not reporters(), 60, 0.5)


@three_nodes
def test_the_newest_image_starts_late(site, story):
    story.put_back()
    story.boot([2, 3])
    wait_for("the cause", lambda: "waits for node 1" in story.checks(2).get("SITE_ROLLED_BACK", ""), 60, 0.5)
    _, out, told = site.ask(2, "cluster", "recover", "--dry-run", check=False)
    assert "node 3 has the newest" in told and "nothing to recover" not in out, (out, told)
    story.refused(2, "nothing can be recovered", "cluster", "recover", "--yes")
    wait_for("survivor mode", lambda: story.inbox(3, 1), 120, 1)
    story.send(3, 1, "on-the-survivor")
    story.boot([1])
    for node in story.nodes:
        story.has_all(node, 1)
    story.send_next(2)
    wait_for("a repaired site", story.is_repaired, 180, 1)


@three_nodes
def test_only_a_fenced_node_is_left(site, story):
    story.put_back()
    story.boot([1, 3])
    wait_for("the fence", lambda: "SITE_ROLLED_BACK" in story.checks(3), 60, 0.5)
    site.kill(1)
    groups = story.ask(3, "cluster", "recover", "--dry-run")["groups"]
    assert sum(group["messages"] for group in groups) == len(story.sent[1]) - 1, groups
    story.ask(3, "cluster", "recover", "--yes")
    wait_for("the older mail", lambda: story.inbox(3, 1), 60, 0.5)
    story.boot([1, 2])
    story.send_next(3)
    wait_for("a repaired site", story.is_repaired, 180, 1)


@three_nodes
def test_two_images_agree_and_have_a_quorum(story):
    story.take_snapshots([1], [2, 3])
    story.put_back()
    story.returns()
