"""Decides which step of .ci/full starts next, from the measured time and CPU use of each.

Most steps wait for timers, so they run side by side until their CPU use adds up to the machine's cores.
"""

import enum
import hashlib
import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from results import Result

COSTS_HEADER = "step\tseconds\tcpu_seconds"
# No further step starts while more threads than this wait for each core. Costs are averages, and can be outdated.
RUNNABLE_PER_CORE_MAX = 2.5
RECENT_PASSES = 3
# Starting a site takes all cores for a moment.
START_GAP_SECONDS_MIN = 1
START_GAP_SECONDS_MAX = 15
START_GAPS_PER_STEP_AND_CORE = 20


class Load(enum.Enum):
    SHARED = enum.auto()  # runs beside others, with generous time limits
    BACKGROUND = enum.auto()  # only computes, on the CPU time that the others leave
    QUIET = enum.auto()  # runs alone, with E2E_QUIET=1 and so with exact time limits


@dataclass(frozen=True)
class Step:
    name: str
    minutes: float
    command: str  # bash, with the functions of lib.sh and steps.sh, the tested commit in $COMMIT, and a $SEED
    build: str | None = None  # the binaries under test; without any, the step tests the work tree
    needs: tuple[str, ...] = ()  # the `need_*` functions of steps.sh, with their arguments
    load: Load = Load.SHARED
    isolated: bool = False  # gets a network namespace with only loopback, where the user may create one
    show_log: bool = False  # prints the end of its log even if it passes
    gigabytes: float = 1  # the memory that it needs
    parts: tuple[str, ...] = ()

    @property
    def is_soak(self) -> bool:
        return "soak" in self.parts


class Cost(NamedTuple):
    seconds: int
    cpu_seconds: int

    @property
    def cores(self) -> float:
        return self.cpu_seconds / max(self.seconds, 1)


UNKNOWN_COST = Cost(seconds=120, cpu_seconds=60)


def load_costs(path: Path) -> dict[str, Cost]:
    costs = {}
    for line in path.read_text().splitlines()[1:] if path.exists() else []:
        step, seconds, cpu_seconds = line.split("\t")
        costs[step] = Cost(int(seconds), int(cpu_seconds))
    return costs


def save_costs(path: Path, costs: Mapping[str, Cost]) -> None:
    rows = [f"{step}\t{cost.seconds}\t{cost.cpu_seconds}" for step, cost in sorted(costs.items())]
    path.write_text("\n".join([COSTS_HEADER, *rows, ""]))


def measured_costs(results: Sequence[Result]) -> dict[str, Cost]:
    """From the fastest of each step's recent passes. A failure may have ended early.

    Crowded cores stretch a step. By that time it would seem to need less of them, and crowd the next run too.
    """
    passes: defaultdict[str, list[Cost]] = defaultdict(list)
    for result in results:
        if result.passed:
            passes[result.step].append(Cost(result.seconds, result.cpu_seconds))
    return {step: min(costs[-RECENT_PASSES:]) for step, costs in passes.items()}


def order(steps: Sequence[Step], costs: Mapping[str, Cost], last: Mapping[str, Result], day: int) -> list[Step]:
    """The longest steps first and the quiet lane after them. Then the soak, beginning with what ran longest ago."""

    def longest_first(step: Step) -> tuple[bool, int]:
        return step.load == Load.QUIET, -costs.get(step.name, UNKNOWN_COST).seconds

    def rotation(step: Step) -> tuple[int, bytes]:
        # A machine that keeps no results gets another order each day.
        shuffle = hashlib.sha256(f"{day} {step.name}".encode()).digest()
        return (last[step.name].ended if step.name in last else 0), shuffle

    suite = sorted((step for step in steps if not step.is_soak), key=longest_first)
    soak = sorted((step for step in steps if step.is_soak), key=rotation)
    return suite + soak


@dataclass
class Machine:
    """What the machine can take."""

    cores: int
    gigabytes: float
    jobs: int  # the most steps at a time
    can_isolate: bool
    costs: Mapping[str, Cost]
    runnable: float = 0  # the recent average of threads that run or wait for a core

    def observe(self, runnable: int, seconds: float) -> None:
        """Adds a sample to an average over about five seconds."""
        self.runnable += (runnable - self.runnable) * (1 - math.exp(-seconds / 5))

    def start_gap(self, step: Step) -> float:
        """The seconds after a step's start in which no other starts, so that `runnable` can show its load.

        One long step too many would crowd the cores for minutes, so the gap grows with the step. It shrinks with
        the number of cores, because more steps have to start to fill them.
        """
        if step.load == Load.BACKGROUND:
            return START_GAP_SECONDS_MIN

        seconds = self.costs.get(step.name, UNKNOWN_COST).seconds / (START_GAPS_PER_STEP_AND_CORE * self.cores)
        return min(max(seconds, START_GAP_SECONDS_MIN), START_GAP_SECONDS_MAX)

    def next_step(self, pending: Sequence[Step], running: Sequence[Step]) -> Step | None:
        """The step that may start now. Steps of one load keep their order, and none overtakes a quiet one."""
        if not running:
            return pending[0] if pending else None
        if len(running) >= self.jobs or any(step.load == Load.QUIET for step in running):
            return None

        waiting: set[Load] = set()
        for step in pending:
            if step.load == Load.QUIET:
                return None
            if step.load not in waiting and self.has_room(step, running):
                return step
            waiting.add(step.load)
        return None

    def has_room(self, step: Step, running: Sequence[Step]) -> bool:
        # Without namespaces, the steps would take each other's ports.
        if step.isolated and not self.can_isolate and any(other.isolated for other in running):
            return False
        if sum(other.gigabytes for other in [step, *running]) > self.gigabytes:
            return False

        shared = [other for other in running if other.load == Load.SHARED]
        background_count = len(running) - len(shared)
        if step.load == Load.BACKGROUND:
            return background_count < self.cores
        if len(shared) < self.cores:
            return True

        used = sum(self.costs.get(other.name, UNKNOWN_COST).cores for other in shared)
        wanted = self.costs.get(step.name, UNKNOWN_COST).cores
        is_crowded = self.runnable - background_count > self.cores * RUNNABLE_PER_CORE_MAX
        return used + wanted / 2 <= self.cores and not is_crowded
