#!/usr/bin/env python3
"""Runs the benchmark's workloads on an instrumented binary, which records the profile for packaging/optimise.

It needs root, because the next hop is Postfix's sink and BIND. They and the three nodes listen only on loopback.
"""

import argparse
import os
import signal
import sys
import tempfile
from pathlib import Path

from comparison.processes import Failure, note, stop_descendants, supervised
from comparison.search import Searches
from comparison.servers import ENGINE, Everpost, NextHop, install_packages
from comparison.workloads import Bench

NODES = 3
SCALE = 0.4
BASE_PORT = 20000
# It is the seed of the generated mail. No measurement has this one.
TURN = 1000
# The first needs other servers. The second kills a node, which then writes no profile.
LEFT_OUT = {"stack", "restart"}
STOP_SECONDS = 120


def train(binary: Path, generator: Path, directory: Path) -> None:
    bench = Bench(generator, SCALE)
    bench.next_hop = NextHop(directory / "next-hop")
    server = Everpost("Everpost", binary, ENGINE, directory / "everpost", bench.users, BASE_PORT, NODES)

    for workload in [*bench.standard(big=False, cyrus=False), *Searches(bench).beside_xapian()]:
        if workload.name not in LEFT_OUT:
            note(f"training with {workload.name}")
            workload.prepare(server)
            workload.measure(server, TURN)

    bench.settle(server)
    stop_descendants(signal.SIGTERM, STOP_SECONDS)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the instrumented everpost")
    parser.add_argument("generator", type=Path, help="everpost-bench")
    args = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("Postfix's sink and BIND need root")

    install_packages()
    # The sink's own user must get through to its files.
    os.umask(0o022)
    with tempfile.TemporaryDirectory(prefix="everpost-train-") as name, supervised():
        directory = Path(name).resolve()
        directory.chmod(0o755)
        train(args.binary.resolve(), args.generator.resolve(), directory)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"train.py: {error}")
