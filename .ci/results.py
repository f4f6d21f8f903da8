"""The results file of .ci/full: the latest result of each step, one sorted row each."""

import functools
import os
import subprocess
import time
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

HEADER = "step\tresult\tcommit\tseconds"
DIRTY = "-dirty"


class Result(NamedTuple):
    outcome: str  # ok, FAILED or TIMEOUT
    commit: str
    seconds: int

    @property
    def passed(self) -> bool:
        return self.outcome == "ok"


def load(path: Path) -> dict[str, Result]:
    results = {}
    for number, line in enumerate(path.read_text().splitlines() if path.exists() else [], 1):
        match line.split("\t"):
            case [name, "ok" | "FAILED" | "TIMEOUT" as outcome, commit, seconds] if seconds.isdecimal():
                results[name] = Result(outcome, commit, int(seconds))
            case _ if line != HEADER:
                raise SystemExit(f"{path}:{number}: not a result row; correct or delete the line")
    return results


def record(path: Path, name: str, result: Result, declared: Collection[str]) -> None:
    """Replaces one row atomically, and drops the rows of steps that are no longer declared."""
    results = load(path) | {name: result}
    rows = ["\t".join(map(str, (step, *results[step]))) for step in sorted(results) if step in declared]
    new = path.with_name(path.name + ".new")
    with new.open("w") as file:
        print(HEADER, *rows, sep="\n", file=file, flush=True)
        os.fsync(file.fileno())
    new.replace(path)


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], capture_output=True, text=True, check=True).stdout.strip()


@functools.cache
def commit_time(commit: str) -> int:
    """The commit's Unix time, or 0 if this clone does not have it."""
    try:
        return int(git("show", "--no-patch", "--format=%ct", "--end-of-options", commit.removesuffix(DIRTY), "--"))
    except subprocess.CalledProcessError:
        return 0


def age(commit: str) -> str:
    if not commit_time(commit):
        return "not in this clone"
    behind = git("rev-list", "--count", f"{commit.removesuffix(DIRTY)}..HEAD")
    return f"{(time.time() - commit_time(commit)) / 86400:.1f} days old, {behind} commits behind"
