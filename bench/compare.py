#!/usr/bin/env python3
"""Measures a three-node Everpost beside Debian's Dovecot, Postfix and rspamd, and prints tables of ratios.

It needs root, installs missing packages, and stops every process that it starts. The exit code is 1 if a server
failed or answered wrongly; a missed requirement only shows in the table. docs/development/benchmarks.md has the method.
"""

import argparse
import json
import os
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import figures
from comparison import slow_sync, table
from comparison.overview import ONE_NODE_RATIO, overview_workloads
from comparison.processes import Failure, note, supervised
from comparison.search import Searches
from comparison.servers import (
    BEFORE,
    ENGINE,
    ONE_NODE,
    XAPIAN,
    XAPIAN_PACKAGES,
    Everpost,
    NextHop,
    Server,
    install_packages,
    start_cyrus,
    start_dovecot,
    start_xapian,
)
from comparison.stack import STACK, Stack
from comparison.workloads import DEFERRAL_SECONDS, EXTENSIONS, LARGE_STORE, Bench, Workload, memory


def argument_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("workloads", nargs="*", help="run only these; --list names them")
    add("--list", action="store_true", help="print the names of the workloads")
    add("--binary", type=Path, default=Path("target/release/everpost"), help="default: %(default)s")
    add("--before", type=Path, metavar="BINARY", help="another Everpost binary, as a further column")
    add("--both-engines", action="store_true", help="add a column for the other index engine")
    add("--one-node", action="store_true", help="add a column for one node")
    add("--generator", type=Path, help="everpost-bench; by default the one beside --binary")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--big", action="store_true", help="add a mailbox of 100,000 messages, warm and cold")
    mode.add_argument("--large", action="store_true", help="compare a store of 1,000,000 messages with an empty one")
    mode.add_argument("--sustained", action="store_true", help="deliver to Everpost alone for ten minutes")
    mode.add_argument("--overview", action="store_true", help="a short run with one node, slow syncs and fts-xapian")
    mode.add_argument("--growth", action="store_true", help="search 100,000 and 1,000,000 messages on one node")
    mode.add_argument("--extensions", action="store_true", help=f"short for --big --cyrus {' '.join(EXTENSIONS)}")
    add("--cyrus", action="store_true", help="add Cyrus as a second peer for SORT, THREAD and QRESYNC")
    add("--cyrus-packages", type=Path, metavar="DIR", help="take Cyrus' two packages from DIR instead of downloading")
    add("--nodes", type=int, choices=(1, 3), default=3, help="nodes of each Everpost (default: %(default)s)")
    add("--scale", type=float, default=1.0, help="factor for all counts; 0.01 makes a smoke run")
    add("--rounds", type=int, default=3, help="a figure is the median of so many rounds (default: %(default)s)")
    add("--json", metavar="FILE", nargs="?", const="-", help="also write JSON to FILE; without one, print only JSON")
    add("--dir", type=Path, help="where the temporary directory is made; it must be on the disk to be measured")
    add("--keep", action="store_true", help="keep that directory, with the servers' data and logs")
    add("--base-port", type=int, default=20000, help="as for `everpost quickstart` (default: %(default)s)")
    return parser


def parse_arguments(words: list[str] | None = None) -> tuple[argparse.Namespace, Bench, list[Workload]]:
    parser = argument_parser()
    args = parser.parse_args(words)
    if args.extensions:
        args.big, args.cyrus, args.workloads = True, True, args.workloads or EXTENSIONS
    if args.growth:
        args.nodes = 1
    if args.overview and args.nodes > 1:
        args.one_node = True
    args.has_peers = not (args.large or args.sustained or args.growth)

    if not 0 < args.scale <= 100 or args.rounds < 1:
        parser.error("--scale must be above 0 and at most 100, and --rounds at least 1")
    if (args.large or args.growth) and (args.before or args.both_engines or args.one_node):
        parser.error("--large and --growth measure one Everpost; run them again for another")
    if args.one_node and args.nodes == 1:
        parser.error("--one-node adds a column beside three nodes; leave out --nodes 1")
    if args.overview and args.cyrus:
        parser.error("--overview has no workload for Cyrus")

    args.generator = args.generator or args.binary.parent / "everpost-bench"
    bench = Bench(args.generator.resolve(), args.scale)
    workloads = all_workloads(args, bench)
    names = [workload.name for workload in workloads]
    if args.list:
        print("\n".join(names))
        parser.exit()
    if unknown := [name for name in args.workloads if name not in names]:
        parser.error(f"unknown workload {unknown[0]}; with these options there are: {' '.join(names)}")
    for program in filter(None, (args.binary, args.before, args.generator)):
        if not program.is_file() or not os.access(program, os.X_OK):
            parser.error(f"{program} is not a program; build it with `cargo build --release --workspace`")
    if args.has_peers and os.geteuid() != 0:
        parser.error("Dovecot and Postfix need root")
    return args, bench, [workload for workload in workloads if workload.name in (args.workloads or names)]


def all_workloads(args: argparse.Namespace, bench: Bench) -> list[Workload]:
    if args.large:
        return bench.large()
    if args.sustained:
        return bench.sustained()
    if args.overview:
        return overview_workloads(bench)
    if args.growth:
        return Searches(bench).growth()
    return bench.standard(args.big, args.cyrus)


def start_peers(args: argparse.Namespace, bench: Bench, workloads: list[Workload], directory: Path) -> list[Server]:
    install_packages()
    if args.overview:
        # Afterwards /etc is read-only.
        install_packages(XAPIAN_PACKAGES | slow_sync.PACKAGES)
        bench.slow_sync = slow_sync.SlowSync(directory / "slow-sync")
        bench.slow_sync.preload()

    bench.next_hop = NextHop(directory / "next-hop")
    peers = [start_dovecot(directory / "dovecot", bench.users)]
    if args.cyrus:
        peers.append(start_cyrus(directory / "cyrus", bench.users, args.cyrus_packages))
    if any(STACK in workload.peers for workload in workloads):
        peers.append(Stack(directory / "stack", bench.users))
    if any(XAPIAN in workload.peers for workload in workloads):
        peers.append(start_xapian(directory / "xapian", bench.users))
    return peers


def everposts(args: argparse.Namespace) -> list[tuple[str, Path, str, int]]:
    """The label, binary, engine and number of nodes of each column."""
    engine = os.environ.get("EVERPOST_INDEX_ENGINE", ENGINE)
    other = "sled" if engine == "redb" else "redb"
    sites = [("Empty store", args.binary, engine, args.nodes)] if args.large else []
    sites += [(BEFORE, args.before, engine, args.nodes)] if args.before else []
    sites += [(f"With {other}", args.binary, other, args.nodes)] if args.both_engines else []
    sites += [(ONE_NODE, args.binary, engine, 1)] if args.one_node else []
    return [*sites, (LARGE_STORE if args.large else "Everpost", args.binary, engine, args.nodes)]


def start_servers(args: argparse.Namespace, bench: Bench, workloads: list[Workload], directory: Path) -> list[Server]:
    """The reference comes first, and the server that must meet the requirements last."""
    servers = start_peers(args, bench, workloads, directory) if args.has_peers else []

    # A start mostly waits for leaders, so all start at once.
    starts = []
    with ThreadPoolExecutor() as pool:
        for index, (label, binary, engine, nodes) in enumerate(everposts(args)):
            site = directory / f"everpost-{index + 1}"
            # Ports that are 200, 400 or 600 higher fit between those of the first quickstart.
            base_port = args.base_port + 200 * index
            starts.append(pool.submit(Everpost, label, binary.resolve(), engine, site, bench.users, base_port, nodes))
    return [*servers, *(start.result() for start in starts)]


def run_in_turns(workload: Workload, bench: Bench, servers: list[Server], rounds: int) -> None:
    """Round 0 prepares. A server that fails takes no further turn in this workload."""
    servers = [server for server in servers if workload.includes(server)]

    def prepare(server: Server) -> None:
        workload.prepare(server)
        bench.settle(server)

    # Preparing is not timed and mostly waits for the disk, so all servers do it at once.
    pool = ThreadPoolExecutor()
    prepared = {server.label: pool.submit(prepare, server) for server in servers}
    pool.shutdown(wait=False)
    for turn in range(min(rounds, workload.rounds_max or rounds) + 1):
        for server in list(servers):
            try:
                if turn == 0:
                    prepared[server.label].result()
                else:
                    measured = workload.measure(server, turn)
                    for row in workload.rows:
                        row.samples.setdefault(server.label, []).append(measured[row.key])
                    shown = ", ".join(f"{measured[row.key]:.2f} {row.unit}" for row in workload.rows)
                    resident = f"; node of {memory(server):.0f} MB" if isinstance(server, Everpost) else ""
                    note(f"{workload.name}, round {turn}, {server.label}: {shown}{resident}")
                    bench.settle(server, 0 if workload.only_reads else DEFERRAL_SECONDS)
            except Failure as failure:
                note(f"{workload.name} FAILED on {server.label}: {failure}")
                servers.remove(server)
                for row in workload.rows:
                    row.errors[server.label] = str(failure)


def report(args: argparse.Namespace, servers: list[Server], rows: list[table.Row], seconds: float) -> None:
    labels = [server.label for server in servers]
    if args.json != "-":
        print(table.tables(rows, labels))
        versions = "; ".join(server.version for server in servers)
        setting = f"Cores: {os.cpu_count()}. Nodes: {args.nodes}. Scale: {args.scale:g}. Rounds: {args.rounds}."
        print(f"\n{versions}. {setting}", flush=True)
    if args.json:
        result = {
            "version": 1,
            "cores": os.cpu_count(),
            "nodes": args.nodes,
            "scale": args.scale,
            "rounds": args.rounds,
            "seconds": seconds,
            "servers": {server.label: server.version for server in servers},
            "rows": [table.as_json(row, labels) for row in rows],
        }
        text = json.dumps(result, indent=2)
        if args.json == "-":
            print(text)
        else:
            Path(args.json).write_text(text + "\n")


def topic_of(args: argparse.Namespace) -> str | None:
    """The topic of bench/measured that a run records. The manual shows only whole runs with the defaults."""
    has_defaults = (args.scale, args.rounds) == (1, 3) and os.environ.get("EVERPOST_INDEX_ENGINE", ENGINE) == ENGINE
    if args.workloads or not has_defaults:
        return None
    if args.growth:
        return "growth"
    if args.nodes != 3:
        return None
    if args.overview:
        return "overview"
    return "comparison" if args.big and args.cyrus else None


def record(topic: str, servers: list[Server], rows: list[table.Row], binary: Path) -> None:
    for row in rows:
        columns = {server.label: row.figure(server.label) for server in servers}
        reference = row.reference or servers[0].label
        columns["ratio"] = row.ratio(servers[-1].label, reference)
        columns[ONE_NODE_RATIO] = row.ratio(ONE_NODE, reference)
        measured = {name: value for name, value in columns.items() if value is not None}
        figures.record(topic, row.key, measured, binary)


def main() -> int:
    args, bench, workloads = parse_arguments()
    begin = time.monotonic()
    # The peers' own users must get through to their files.
    os.umask(0o022)
    directory = Path(tempfile.mkdtemp(prefix="everpost-compare-", dir=args.dir)).resolve()
    directory.chmod(0o755)
    note(f"starting the servers in {directory}")
    try:
        with supervised():
            servers = start_servers(args, bench, workloads, directory)
            rows: list[table.Row] = []
            try:
                for workload in workloads:
                    run_in_turns(workload, bench, servers, args.rounds)
                    rows += workload.rows
            finally:
                # An interrupted run still reports the workloads that it finished.
                report(args, servers, rows, time.monotonic() - begin)

        if any(row.errors for row in rows):
            return 1
        if topic := topic_of(args):
            record(topic, servers, rows, args.binary)
        return 0
    finally:
        # For a million messages, this can take longer than the run.
        if not args.keep:
            note(f"removing {directory}")
            shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (Failure, OSError) as error:
        sys.exit(f"compare.py: {error}")
