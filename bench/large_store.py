#!/usr/bin/env python3
"""Measures routine work in stores of 100,000 and 1,000,000 messages, and prints the ratios.

It needs root, perf, tc and rsync, and runs in a network namespace of its own. The stores and the figures stay in the
directory, so a later run may repeat single steps. docs/development/benchmarks.md has the method.
"""

import argparse
import contextlib
import ctypes
import json
import os
import resource
import shutil
import signal
import smtplib
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from comparison.processes import (
    Failure,
    cpu_seconds,
    note,
    resident_megabytes,
    run,
    serve,
    start,
    supervised,
    wait_for,
    wait_until_idle,
)
from comparison.stores import HOURS, Mail, Store
from figures import record

Figures = dict[str, float]
CLONE_NEWNET = 0x4000_0000
RSYNC = "127.0.0.1:8730"


def drop_caches() -> None:
    os.sync()
    Path("/proc/sys/vm/drop_caches").write_text("3")


def counter(path: str, label: str, column: int) -> int:
    lines = (line.split() for line in Path(path).read_text().splitlines())
    return next(int(words[column]) for words in lines if words[0] == label)


@contextlib.contextmanager
def measured(store: Store) -> Iterator[Figures]:
    """The time of a block, and the CPU time of the nodes and of the commands that it runs."""

    def used() -> float:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return cpu_seconds(store.pids) + commands.ru_utime + commands.ru_stime

    figures: Figures = {}
    before, began = used(), time.monotonic()
    yield figures
    figures.update(s=time.monotonic() - began, cpu=used() - before)


def with_progress(store: Store, name: str, *words: object) -> Figures:
    """Runs a command from a cold page cache, and finds the longest time in which it printed nothing."""
    drop_caches()
    with measured(store) as cost:
        times, command = [time.monotonic()], [str(word) for word in store.command(*words)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
            for line in process.stdout or ():
                times.append(time.monotonic())
                note(line.rstrip())
    if process.returncode != 0:
        raise Failure(f"{name} exited with {process.returncode}")
    silence = max(later - earlier for earlier, later in zip(times, times[1:], strict=False))
    return {f"{name}, s": cost["s"], f"{name}, CPU s": cost["cpu"], f"{name}, longest silence, s": silence}


def measure_import(store: Store, count: int) -> Figures:
    """Makes the store anew, on one node."""
    store.stop_all()
    store.found()
    store.add_users()
    io = f"/proc/{store.pids[0]}/io"
    before = counter(io, "write_bytes:", 1)
    with measured(store) as cost:
        store.load(Mail(), count)
    return {
        "Import, CPU ms per message": cost["cpu"] * 1000 / count,
        "Import, kB written per message": (counter(io, "write_bytes:", 1) - before) / 1000 / count,
        "Import, peak memory, MB": resident_megabytes(store.pids[0], peak=True),
    }


def measure_join(store: Store, _: int) -> Figures:
    """Adds the second and third node."""
    with measured(store) as cost:
        for node in {2, 3} - set(store.nodes()):
            store.join(node)
        wait_for("the fill", lambda: store.is_filled(2) and store.is_filled(3), HOURS, 2)
        wait_for("the votes", lambda: all(len(it["voters"]) == 3 for it in store.ask("group", "list")), HOURS, 2)
    store.wait_for_index()
    # The new nodes still derive their column files, which the next step must not count.
    wait_until_idle(store.pids, 5)
    disk = int(run("du", "-sB1", store.data(1), timeout=HOURS).split()[0])
    return {"Two nodes join at once, s": cost["s"], "Disk of a node, GB": disk / 1e9}


def measure_start(store: Store, _: int) -> Figures:
    figures = {}
    for name, number, rounds in ("Start", signal.SIGTERM, 3), ("Start after a kill", signal.SIGKILL, 1):
        times = []
        for _ in range(rounds):
            wait_until_idle(store.pids, 5)
            store.stop(1, number)
            drop_caches()
            began = time.monotonic()
            store.launch(1)
            wait_for("the start", lambda: store.serves(1), HOURS)
            times.append(time.monotonic() - began)
        figures[f"{name}, until serving, s"] = statistics.median(times)
        wait_until_idle(store.pids, 5)
        figures[f"{name}, until idle, CPU s"] = cpu_seconds([store.processes[1].pid])
    return figures


def measure_backup(store: Store, _: int) -> Figures:
    command = store.command("backup", "create", "--to", store.directory / "backup")
    run(*command, timeout=HOURS)
    store.deliver(Mail(), f"new{time.time_ns()}", range(1000))
    wait_until_idle(store.pids, 5)
    drop_caches()
    with measured(store) as cost:
        run(*command, timeout=HOURS)
    return {"Backup of 1,000 new messages, s": cost["s"], "Backup of 1,000 new messages, CPU s": cost["cpu"]}


def delivery_rate(store: Store, seconds: int) -> float:
    """The messages a second that four connections deliver."""
    mail, series, end = Mail(), f"rate{time.time_ns()}", time.monotonic() + seconds

    def deliver(connection: int) -> int:
        count = 0
        while time.monotonic() < end:
            store.deliver(mail, f"{series}-{connection}", range(count, count + 50))
            count += 50
        return count

    with measured(store) as cost, ThreadPoolExecutor(4) as pool:
        total = sum(pool.map(deliver, range(4)))
    return total / cost["s"]


def measure_follow(store: Store, _: int) -> Figures:
    """Passes with 1,000 new messages each, and the delivery rate. It adds much mail, so it runs last."""
    target, mail = store.directory / "backup", Mail()

    def change(name: str, value: object) -> None:
        run(*store.command("setting", "set", f"backup.{name}", value))

    def catch_up() -> None:
        time.sleep(3)
        wait_for("the copy", lambda: store.ask("status")["backup"].get("behind_seconds") == 0, HOURS, 1)

    def files() -> dict[Path, int]:
        return {path: path.stat().st_size for path in target.rglob("*.*")}

    def one_pass() -> Figures:
        """No pass can take the lock while that of a prune exists, so one pass gets all the messages."""
        before, lock = files(), target / "locks" / "benchmark.json"
        lock.write_text(json.dumps({"purpose": "prune", "time": time.time_ns() // 10**6, "system": None, "pid": 0}))
        store.deliver(mail, f"new{time.time_ns()}", range(1000))
        wait_until_idle(store.pids, 5)
        known = set((target / "snapshots").iterdir())
        with measured(store) as cost:
            lock.unlink()
            wait_for("a point", lambda: set((target / "snapshots").iterdir()) != known, HOURS, 0.1)
        newest = store.ask("backup", "list")[-1]
        ended = (target / "snapshots" / f"{newest['id']}.json").stat().st_mtime
        new = [size for path, size in files().items() if path not in before]
        return {"s": ended - newest["time"] / 1000, "CPU s": cost["cpu"], "files": len(new), "MB": sum(new) / 1e6}

    run(*store.command("backup", "create", "--to", target), timeout=HOURS)
    for name, value in ("verify_interval", "never"), ("interval", "3650d"), ("follow", "on"), ("target", target):
        change(name, value)
    catch_up()
    passes = [one_pass() for _ in range(3)]
    figures = {f"A pass with 1,000 new messages, {it}": statistics.median(p[it] for p in passes) for it in passes[0]}

    rates: dict[str, list[float]] = {"on": [], "off": []}
    for switch in "on", "off", "off", "on":
        change("follow", switch)
        if switch == "on":
            catch_up()
        wait_until_idle(store.pids, 5)
        rates[switch].append(delivery_rate(store, 135))
    run(*store.command("setting", "clear", "backup.target"))
    with_it, without = statistics.mean(rates["on"]), statistics.mean(rates["off"])
    return figures | {"Deliveries a second": without, "Share of that rate with following": with_it / without}


def measure_check(store: Store, _: int) -> Figures:
    figures = with_progress(store, "`check`", "check")
    return figures | with_progress(store, "`cluster restart`", "cluster", "restart", "--yes")


def measure_restore(store: Store, _: int) -> Figures:
    target = Store(store.binary, store.directory / "restored", store.base_port + 5000)
    target.found()
    words = "backup", "restore", "--from", store.directory / "backup", "--yes"
    figures = with_progress(target, "Whole restore", *words)
    target.stop_all()
    shutil.rmtree(target.directory)
    return figures


@contextlib.contextmanager
def deliveries(store: Store) -> Iterator[list[Exception]]:
    """Delivers two messages a second, and collects the refusals."""
    mail, series, done = Mail(), f"live{time.time_ns()}", threading.Event()
    refusals: list[Exception] = []

    def deliver() -> None:
        number = 0
        while not done.wait(0.5):
            number += 1
            try:
                store.deliver(mail, series, range(number, number + 1))
            except (OSError, smtplib.SMTPException) as error:
                refusals.append(error)

    thread = threading.Thread(target=deliver)
    thread.start()
    try:
        yield refusals
    finally:
        done.set()
        thread.join()


def rsync_seconds(store: Store, index_bytes: int) -> Figures:
    """The time that rsync takes until the message files are on the disk, and until the index is too."""
    config, copy = store.directory / "rsyncd.conf", store.directory / "copy"
    # The index file is sparse, and rsync would send its holes.
    dense = store.directory / "dense"
    dense.write_bytes(os.urandom(index_bytes))
    host, port = RSYNC.split(":")
    config.write_text(f"address = {host}\nport = {port}\nuid = 0\n[store]\npath = {store.directory}\n")
    server = serve(store.directory / "rsyncd.log", [RSYNC], "rsync", "--daemon", "--no-detach", "--config", config)
    drop_caches()
    figures, began = {}, time.monotonic()
    for name, path in ("message files", "node-1/blobs"), ("message files and the index", dense.name):
        run("rsync", "-a", f"rsync://{RSYNC}/store/{path}", f"{copy}/", timeout=HOURS)
        os.sync()
        figures[f"rsync of the {name}, s"] = time.monotonic() - began
    os.kill(server, signal.SIGTERM)
    shutil.rmtree(copy)
    dense.unlink()
    return figures


def measure_fill(store: Store, _: int) -> Figures:
    """A fourth node joins over 100 Mbit/s, which all nodes and clients share in both directions."""
    files = store.ask("status")["blobs"]["bytes"]
    index = int(run("du", "-sB1", store.data(1) / "index").split()[0])
    run("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", "100mbit", "burst", "128k", "latency", "50ms")
    figures = rsync_seconds(store, index)
    for name, loops in ("Fill", 0), ("Fill with busy cores", os.cpu_count() or 1):
        drop_caches()
        busy = [start(Path(os.devnull), "sh", "-c", "while :; do :; done") for _ in range(loops)]
        before = counter("/proc/thread-self/net/dev", "lo:", 1)
        with deliveries(store) as refusals, measured(store) as cost:
            store.join(4)
            wait_for("the fill", lambda: store.is_filled(4), HOURS, 1)
        sent = counter("/proc/thread-self/net/dev", "lo:", 1) - before
        for process in busy:
            process.kill()
            process.wait()
        figures[f"{name}, s"] = cost["s"]
        figures[f"{name}, bytes sent per byte of message files and index"] = sent / (files + index)
        figures[f"{name}, bytes sent per byte of message files"] = sent / files
        figures[f"{name}, deliveries refused"] = len(refusals)
        store.remove(4)
    run("tc", "qdisc", "del", "dev", "lo", "root")
    return figures


def measure_idle(store: Store, _: int) -> Figures:
    """The hour after a start, so that it has one garbage collection. Without its file, the scrub waits a day."""
    store.stop_all()
    for node in store.nodes():
        (store.data(node) / "scrub").unlink(missing_ok=True)
    drop_caches()
    store.start_all()
    time.sleep(60)
    before, output = cpu_seconds(store.pids), store.directory / "opens"
    perf = "perf", "stat", "-x,", "-e", "syscalls:sys_enter_openat", "-o", output
    run(*perf, "-p", ",".join(map(str, store.pids)), "sleep", 3600, timeout=HOURS)
    opens = int(output.read_text().splitlines()[-1].split(",")[0])
    return {
        "An idle hour, CPU s per node": (cpu_seconds(store.pids) - before) / len(store.pids),
        "An idle hour, files opened per node": opens / len(store.pids),
        "Resident memory after it, MB": max(map(resident_megabytes, store.pids)),
    }


STEPS: dict[str, Callable[[Store, int], Figures]] = {
    "import": measure_import,
    "join": measure_join,
    "start": measure_start,
    "backup": measure_backup,
    "check": measure_check,
    "restore": measure_restore,
    "fill": measure_fill,
    "idle": measure_idle,
    "follow": measure_follow,
}
# These run only in the smaller store.
SMALL_ONLY = {"restore", "fill"}


def saved(directory: Path, count: int) -> Figures:
    path = directory / f"{count}.json"
    return dict(json.loads(path.read_text())) if path.exists() else {}


def print_table(directory: Path, counts: list[int]) -> None:
    small, large = (saved(directory, count) for count in counts)
    print(f"| Work | {counts[0]:,} | {counts[1]:,} | Ratio |\n| --- | --- | --- | --- |")
    for name in small | large:
        cells = [f"{it[name]:,.{0 if it[name] >= 100 else 2}f}" if name in it else "" for it in (small, large)]
        ratio = f"{large[name] / small[name]:.2f}" if small.get(name) and name in large else ""
        print(f"| {name} | {cells[0]} | {cells[1]} | {ratio} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("steps", nargs="*", help=f"some of {', '.join(STEPS)}; by default all, and the first two only for a new store")
    add("--dir", type=Path, required=True, help="where the stores are kept; they need 40 GB and 5,000,000 inodes")
    add("--binary", type=Path, default=Path("target/release/everpost"), help="default: %(default)s")
    add("--messages", type=int, nargs=2, default=[100_000, 1_000_000], help="the two sizes (default: %(default)s)")
    add("--only", choices=("small", "large"), help="measure one of the two stores")
    args = parser.parse_args()
    if unknown := set(args.steps) - set(STEPS):
        parser.error(f"there is no step {unknown.pop()}")
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        parser.error("cannot make a network namespace: run it as root")
    run("ip", "link", "set", "lo", "up", "mtu", 1500)
    for size, count in zip(("small", "large"), args.messages, strict=True):
        if args.only not in (None, size):
            continue
        store = Store(args.binary.resolve(), args.dir.resolve() / str(count), 20_000)
        is_new = len(store.nodes()) < 3
        steps = args.steps or [step for step in STEPS if is_new or step not in ("import", "join")]
        store.start_all()
        for step in steps:
            if size == "small" or step not in SMALL_ONLY:
                note(f"{count:,} messages: {step}")
                figures = STEPS[step](store, count)
                (args.dir / f"{count}.json").write_text(json.dumps(saved(args.dir, count) | figures, indent=1))
                for name, value in figures.items():
                    record("large-store", name, {str(count): value}, args.binary)
        store.stop_all()
    print_table(args.dir, args.messages)


if __name__ == "__main__":
    try:
        with supervised():
            main()
    except Failure as failure:
        sys.exit(str(failure))
