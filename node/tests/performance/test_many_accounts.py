"""Login, SELECT and delivery with 50,000 accounts and 10,000 idle IMAP sessions, against a cluster with 100 accounts.

The clusters take turns. The goal is a ratio of at most 1.2; the program only reports it. Use an optimised binary.
"""

import collections
import random
import statistics
import time

import pytest
from harness.metered import MeteredSite, end_idle
from harness.parameters import Parameters
from harness.site import running_site
from testsite import message, ok

# The accounts of the small cluster, and those that a turn uses in either.
SAMPLE = 100
PARAMS = Parameters(accounts=50_000, connections=10_000, active=1000, nodes=1, groups=16, rounds=9)


def turn(site, users, samples):
    """Adds the median time and the mean CPU time of each operation to `samples`, in milliseconds."""

    def measure(name, operation, items):
        results, times, before = [], [], sum(map(site.cpu_seconds, site.numbers))
        for item in items:
            begin = time.perf_counter()
            results.append(operation(item))
            times.append(time.perf_counter() - begin)
        samples[f"{name}, time"].append(1000 * statistics.median(times))
        samples[f"{name}, CPU"].append(1000 * (sum(map(site.cpu_seconds, site.numbers)) - before) / len(items))
        return results

    def deliver(user):
        assert not smtp.sendmail("sender@outside.test", [site.user(user)], message(time.time_ns()))

    def select(client):
        assert int(ok(client.select("INBOX"))[0]) > 0

    with site.smtp(1) as smtp:
        measure("delivery", deliver, users)
    # Keeps the background work of the deliveries out of the other figures.
    site.wait_indexed()
    clients = measure("login", lambda user: site.imap(1, user), users)
    measure("SELECT", select, clients)
    for client in clients:
        client.logout()


def background_percent(site, step):
    """The first node's share of a core while `step` runs twice a second."""
    before, begin = site.cpu_seconds(1), time.monotonic()
    for number in range(10):
        step(number)
        time.sleep(0.5)
    return 100 * (site.cpu_seconds(1) - before) / (time.monotonic() - begin)


def compare(small, large, args):
    begin = time.monotonic()
    # The node keeps descriptors for its own files.
    connections = min(args.connections, large.descriptors * 2 // 3)
    idlers, active = range(connections), range(connections, connections + args.active)
    for site in (small, large):
        site.grow(args.nodes, args.groups)
    small.add_accounts(range(SAMPLE))
    large.add_accounts(range(active.stop))
    large.add_accounts(range(active.stop, args.accounts), password=None)
    large.wait_indexed()
    print(f"        {max(args.accounts, active.stop)} accounts after {time.monotonic() - begin:.0f} s", flush=True)
    without_sessions = large.memory_mib(1)
    # Both clusters have the passwords in their login caches.
    end_idle(small.idle_sessions(1, range(SAMPLE)) + large.idle_sessions(1, active))
    sessions = large.idle_sessions(1, idlers)
    print(f"        {without_sessions:.0f} MiB, and {large.memory_mib(1):.0f} MiB with {connections} idle sessions")

    few, many, source = collections.defaultdict(list), collections.defaultdict(list), random.Random(1)
    for _ in range(args.rounds):
        turn(small, range(SAMPLE), few)
        turn(large, source.sample(active, SAMPLE), many)
    for name in few:
        base, value = statistics.median(few[name]), statistics.median(many[name])
        print(f"        {name}: {value:.3f} ms against {base:.3f} ms, ratio {value / base:.2f}")
    idle = background_percent(large, lambda _: None)
    changing = background_percent(large, lambda number: large.add_accounts([f"new{number}"], password=None))
    print(f"        idle: {idle:.1f} % of a core; with two new accounts a second: {changing:.1f} %")
    end_idle(sessions)


pytestmark = pytest.mark.own_network


def test_many_accounts():
    with running_site(MeteredSite) as small, running_site(MeteredSite) as large:
        compare(small, large, PARAMS)
