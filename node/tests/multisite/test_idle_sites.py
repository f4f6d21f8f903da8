"""Between two idle sites, only the border nodes stay connected, and the other nodes still reach each other.

It prints the packets between the sites with three nodes each and with more.
"""

import collections
import contextlib
import socket
import time

import pytest
from harness.metered import SO_RCVBUFFORCE, MeteredSite
from harness.parameters import Parameters
from harness.waiting import wait_for
from testsite import message, ok

BORDER_NODES = 3
SECONDS = 10
PARAMS = Parameters(nodes=5)  # per site


def grow(site, nodes):
    """Nodes with odd numbers form site-1, the others site-2."""
    while site.count < 2 * nodes:
        site.add_node(f"site-{site.count % 2 + 1}")
    site.wait_clean(timeout=300)


def crossing(site):
    """The packets between the sites, by pair of nodes."""
    numbers = {socket.inet_aton(site.host(number)): number for number in site.numbers}
    pairs = collections.Counter()
    with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP) as tap:
        tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 28)
        tap.setblocking(False)
        time.sleep(SECONDS)
        with contextlib.suppress(BlockingIOError):
            while header := tap.recv(20):
                ends = numbers.get(header[12:16]), numbers.get(header[16:20])
                if all(ends) and sum(ends) % 2:
                    pairs[frozenset(ends)] += 1
    print(f"        2 x {site.count // 2} nodes: {len(pairs)} pairs, {pairs.total() / SECONDS} packets/s", flush=True)
    return pairs


pytestmark = [pytest.mark.site(kind=MeteredSite), pytest.mark.own_network]


def test_only_border_nodes_stay_connected(site, nodes=PARAMS.nodes):
    site.grow(1, groups=1)
    site.everpost("site", "add", "site-2", "--mailbox-groups", 1)
    grow(site, BORDER_NODES)
    site.add_users([1], "--site", "site-2")
    time.sleep(SECONDS)
    assert len(crossing(site)) == BORDER_NODES**2
    grow(site, nodes)
    # One more pair if the directory's leader is not a border node.
    wait_for("unused connections to close", lambda: len(crossing(site)) <= BORDER_NODES**2 + 1, 300, 10)
    site.wait_clean()


def test_mail_crosses(site):
    sender = site.count - 1
    site.deliver(sender, [1], message("across"))
    for number in (site.count, sender):
        with site.imap(number, 1) as client:
            wait_for("the message", lambda: ok(client.select("INBOX")) == [b"1"], 60, 0.5)


def reached(status):
    return {node["node"] for node in status["nodes"] if node["state"] != "unreachable"}


def test_dead_border_nodes_are_bypassed(site):
    alive = set(site.numbers)
    for number in range(2, 2 * BORDER_NODES + 1, 2):
        site.children[number].kill()
        alive.remove(number)
    for number in alive:
        site.wait_status(number, "exactly the live nodes", lambda status: reached(status) == alive)
