#!/usr/bin/env python3
"""Measures the spam filter's accuracy on the SpamAssassin public corpus, beside Debian's spamd and rspamd.

It needs npm, and for the peers root. docs/development/spam-accuracy.md has the method.
"""

import argparse
import os
import resource
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from spam_corpus import Failure, Message, prepare, read_list

# The score from which each marks mail as spam by default: `required_score`, and the action `add header`.
PEERS = {"spamd": 5.0, "rspamd": 6.0}
HAM_SHARE = 0.002
# Tuning trains on this many messages of the earlier half and scores the rest of that half.
TUNING_SPLIT = 1650


@dataclass
class Run:
    threshold: float
    scores: list[float]
    stored_bytes: int
    memory_bytes: int
    cpu_seconds: float


def evaluate(evaluator: Path, train: list[Message], test: list[Message]) -> Run:
    steps = [(b"spam" if m.is_spam else b"ham", m) for m in train] + [(b"score", m) for m in test]
    texts = ((command, m.received, m.path.read_bytes()) for command, m in steps)
    data = b"".join(b"%s %d %d\n%s" % (command, received, len(text), text) for command, received, text in texts)
    before = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime
    output = subprocess.run([evaluator], input=data, stdout=subprocess.PIPE, check=True).stdout
    seconds = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime - before
    threshold, *lines, sizes = output.decode().splitlines()
    stored, memory = map(int, sizes.split())
    return Run(float(threshold), [float(line.split()[0]) for line in lines], stored, memory, seconds)


def peer_scores(peer: str, directory: Path) -> list[float]:
    output = directory / f"{peer}.scores"
    if not output.exists():
        if os.geteuid() != 0:
            raise Failure(f"{peer} needs root; `--peers` without a name leaves the peers out")
        script = Path(__file__).with_name("spam_peers.py")
        command = ["nice", "-n", "15", "unshare", "-n", sys.executable, str(script), peer, str(directory), str(output)]
        with (directory / f"{peer}.log").open("w") as log:
            if subprocess.run(command, stdout=log, stderr=log).returncode != 0:
                raise Failure(f"{peer} failed; see {log.name}")
    return [float(line.split()[0]) for line in output.read_text().splitlines()]


def print_row(name: str, threshold: float, scores: list[float], test: list[Message]) -> None:
    spam = [score for score, message in zip(scores, test, strict=True) if message.is_spam]
    ham = sorted(score for score, message in zip(scores, test, strict=True) if not message.is_spam)
    limit = ham[-1 - int(HAM_SHARE * len(ham))]
    shares = [
        (sum(score >= threshold for score in spam), len(spam)),
        (sum(score >= threshold for score in ham), len(ham)),
        (sum(score > limit for score in spam), len(spam)),
    ]
    cells = " | ".join(f"{100 * count / total:.2f} % ({count})" for count, total in shares)
    print(f"| {name} | {threshold:g} | {cells} |", flush=True)


def sample(messages: list[Message], count: int) -> list[Message]:
    """So many messages of each class, evenly spread."""
    classes = [[m for m in messages if m.is_spam == is_spam] for is_spam in (False, True)]
    return sorted(group[index * len(group) // count] for group in classes for index in range(count))


def print_cost(evaluator: Path, train: list[Message]) -> None:
    typical = [m for m in train if 3500 <= m.path.stat().st_size <= 4500] * 30
    small, full = evaluate(evaluator, sample(train, 20), []), evaluate(evaluator, train, [])
    seconds = evaluate(evaluator, train, typical).cpu_seconds - full.cpu_seconds
    print(f"\nCPU for a message of 4 KB, with two full models: {1e6 * seconds / len(typical):.0f} microseconds")
    for count, run in ((40, small), (len(train), full)):
        print(f"Model of {count} messages: {run.stored_bytes // 1024} KiB stored, {run.memory_bytes // 1024} in memory")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--evaluator", type=Path, default=Path("target/release/examples/evaluate"), help="default: %(default)s")
    add("--dir", type=Path, default=Path("target/spam"), help="cache of corpus and peers (default: %(default)s)")
    add("--peers", nargs="*", choices=list(PEERS), default=list(PEERS), help="default: both")
    add("--tune", action="store_true", help="use only the earlier half, and no peers")
    args = parser.parse_args()
    evaluator, directory = args.evaluator.resolve(), args.dir.resolve()
    if not evaluator.is_file():
        parser.error(f"{evaluator} is missing; build it with `cargo build --release -p spam --example evaluate`")
    prepare(directory)
    train = read_list(directory / "train")
    train, test = (train[:TUNING_SPLIT], train[TUNING_SPLIT:]) if args.tune else (train, read_list(directory / "test"))
    for name, messages in (("Training", train), ("Test", test)):
        print(f"{name}: {sum(m.is_spam for m in messages)} spam, {sum(not m.is_spam for m in messages)} ham")
    print(f"\n| Filter | Threshold | Spam caught | Ham in Junk | Spam caught at {100 * HAM_SHARE} % of ham |")
    print("| --- | --- | --- | --- | --- |")
    lessons = {
        "Everpost": train,
        "Everpost, 100 of each class learned": sample(train, 100),
        "Everpost, 20 of each class learned": sample(train, 20),
        "Everpost, untrained": [],
    }
    for name, messages in lessons.items():
        run = evaluate(evaluator, messages, test)
        print_row(name, run.threshold, run.scores, test)
    for peer in [] if args.tune else args.peers:
        print_row(peer, PEERS[peer], peer_scores(peer, directory), test)
    print_cost(evaluator, train)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
