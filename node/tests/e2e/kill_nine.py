"""kill -9 of one node after another under a running load, the leaders of groups too.

After each round: what was acknowledged is there exactly once, the node is back and has caught up, all copies agree. In the end
every blob of every node is decoded and hashed.
"""

import random
import time

import timing
from blobs import verify_blobs
from load import Load
from testsite import Run, wait_for

# Seconds without a success at the nodes that stay up.
OUTAGE_MAX = 3.0


def leaders(site, number):
    return {group["leader"]: group["group"] for group in site.status(number)["groups"] if group["leader"]}


def one_round(site, load, rng, number, gaps):
    nodes = list(range(1, site.count + 1))
    asked = rng.choice(nodes)
    # The directory's leader, the leader of a mailbox group, any node.
    directory = next((group["leader"] for group in site.status(asked)["groups"] if group["group"] == 0), None)
    led = sorted(leaders(site, asked))
    ids = [site.node(node)["id"] for node in nodes]
    victim_id = [directory, rng.choice(led) if led else None, None][number % 3]
    victim = ids.index(victim_id) + 1 if victim_id in ids else rng.choice(nodes)
    others = [node for node in nodes if node != victim]
    begin = time.monotonic()
    site.kill(victim)
    down = time.monotonic()
    time.sleep(rng.uniform(4.0, 6.0))
    # The widened bound alone would also pass nodes that wait for the victim's return.
    wait_for("successes without the victim", lambda: load.works(others, down + 1), OUTAGE_MAX)
    back = time.monotonic()
    site.restart(victim)
    started = time.monotonic() - back
    time.sleep(2.0)
    gap, where = load.longest_gap(begin, time.monotonic(), others)
    gaps.append(gap)
    load.hold()
    site.wait_equal(60)
    caught_up = time.monotonic() - back
    load.check(rng.choice(nodes))
    load.go_on()
    print(
        f"        round {number + 1}: killed node {victim}{' (a leader)' if victim_id else ''}, longest gap {gap:.2f} s at {where}, "
        f"started in {started:.1f} s, equal after {caught_up:.1f} s",
        flush=True,
    )
    assert gap < timing.limit(OUTAGE_MAX), f"an outage of {gap:.1f} s at {where}"


def everything_is_there_once(site, load):
    for node in range(1, site.count + 1):
        load.check(node, whole=True)


def main():
    run = Run(__doc__)
    run.parser.add_argument("--rounds", type=int, default=20)
    run.parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    args = run.parse()
    print(f"        seed {args.seed}")
    rng = random.Random(args.seed)
    gaps = []
    with run.site(users=Load.users(3)) as site:
        if site:
            load = Load(site, args.seed)
            load.start()
            wait_for("the first successes", lambda: all(load.successes.values()), 30)
            time.sleep(1)
            for number in range(args.rounds):
                before = run.failed
                run.case(f"round {number + 1} of {args.rounds}", one_round, site, load, rng, number, gaps)
                if run.failed > before:
                    break
            load.end()
            print(f"        {load.summary()}")
            for text, count in sorted(load.refusals.items(), key=lambda item: -item[1])[:12]:
                print(f"        {count} x {text}")
            run.case("everything acknowledged is there once, at every node", everything_is_there_once, site, load)
            run.case("all copies agree", site.wait_equal)
            run.case("every blob has three copies, and its name is its hash", verify_blobs, site, load.present())
            if gaps:
                above = sum(gap > OUTAGE_MAX for gap in gaps)
                print(f"        longest gap of all rounds {max(gaps):.2f} s; {above} of {len(gaps)} above {OUTAGE_MAX} s")
    run.finish()


if __name__ == "__main__":
    main()
