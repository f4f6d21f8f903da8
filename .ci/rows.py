"""The kinds of row in .ci/steps.py."""

import os
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from schedule import Load, Step

ROOT = Path(__file__).resolve().parents[1]
SCENARIOS = sorted(path.stem for path in ROOT.glob("simtests/scenarios/*.txt"))
MUTANTS = re.findall(r'\w+ => "([\w-]+)"', (ROOT / "base/core/src/mutants.rs").read_text())
# The planted bugs that the gate's own seeds must find.
GATE_MUTANTS = (
    "segment-dropped-early",
    "replay-skips-batch",
    "spool-not-synced",
    "expunge-ignores-flag",
    "unchangedsince-ignored",
)
# The planted bugs whose search goes through the gate's seeds again, or through many others.
LONG_HUNTS = (*GATE_MUTANTS, "damage-as-torn-tail", "applied-apart", "delete-referred-blob")

# The commits of 0.1, 0.11, 0.12 and 0.13.
RELEASES = ("8f7f76c", "33f21abf", "7742318f", "3ae16ec0")
FIRST_RELEASE = RELEASES[0]
LAST_RELEASE = RELEASES[-1]

SIM_SEEDS = int(os.environ.get("SIM_SEEDS", 60))
SIM_MINUTES = float(os.environ.get("SIM_MINUTES", 2))
CAMPAIGN_SEEDS = int(os.environ.get("CAMPAIGN_SEEDS", 3000))

E2E_BUILD = os.environ.get("E2E_BUILD", "release")
# These use failpoints, or the load generator beside the binary.
DEBUG_ONLY = {"bench_smoke", "damage_matrix", "kill_alone", "kill_points", "large_site", "machine_changes"}
# These change the version number in a copy of the binary.
DEBUG_ONLY |= {"console_update", "containers", "playbook"}
# This one needs a merge that is slow enough to be interrupted.
DEBUG_ONLY |= {"power_cuts"}

QUIET = Load.QUIET


def e2e(
    program: str,
    minutes: int,
    options: str = "",
    *,
    variant: str = "",
    needs: Sequence[str] = (),
    load: Load = Load.SHARED,
    build: str = "",
    prefix: str = "",
) -> Step:
    """`prefix` sets variables of `end_to_end`, or is a function of steps.sh that does."""
    build = build or ("debug" if program in DEBUG_ONLY else E2E_BUILD)
    name = f"e2e-{program}-{variant}" if variant else f"e2e-{program}"
    command = f"{prefix} end_to_end $OUT/{build}/everpost {program} {options}".strip()
    return Step(name, minutes, command, build, ("peers", "pytest", *needs), load, isolated=True)


def network_test(name: str) -> Step:
    """The cases mostly wait, so two run at a time. The log has the measured times."""
    options = f"--binary=$OUT/{E2E_BUILD}/everpost --numprocesses 2"
    command = f"target/pytest/bin/pytest node/tests/uplinks/test_{name}.py {options}"
    return Step(f"lines-{name}", 20, command, E2E_BUILD, ("internet",), isolated=True, show_log=True)


def split(step: Step, **selections: str) -> list[Step]:
    """Divides a pytest step by `-k` expressions. A case runs in the first part that selects it, or else in the rest.

    The step's name still selects all of its parts.
    """
    step = replace(step, parts=(step.name,))
    parts = []
    earlier: list[str] = []
    for name, selection in selections.items():
        expression = " and ".join([f"({selection})", *earlier])
        parts.append(replace(step, name=f"{step.name}-{name}", command=f"{step.command} -k '{expression}'"))
        earlier.append(f"not ({selection})")

    rest = replace(step, name=f"{step.name}-rest", command=f"{step.command} -k '{' and '.join(earlier)}'")
    return [*parts, rest]


def on_sled(step: Step) -> Step:
    return replace(step, name=f"{step.name}-sled", command=f"E2E_ENGINE=sled {step.command}")


def with_assertions(step: Step) -> Step:
    """On the gate's binary, which checks its invariants."""
    command = step.command.replace(f"$OUT/{step.build}/", "$OUT/debug/")
    return replace(step, name=f"{step.name}-debug", command=command, build="debug", parts=())


def in_firefox(step: Step) -> Step:
    command = f"{step.command} --param=browser=firefox"
    return replace(step, name=f"{step.name}-firefox", command=command, needs=(*step.needs, "firefox"))


def alone(*steps: Step) -> list[Step]:
    return [replace(step, load=QUIET) for step in steps]


def exactly(steps: Sequence[Step], *names: str) -> list[Step]:
    """The shared steps of these names with their variants, for a quiet machine."""
    selected = []
    for name in names:
        variants = [step for step in steps if step.name == name or step.name.startswith(f"{name}-")]
        assert variants, f"there is no step {name}"
        selected += [step for step in variants if step.load == Load.SHARED]
    return [replace(step, name=f"{step.name}-exact", load=QUIET, parts=()) for step in selected]


def measure(program: str, minutes: int, variant: str = "", needs: Sequence[str] = ()) -> Step:
    return e2e(program, minutes, variant=variant, needs=["generator", *needs], load=QUIET, build="release")


def upgrade(
    program: str, minutes: int, commit: str, options: str = "", *, sites: bool = False, needs: Sequence[str] = ()
) -> Step:
    # The last release is optimised: six unoptimised nodes need both cores to themselves. The benchmarks use it too.
    build = [commit, "release"] if commit == LAST_RELEASE else [commit]
    options += f" --param=released=target/released/everpost-{'-'.join(build)}"
    variant = commit
    if sites:
        options += " --param=sites=yes"
        variant = f"sites-{commit}"
    return e2e(program, minutes, options.strip(), variant=variant, needs=[*needs, " ".join(["released", *build])])


def simulation(name: str, minutes: int, command: str) -> Step:
    return Step(name, minutes, command, "debug", load=Load.BACKGROUND)


def mutant(name: str) -> Step:
    seeds = " --fixed simtests/seeds-core.txt" if name in GATE_MUTANTS else ""
    return simulation(f"mutant-{name}", 45, f"$SIM --mutant {name}{seeds}")


def fresh(name: str, options: str, seeds: int = SIM_SEEDS, minutes: float = SIM_MINUTES) -> Step:
    command = f"$SIM --fresh $SEED --seeds {seeds} --until {minutes} --jobs 2 {options}"
    return Step(f"fresh-{name}", minutes + 10, command, "debug", load=QUIET)


def campaign(name: str, options: str, seeds: int = CAMPAIGN_SEEDS) -> Step:
    command = f"$OUT/campaign/sim --fresh $COMMIT --jobs 2 --seeds {seeds} {options}"
    return Step(f"campaign-{name}", CAMPAIGN_SEEDS // 4 + 20, command, "campaign", load=QUIET)
