"""CPU, memory and disk per node for a fixed load by site size, and how long clients wait after a node is killed.

The figures should fall above five nodes, and the wait stay under 3 s; the program only reports them. Use an optimised
binary.
"""

import signal
import statistics
import time

import pytest
from harness.metered import MeteredSite, in_parallel
from harness.parameters import Parameters
from harness.site import running_site
from harness.waiting import wait_for
from testsite import message, ok

REPLICAS = 5
PARAMS = Parameters(nodes=[3, 6, 9, 12], groups=16, messages=3000)


def wait_placed(site, groups):
    """Waits until votes are spread and surplus replicas are gone. Returns the mailbox replicas of each node."""

    def placed():
        held = [site.status(number)["groups"] for number in site.numbers]
        votes = [sum(group["role"] in ("leader", "follower") for group in replicas) for replicas in held]
        # Every node has the directory.
        counts = [len(replicas) - 1 for replicas in held]
        is_spread = sum(votes) == 3 * (groups + 1) and max(votes) - min(votes) <= 1
        assert is_spread and sum(counts) == groups * min(site.count, REPLICAS), f"votes {votes}, replicas {counts}"
        return counts

    return wait_for("a settled placement", placed, 120, 1, ignore=[AssertionError])


def measure(site, nodes, args):
    site.grow(nodes, args.groups)
    replicas = wait_placed(site, args.groups)
    users = range(2 * args.groups)
    site.add_accounts(users)
    site.settle()
    before = {number: (site.cpu_seconds(number), site.disk_bytes(number, "blobs")) for number in site.numbers}
    site.workload("smtp", users, args.messages, "--connections", 2 * max(args.nodes))
    assert site.read_inboxes(users)[0] == args.messages
    site.settle()
    figures = {
        "replicas": replicas,
        "CPU seconds": [site.cpu_seconds(number) - cpu for number, (cpu, _) in before.items()],
        "MiB anonymous": [site.memory_mib(number, "RssAnon") for number in site.numbers],
        "MB of mail": [(site.disk_bytes(number, "blobs") - disk) / 1e6 for number, (_, disk) in before.items()],
    }
    shown = (f"{statistics.mean(values):.1f} ({max(values):.1f}) {name}" for name, values in figures.items())
    print(f"        {nodes} nodes, mean (maximum): {', '.join(shown)}", flush=True)
    return users


def failover(site, users):
    """Kills the node that leads most groups. Then all users APPEND, which cannot be spooled, through the others."""

    def led(number):
        return sum(group["role"] == "leader" for group in site.status(number)["groups"] if group["group"])

    def append(client):
        with client:
            ok(client.append("INBOX", None, None, message(id(client))))
            return time.monotonic() - killed

    groups, victim = max((led(number), number) for number in site.numbers)
    others = [number for number in site.numbers if number != victim]
    clients = [site.imap(others[index % len(others)], user) for index, user in enumerate(users)]
    killed = time.monotonic()
    site.end(victim, signal.SIGKILL)
    longest = max(in_parallel(append, clients, len(clients)))
    print(f"        killed the leader of {groups} groups: the longest of {len(clients)} waits is {longest:.2f} s")


pytestmark = pytest.mark.own_network


@pytest.mark.parametrize("nodes", PARAMS.nodes)
def test_load_and_failover(nodes):
    """A new site for each size, so that no cache holds the mail of an earlier one."""
    with running_site(MeteredSite) as site:
        failover(site, measure(site, nodes, PARAMS))
