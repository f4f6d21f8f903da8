#!/usr/bin/env python3
"""Counts what one LMTP delivery costs each of three nodes: CPU time, allocations, copies, wake-ups and system calls.

The counts need root, gcc and perf. Allocations and task polls also need a binary with symbols. A figure includes the
work that a node defers, and its idle work meanwhile, which matters with few messages.
"""

import argparse
import contextlib
import os
import shlex
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Generic, Self, TypeVar

from comparison import counters
from comparison.processes import Failure, cpu_seconds, note, supervised
from comparison.servers import ENGINE, Everpost
from comparison.workloads import Bench

NODES = 3
# So many quickstarts fit between each other's ports.
BINARIES_MAX = 4
WARM_UP_MESSAGES = 500
FREQUENT_CALLS = 10
Count = TypeVar("Count")
# By title: each node's total, or the reason why it is unavailable.
Rows = dict[str, list[float] | str]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--binary", type=Path, default=Path("target/release/everpost"), help="default: %(default)s")
    add("--before", type=Path, metavar="BINARY", help="an older binary, which is measured first")
    add("--also", type=Path, metavar="BINARY", action="append", default=[], help="a further binary; may be repeated")
    add("--generator", type=Path, help="everpost-bench; by default the one beside --binary")
    add("--messages", type=int, default=3000, help="deliveries in each pass or round (default: %(default)s)")
    add("--only-cpu", action="store_true", help="compare only the CPU time, with that of the first binary")
    add("--rounds", type=int, default=5, help="rounds of --only-cpu (default: %(default)s)")
    during = "run it while CPU time is measured, then interrupt it; {pids}, {binary} and {round} become numbers"
    add("--during", metavar="COMMAND", type=shlex.split, help=during)
    add("--dir", type=Path, help="where the temporary directory is made")
    add("--base-port", type=int, default=20000, help="as for `everpost quickstart` (default: %(default)s)")
    args = parser.parse_args()

    args.binaries = list(filter(None, (args.before, args.binary, *args.also)))
    args.generator = args.generator or args.binary.parent / "everpost-bench"
    if args.messages < 1 or args.rounds < 1:
        parser.error("--messages and --rounds must be at least 1")
    if len(args.binaries) > BINARIES_MAX:
        parser.error(f"one run measures at most {BINARIES_MAX} binaries")
    for program in (*args.binaries, args.generator):
        if not program.is_file() or not os.access(program, os.X_OK):
            parser.error(f"{program} is not a program; build it with `cargo build --release --workspace`")
    return args


class Deliveries:
    """The passes over the clusters. Each has a seed of its own, which is the same for every cluster."""

    def __init__(self, args: argparse.Namespace) -> None:
        self.args = args
        self.bench = Bench(args.generator.resolve(), 1)

    def start(self, directory: Path) -> list[Everpost]:
        def start_one(index: int) -> Everpost:
            binary = self.args.binaries[index].resolve()
            site = directory / f"everpost-{index + 1}"
            base_port = self.args.base_port + 200 * index
            server = Everpost(str(index + 1), binary, ENGINE, site, self.bench.users, base_port, NODES)
            self.deliver(server, 0, WARM_UP_MESSAGES)
            return server

        note(f"starting and warming up the servers in {directory}")
        # Without waiting at the end, so that a signal stops the starts.
        pool = ThreadPoolExecutor()
        servers = pool.map(start_one, range(len(self.args.binaries)))
        pool.shutdown(wait=False)
        return list(servers)

    def deliver(self, server: Everpost, seed: int, count: int) -> None:
        rate = self.bench.load(server, "lmtp", self.bench.recipients, count, "--connections", 8, "--seed", seed)["lmtp"]
        self.bench.settle(server)
        note(f"binary {server.label}, pass {seed}: {rate:.0f} messages/s")

    def cpu_milliseconds(self, server: Everpost, turn: int) -> list[float]:
        with self.running_command(server, turn):
            before = {pid: cpu_seconds([pid]) for pid in server.pids}
            self.deliver(server, turn, self.args.messages)
            return [(cpu_seconds([pid]) - seconds) * 1000 for pid, seconds in before.items()]

    @contextlib.contextmanager
    def running_command(self, server: Everpost, turn: int) -> Iterator[None]:
        if not self.args.during:
            yield
            return

        words = self.args.during
        values = {"{pids}": ",".join(map(str, server.pids)), "{binary}": server.label, "{round}": str(turn)}
        for name, value in values.items():
            words = [word.replace(name, value) for word in words]

        command = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=sys.stderr, start_new_session=True)
        # Time for a profiler to attach.
        time.sleep(1)
        yield

        if command.poll() is None:
            os.killpg(command.pid, signal.SIGINT)
            command.wait()
        elif command.returncode != 0:
            raise Failure(f"{words[0]} exited with {command.returncode}")

    def counts(self, server: Everpost, copies: counters.Copies) -> Rows:
        """Counting costs CPU time, and probing the allocator slows a node down. So both have a pass of their own."""
        pids = server.pids
        rows: Rows = {"CPU time, ms": self.cpu_milliseconds(server, 1)}

        with contextlib.ExitStack() as stack:
            # Those that take long to start or end come first, so that the others do not count that time.
            polls = stack.enter_context(Attempt(counters.calls(pids, counters.POLL)))
            system_calls = stack.enter_context(Attempt(counters.system_calls(pids)))
            wake_ups = stack.enter_context(Attempt(counters.wake_ups(pids)))
            copied = stack.enter_context(Attempt(copies.counting(pids)))
            self.deliver(server, 2, self.args.messages)

        with Attempt(counters.calls(pids, counters.ALLOCATE)) as allocations:
            if not allocations.failure:
                self.deliver(server, 3, self.args.messages)

        rows["Allocations and reallocations in Rust"] = allocations.failure or allocations.counts
        rows["Bytes through memcpy and memmove"] = copied.failure or copied.counts
        rows["Thread wake-ups"] = wake_ups.failure or wake_ups.counts
        rows["Task polls and blocking jobs"] = polls.failure or polls.counts
        rows["System calls"] = system_calls.failure or [node.total() for node in system_calls.counts]
        for name, _ in sum(system_calls.counts, Counter[str]()).most_common(FREQUENT_CALLS):
            rows[f"  {name}"] = [node[name] for node in system_calls.counts]
        return rows


class Attempt(Generic[Count]):
    """Runs a counter, and keeps its failure from ending the run."""

    def __init__(self, counter: contextlib.AbstractContextManager[list[Count]]) -> None:
        self.counter = counter
        self.counts: list[Count] = []
        self.failure = ""

    def __enter__(self) -> Self:
        try:
            self.counts = self.counter.__enter__()
        except (Failure, OSError) as error:
            self.failure = str(error)
        return self

    def __exit__(self, *_: object) -> None:
        if self.failure:
            return
        try:
            self.counter.__exit__(None, None, None)
        except (Failure, OSError) as error:
            self.failure = str(error)


def print_counts(server: Everpost, rows: Rows, messages: int) -> None:
    print(f"\n{server.binary}: {server.version}, {messages:,} messages in each pass\n")
    columns = [*(f"Node {node + 1}" for node in range(NODES)), "Sum"]
    print(f"{'Per message':38}" + "".join(f"{column:>14}" for column in columns))
    for title, totals in rows.items():
        if isinstance(totals, str):
            print(f"{title:38}  unavailable: {totals}")
        else:
            print(f"{title:38}" + "".join(f"{total / messages:14,.2f}" for total in (*totals, sum(totals))))
    sys.stdout.flush()


def compare_cpu(deliveries: Deliveries, servers: list[Everpost], rounds: int, messages: int) -> None:
    for server in servers:
        print(f"Binary {server.label}: {server.binary}, {server.version}")
    print(f"\nCPU ms per message on all nodes, and its ratio to binary 1. {messages:,} messages in each round.\n")

    times: dict[str, list[float]] = {server.label: [] for server in servers}
    ratios: dict[str, list[float]] = {server.label: [] for server in servers}
    for turn in range(1, rounds + 1):
        # A shared machine's speed drifts by more than most changes gain. Side by side, all binaries get the same speed.
        # Without waiting at the end, so that a signal stops the round.
        pool = ThreadPoolExecutor(len(servers))
        results = {server.label: pool.submit(deliveries.cpu_milliseconds, server, turn) for server in servers}
        pool.shutdown(wait=False)

        for label, result in results.items():
            times[label].append(sum(result.result()) / messages)
        for label in times:
            ratios[label].append(times[label][-1] / times["1"][-1])
        cells = [f"{times[label][-1]:10.3f} ({ratios[label][-1]:.3f})" for label in times]
        print(f"Round {turn:<3}", *cells, flush=True)

    cells = [f"{statistics.median(times[label]):10.3f} ({statistics.median(ratios[label]):.3f})" for label in times]
    print("Median   ", *cells)


def main() -> None:
    args = parse_arguments()
    deliveries = Deliveries(args)
    with tempfile.TemporaryDirectory(prefix="everpost-counts-", dir=args.dir) as name, supervised():
        directory = Path(name).resolve()
        if args.only_cpu:
            compare_cpu(deliveries, deliveries.start(directory), args.rounds, args.messages)
            return

        copies = counters.Copies(directory)
        os.environ["LD_PRELOAD"] = str(copies.library)
        servers = deliveries.start(directory)
        del os.environ["LD_PRELOAD"]

        for server in servers:
            print_counts(server, deliveries.counts(server, copies), args.messages)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"delivery_counts.py: {error}")
