"""The results of .ci/full: a log with one row for each finished step. It is not in git."""

import os
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

HEADER = "step\tresult\tcommit\tseconds\tcpu_seconds\tended"
DIRTY = "-dirty"


class Result(NamedTuple):
    step: str
    outcome: str  # ok, FAILED or TIMEOUT
    commit: str
    seconds: int
    cpu_seconds: int
    ended: int  # Unix time

    @property
    def passed(self) -> bool:
        return self.outcome == "ok"

    @property
    def is_clean_pass(self) -> bool:
        return self.passed and not self.commit.endswith(DIRTY)


def load(path: Path) -> list[Result]:
    """All results, oldest first."""
    text = path.read_text() if path.exists() else ""
    results = []
    for number, line in enumerate(text.splitlines(), 1):
        match line.split("\t"):
            case [step, "ok" | "FAILED" | "TIMEOUT" as outcome, commit, seconds, cpu_seconds, ended] if (
                seconds.isdecimal() and cpu_seconds.isdecimal() and ended.isdecimal()
            ):
                results.append(Result(step, outcome, commit, int(seconds), int(cpu_seconds), int(ended)))
            case _ if line != HEADER:
                raise SystemExit(f"{path}:{number}: not a result row; correct or delete the line")
    return results


def record(path: Path, result: Result) -> None:
    """Adds a row atomically."""
    rows = ["\t".join(map(str, row)) for row in [*load(path), result]]
    new = path.with_name(path.name + ".new")
    with new.open("w") as file:
        print(HEADER, *rows, sep="\n", file=file, flush=True)
        os.fsync(file.fileno())
    new.replace(path)


def latest(results: Iterable[Result]) -> dict[str, Result]:
    """The last result of each step."""
    return {result.step: result for result in results}


def verdicts(results: Iterable[Result], commit: str) -> dict[str, Result]:
    """The last result of each step on one commit. A work tree with changes is no commit, and has none."""
    if commit.endswith(DIRTY):
        return {}
    return latest(result for result in results if result.commit == commit)


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], capture_output=True, text=True, check=True).stdout.strip()
