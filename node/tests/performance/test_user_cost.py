"""What an account, a login, an idle connection, a delivery and a fetch cost, summed over three nodes.

It records the figures for bench/sizing.py. Use an optimised binary.
"""

import time

import pytest
from harness.metered import MeteredSite, end_idle
from harness.parameters import Parameters

# What grows with the mail. The log, the journal and the trace are bounded.
FOLDERS = ("blobs", "index", "snapshots", "search", "manifest")
READERS = range(50)
PARAMS = Parameters(accounts=1000, messages=3000)


def totals(site):
    return {
        "cpu_ms": 1000 * sum(map(site.cpu_seconds, site.numbers)),
        "memory_bytes": 2**20 * sum(site.memory_mib(number, "RssAnon") for number in site.numbers),
        "disk_bytes": sum(site.disk_bytes(number, folder) for number in site.numbers for folder in FOLDERS),
    }


pytestmark = [pytest.mark.site(kind=MeteredSite), pytest.mark.own_network]


def test_the_cost_of_each_unit(site, record_property):
    costs = {}

    def measure(name, count, work):
        """Records what one of `count` units adds to the idle cost, including its background work."""
        before, begin = totals(site), time.monotonic()
        with site.packets() as packets:
            result = work()
            if costs:
                site.settle()
        seconds = time.monotonic() - begin
        used = {key: value - before[key] for key, value in totals(site).items()}
        used["network_bytes"] = sum(map(sum, packets.values()))
        for key in ("cpu_ms", "network_bytes") if costs else ():
            used[key] -= seconds * costs["idle_second"][key]
        costs[name] = {key: round(max(value, 0) / count, 2) for key, value in used.items()}
        print(f"        {name}: {costs[name]}", flush=True)
        return result

    # The default cost of password hashes, and the engine for large stores.
    settings = {"PASSWORD__MEMORY_KIB": "19456", "PASSWORD__PASSES": "2", "INDEX_ENGINE": "redb"}
    site.variables = {f"EVERPOST_{key}": value for key, value in settings.items()}
    site.grow(3, 16)
    site.add_accounts(READERS)
    time.sleep(15)
    measure("idle_second", 10, lambda: time.sleep(10))
    measure("first_login", len(READERS), lambda: end_idle(site.idle_sessions(1, READERS)))
    end_idle(measure("connection", 40 * len(READERS), lambda: site.idle_sessions(1, 40 * list(READERS))))
    measure("account", PARAMS.accounts, lambda: site.add_accounts([f"new{n}" for n in range(PARAMS.accounts)], None))
    measure("delivery", PARAMS.messages, lambda: site.workload("smtp", READERS, PARAMS.messages))
    for number in site.numbers:
        end_idle(site.idle_sessions(number, READERS))
    count, size = measure("fetch", PARAMS.messages, lambda: site.read_inboxes(READERS))
    assert count == PARAMS.messages
    costs["fetch"]["message_bytes"] = size // count

    for name, cost in costs.items():
        record_property(f"costs/{name}", cost)
