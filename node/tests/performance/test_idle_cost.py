"""What an idle node costs: CPU, packets and memory.

The goals with 64 groups are under 0.5 % of a core and under 20 packets a second; the program only reports the figures.
Use an optimised binary for the CPU.
"""

import time

import pytest
from harness.metered import MeteredSite
from harness.parameters import Parameters
from testsite import message

PARAMS = Parameters(nodes=3, groups=64, settle=65, seconds=30)
pytestmark = [pytest.mark.site(kind=MeteredSite), pytest.mark.own_network]


def test_idle_nodes(site):
    site.grow(PARAMS.nodes, PARAMS.groups)
    # New accounts go to the emptiest group, so each group has mail.
    for user in range(PARAMS.groups):
        site.add_accounts([user])
        site.deliver(1, [user], message(user))
    print(f"        {site.dir}, pids {[site.node(number)['pid'] for number in site.numbers]}", flush=True)
    time.sleep(PARAMS.settle)

    # One after the other: capturing a packet costs its sender CPU time.
    before, begin = {number: site.cpu_seconds(number) for number in site.numbers}, time.monotonic()
    time.sleep(PARAMS.seconds)
    share = {number: (site.cpu_seconds(number) - before[number]) / (time.monotonic() - begin) for number in before}
    with site.packets() as packets:
        time.sleep(PARAMS.seconds)
    for number in site.numbers:
        print(
            f"        node {number}: {100 * share[number]:.2f} % of a core, "
            f"sends {len(packets[number]) / PARAMS.seconds:.1f} packets/s and "
            f"{sum(packets[number]) / PARAMS.seconds:.0f} B/s, "
            f"{site.memory_mib(number):.0f} MiB resident, {site.memory_mib(number, 'RssAnon'):.0f} MiB anonymous"
        )
    site.deliver(site.count, [0], message("after"))
