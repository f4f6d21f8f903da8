"""A wrong clock, a new subnet and a clone destroy nothing."""

import shutil
import subprocess
import time

import pytest
import timing
from harness.cluster import Cluster
from harness.site import shifted_clock
from harness.waiting import wait_for
from testsite import message

# Longer than the interval of pruning at the small scale.
PRUNE_SECONDS = 18
pytestmark = pytest.mark.own_site(kind=Cluster)


@pytest.fixture
def cluster(site):
    site.add_nodes(3)
    site.add_domain([1, 2])
    return site


def restart(cluster, *numbers, **environment):
    cluster.kill(*numbers)
    for number in numbers:
        cluster.start(number, **environment)
    for number in numbers:
        cluster.wait_for_leaders(number)


def test_a_clock_that_is_years_ahead_erases_no_history(cluster):
    cluster.deliver(1, [1], message("deleted"))
    cluster.expunge_inbox(1, 1)
    cluster.deliver(1, [1], message("flagged"))
    restart(cluster, 1, 2, 3, FAILPOINTS_SCALE="small", **shifted_clock("+10y"))
    with cluster.login(1, cluster.user(1)) as client:
        client.select()
        for number in range(60):
            client.store("1", "-FLAGS" if number % 2 else "+FLAGS", r"(\Flagged)")
    time.sleep(PRUNE_SECONDS)
    restart(cluster, 1, 2, 3, FAILPOINTS_SCALE="small")
    time.sleep(PRUNE_SECONDS)
    cluster.everpost("undelete", cluster.user(1), "--yes")
    assert cluster.find_message(2, 1, "deleted")


def test_a_node_whose_clock_is_years_behind_stays_in_the_cluster(cluster):
    cluster.kill(3)
    cluster.everpost("account", "disable", cluster.user(2))
    cluster.start(3, **shifted_clock("-5y"))
    cluster.wait_for_leaders(3)
    assert not cluster.can_log_in(3, cluster.user(2))
    cluster.deliver(1, [1], message("new"))
    assert cluster.find_message(3, 1, "new")


def test_nodes_that_keep_their_host_parts_find_each_other(cluster):
    move_to_a_new_subnet(cluster, keeps_host_parts=True)


def test_other_nodes_need_their_peers_addresses_once(cluster):
    move_to_a_new_subnet(cluster, keeps_host_parts=False)


def move_to_a_new_subnet(cluster, keeps_host_parts):
    cluster.kill(1, 2, 3)
    addresses = {n: f"127.0.7.{n if keeps_host_parts else 20 + n}:{cluster.cluster_port}" for n in (1, 2, 3)}
    for number, address in addresses.items():
        cluster.edit_config(number, f'"{cluster.host(number)}:{cluster.cluster_port}"', f'"{address}"')
        cluster.start(number)
    if not keeps_host_parts:
        wait_for("the advice", lambda: "ADDRESS_UNPUBLISHED" in cluster.codes(1), ignore=(RuntimeError, ValueError))
        cluster.kill(1)
        cluster.edit_config(1, "[listen]\n", f'[listen]\ncluster_peers = ["{addresses[2]}", "{addresses[3]}"]\n')
        cluster.start(1)
    for number in addresses:
        cluster.wait_status(
            number, "new addresses", lambda status: [it["address"] for it in status["nodes"]] == [*addresses.values()]
        )
    cluster.deliver(1, [1], message("moved"))
    assert cluster.find_message(3, 1, "moved")


def test_a_clone_is_refused_and_both_addresses_are_named(cluster):
    cluster.kill(2)
    clone = cluster.configure()
    shutil.copytree(cluster.node(2)["dir"], cluster.node(clone)["dir"], ignore=shutil.ignore_patterns("*.sock"))
    cluster.start(2)
    cluster.wait_for_leaders(2)
    command = [cluster.binary, "run", "--config", cluster.config(clone)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=timing.limit(30))
    addresses = [f"{cluster.host(number)}:{cluster.cluster_port}" for number in (2, clone)]
    assert done.returncode == 77, done.stderr
    assert all(address in done.stderr.splitlines()[-1] for address in addresses)
    reports = cluster.checks(1, "NODE_CLONED") + cluster.checks(3, "NODE_CLONED")
    assert reports and all(address in reports[0] for address in addresses)
    assert cluster.json("status")["nodes"][1]["address"] == addresses[0]
    cluster.deliver(2, [1], message("original"))
    assert cluster.find_message(1, 1, "original")


def test_a_restarted_node_knows_the_password_that_was_set_without_it(cluster):
    cluster.kill(2, 3)
    cluster.everpost("account", "passwd", cluster.user(1), "--password", "another long phrase")
    cluster.start(2)

    def logs_in():
        return [cluster.can_log_in(2, cluster.user(1))]

    assert wait_for("its first answer", logs_in, pause=0.01, ignore=(OSError,)) == [False]
