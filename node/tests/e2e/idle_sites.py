"""Between two idle sites, only the border nodes stay connected, and the other nodes still reach each other.

It prints the packets between the sites with three nodes each and with more.
"""

import collections
import contextlib
import socket
import time

from machines import own_network
from metered import SO_RCVBUFFORCE, MeteredSite
from testsite import Run, message, ok, wait_for

BORDER_NODES = 3
SECONDS = 10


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


def only_borders_stay_connected(site, nodes):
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


def mail_crosses(site):
    sender = site.count - 1
    site.deliver(sender, [1], message("across"))
    for number in (site.count, sender):
        with site.imap(number, 1) as client:
            wait_for("the message", lambda: ok(client.select("INBOX")) == [b"1"], 60, 0.5)


def reached(status):
    return {node["node"] for node in status["nodes"] if node["state"] != "unreachable"}


def borders_are_bypassed(site):
    alive = set(site.numbers)
    for number in range(2, 2 * BORDER_NODES + 1, 2):
        site.children[number].kill()
        alive.remove(number)
    for number in alive:
        site.wait_status(number, "exactly the live nodes", lambda status: reached(status) == alive)


def main():
    own_network()
    run = Run(__doc__)
    run.parser.add_argument("--nodes", type=int, default=5, help="per site")
    args = run.parse()
    with run.site(MeteredSite) as site:
        if site:
            run.case("only border nodes stay connected", only_borders_stay_connected, site, args.nodes)
            run.case("mail crosses between other nodes", mail_crosses, site)
            run.case("dead border nodes are bypassed", borders_are_bypassed, site)
    run.finish()


if __name__ == "__main__":
    main()
