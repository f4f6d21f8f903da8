"""A cluster that a released binary created only tags spam and executables, until `filter.enforce` is set."""

import signal
from pathlib import Path

import pytest
from filtering.samples import assert_refused, executable, places, spam
from harness.cluster import Cluster
from harness.parameters import Parameters
from harness.waiting import wait_for

PARAMS = Parameters(released=Path)  # a binary of version 0.4 or older
pytestmark = [
    pytest.mark.site(kind=Cluster),
    pytest.mark.configured_engine,
    pytest.mark.skipif(not PARAMS.released, reason="needs --param released=BINARY"),
]


def test_an_upgraded_cluster_only_tags(cluster, released=PARAMS.released):
    binary, cluster.binary = cluster.binary, released
    cluster.add_node()
    cluster.add_domain([1])
    cluster.end(1, signal.SIGTERM)
    cluster.binary = binary
    cluster.start(1)
    wait_for("the new version", lambda: cluster.is_serving(1), 60, 0.2)
    cluster.everpost("setting", "set", "checks.exempt_networks", "127.0.0.0/8")
    for ident, text in (("spam", spam("spam")), ("exe", executable("exe"))):
        cluster.deliver(1, [1], text)
        assert b"\r\nX-Spam-Flag: YES\r\n" in cluster.find_message(1, 1, ident)
    cluster.everpost("setting", "set", "filter.enforce", "on")
    cluster.deliver(1, [1], spam("enforced"))
    assert places(cluster, 1, "enforced") == ["Junk"]
    assert_refused("setup.exe", cluster.deliver, 1, [1], executable("refused"))
