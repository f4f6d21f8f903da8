"""kill -9 of a node that is alone, at chosen points: while it spools mail that no group can take, and while it writes an island's journal.

Needs a binary with the feature `failpoints` (node/src/failpoints.rs). In each round two of three nodes are killed, and the third dies at a
point of what only such a node writes. Then all come back, it first: everything acknowledged is there exactly once through every node,
with its bytes, and the copies agree.
"""

import os
import random
import signal
import sys
import threading
import time

import timing
from kill_points import check_command, print_deaths
from load import Load
from processes import ProcessSite
from testsite import Run

WRITTEN = ("create.before", "create.after", "write.before", "write.torn", "write.after", "sync.before", "sync.after")
RENAMED = ("rename.before", "rename.after")
REMOVED = ("remove.before", "remove.after")
DIRECTORY = ("sync_dir.before", "sync_dir.after")
# What a lone node writes, and at which points it may die. What was spooled is removed, and an island's journal renamed and its twin removed,
# once the others are back.
POINTS = {
    "spool": [("spool/", point) for point in WRITTEN + RENAMED + REMOVED] + [("spool", point) for point in DIRECTORY],
    "islands": [("islands/", point) for point in WRITTEN + RENAMED + REMOVED] + [("islands", point) for point in DIRECTORY],
}
# Points that an island passes once or twice.
ONCE = ("create", "rename", "remove", "sync_dir")
SURVIVOR_AFTER = 10
# A message is spooled when its group and then all others had their time: docs/limits.md, QUEUE_GROUP_PATIENCE.
ALONE_SECONDS = 45
TOGETHER_SECONDS = 45
OPERATIONS = 12


def one_round(site, load, rng, area, point):
    victim = rng.randint(1, site.count)
    others = [number for number in range(1, site.count + 1) if number != victim]
    path, name = point
    is_rare = area == "islands" and name.startswith(ONCE)
    spec = f"{name}@{path}:{rng.randint(1, 2 if is_rare else OPERATIONS // 2)}"
    site.end(victim, signal.SIGTERM)
    site.start(victim, spec)
    site.wait_serving(victim)
    for number in others:
        site.end(number, signal.SIGKILL)
    begin = time.monotonic()
    clients = operate(load, victim, area, f"{area}-{name}-{rng.randrange(10**9)}")
    died = site.dies_within(victim, ALONE_SECONDS)
    if not died:
        for number in others:
            site.start(number)
        died = site.dies_within(victim, TOGETHER_SECONDS)
    print(f"        {'died' if died else 'did not die'} after {time.monotonic() - begin:.1f} s: node {victim} at {spec}", flush=True)
    if died:
        code = site.children[victim].poll()
        assert code == -signal.SIGKILL, f"node {victim} ended by itself: {code}"
    site.end(victim, signal.SIGKILL)
    for client in clients:
        client.join(timing.limit(90))
    for number in [victim, *others]:
        if site.is_dead(number):
            site.start(number)
    for number in [victim, *others]:
        site.wait_serving(number)
    verify(site, load)
    return died


def operate(load, node, area, ident):
    """Clients of the lone node: deliveries, and where it goes on by itself what IMAP changes, too."""
    kinds = ["deliver"] * OPERATIONS
    if area == "islands":
        kinds += ["append"] * OPERATIONS + ["flags"]
    clients = [
        threading.Thread(target=load.once, args=(node, kind, f"{ident}-{kind}-{number}"), daemon=True)
        for number, kind in enumerate(kinds)
    ]
    for client in clients:
        client.start()
    return clients


def verify(site, load):
    site.wait_equal(90)
    for number in range(1, site.count + 1):
        load.check(number, whole=True)
        load.check_bytes(number)


def rounds(run, site, load, rng, area, count):
    """So many rounds, each at another point as long as there is one."""
    left, died = [], 0
    for number in range(count):
        left = left or rng.sample(POINTS[area], len(POINTS[area]))
        name = f"{area}: round {number + 1} of {count}"
        failed = run.failed
        died += bool(run.case(name, one_round, site, load, rng, area, left.pop()))
        if run.failed > failed:
            return
    if count > 1:
        run.case(f"{area}: nodes died at their points", check_deaths, died, count)


def check_deaths(died, count):
    assert 2 * died >= count, f"only in {died} of {count} rounds"


def main():
    run = Run(__doc__)
    run.parser.add_argument("--spool", type=int, default=len(POINTS["spool"]), help="rounds without survivor mode")
    run.parser.add_argument("--islands", type=int, default=len(POINTS["islands"]), help="rounds with it")
    run.parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    args = run.parse()
    if b"FAILPOINTS_SCALE" not in args.binary.read_bytes():
        sys.exit(f"{args.binary} does not end itself: cargo build --release --features everpost/failpoints --bin everpost makes one that does")
    print(f"        seed {args.seed}")
    rng = random.Random(args.seed)
    os.environ["FAILPOINTS_SCALE"] = "small"
    with run.site(ProcessSite, users=Load.users(3)) as site:
        if site:
            load = Load(site, args.seed)
            if args.spool:
                site.everpost("setting", "set", "survivor_after", "never")
                rounds(run, site, load, rng, "spool", args.spool)
            if args.islands and not run.failed:
                load.may_renumber = True
                site.everpost("setting", "set", "survivor_after", SURVIVOR_AFTER)
                site.wait_equal()
                # The setting is looked at every second.
                time.sleep(2)
                rounds(run, site, load, rng, "islands", args.islands)
            run.case("everpost check", check_command, site)
            print_deaths(site)
    run.finish()


if __name__ == "__main__":
    main()
