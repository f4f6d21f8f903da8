"""What an idle node costs: CPU, packets and memory.

The goals with 64 groups are under 0.5 % of a core and under 20 packets a second; the program only reports the figures.
Use an optimised binary for the CPU.
"""

import time

from machines import own_network
from metered import MeteredSite
from testsite import Run, message


def idle(site, args):
    site.grow(args.nodes, args.groups)
    # New accounts go to the emptiest group, so each group has mail.
    for user in range(args.groups):
        site.add_accounts([user])
        site.deliver(1, [user], message(user))
    print(f"        {site.dir}, pids {[site.node(number)['pid'] for number in site.numbers]}", flush=True)
    time.sleep(args.settle)

    # One after the other: capturing a packet costs its sender CPU time.
    before, begin = {number: site.cpu_seconds(number) for number in site.numbers}, time.monotonic()
    time.sleep(args.seconds)
    share = {number: (site.cpu_seconds(number) - before[number]) / (time.monotonic() - begin) for number in before}
    with site.packets() as packets:
        time.sleep(args.seconds)
    for number in site.numbers:
        print(
            f"        node {number}: {100 * share[number]:.2f} % of a core, "
            f"sends {len(packets[number]) / args.seconds:.1f} packets/s and "
            f"{sum(packets[number]) / args.seconds:.0f} B/s, "
            f"{site.memory_mib(number):.0f} MiB resident, {site.memory_mib(number, 'RssAnon'):.0f} MiB anonymous"
        )
    site.deliver(site.count, [0], message("after"))


def main():
    own_network()
    run = Run(__doc__)
    for name, default in (("nodes", 3), ("groups", 64), ("settle", 65), ("seconds", 30)):
        run.parser.add_argument(f"--{name}", type=int, default=default)
    args = run.parse()
    with run.site(MeteredSite) as site:
        if site:
            run.case(f"{args.nodes} idle nodes with {args.groups} groups", idle, site, args)
    run.finish()


if __name__ == "__main__":
    main()
