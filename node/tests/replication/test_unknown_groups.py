"""A node keeps a group that the directory has lost, because it was recovered on a node that had missed `group add`."""

import signal
import time

import pytest
from harness.cluster import Cluster
from harness.waiting import wait_for

ADDED = 2
# Nodes look for replicas to delete every three seconds.
CLEANUP_SECONDS = 10


def manifests(cluster):
    return list((cluster.dir / "node-1" / "manifest").glob(f"{ADDED}.*"))


pytestmark = pytest.mark.site(kind=Cluster)


def test_an_unknown_group_is_kept(cluster):
    for _ in range(3):
        cluster.add_node(mailbox_groups=1)
    cluster.wait_clean(1, 180)
    cluster.end(3, signal.SIGTERM)
    assert cluster.json("group", "add", "--count", 1) == {"groups": [ADDED]}
    wait_for("the new group's manifest", lambda: manifests(cluster), 60, 0.5)
    for number in (1, 2):
        cluster.end(number, signal.SIGKILL)
    cluster.start(3)
    wait_for("the recovery", lambda: cluster.ask(3, "cluster", "recover", "--yes", check=False)[0] == 0, 120, 1)
    cluster.start(1)
    log = cluster.dir / "node-1.log"
    wait_for("the recovered directory", lambda: "recovery are merged" in log.read_text(), 120, 0.5)
    # A restart opens only the groups that the directory lists.
    cluster.end(1, signal.SIGTERM)
    cluster.start(1)
    cluster.wait_for_leaders(1)
    time.sleep(CLEANUP_SECONDS)
    assert manifests(cluster), "the group was deleted"
