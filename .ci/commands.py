"""Runs the tests that .ci/run leaves out, and tells whether one commit has passed them all.

  .ci/full [NAME...]           run these parts or steps
  .ci/full soak --minutes N    run the repetitions that ran longest ago
  .ci/full status [NAME...]    exit 0 if all have passed on the work tree's clean commit, and the soak has no failure
  .ci/full list [NAME...]      print each step with its cost and latest result, in the order of the next run
  .ci/full prepare [NAME...]   only build and install what the steps need
  .ci/full costs               copy the measured times to .ci/costs.tsv, by which a fresh clone schedules

Without a name, `default` is meant. A run skips a step that has passed on the same clean commit, unless the step itself
is named or belongs to the soak. A run exits with 0 if nothing that it started has failed. TIMEOUT_FACTOR multiplies
every timeout. .ci/steps.py lists the variables that set test sizes.
"""

import argparse
import fcntl
import os
import signal
import subprocess
import textwrap
import time
from collections.abc import Sequence
from pathlib import Path

from results import DIRTY, Result, git, latest, load, verdicts
from runner import OUT, Runner, can_isolate, output_of, take_snapshot, tested_commit
from schedule import UNKNOWN_COST, Cost, Machine, Step, load_costs, measured_costs, order, save_costs

COSTS = Path(".ci/costs.tsv")
ACTIONS = ("status", "list", "prepare", "costs")
CORES = len(os.sched_getaffinity(0))
GIGABYTES = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
JOBS_PER_CORE = 8


def main(declared: Sequence[Step]) -> int:
    args = parse_arguments(declared)
    results = load(args.results)
    costs = load_costs(COSTS) | measured_costs(results)
    steps = [step for step in declared if args.names & {step.name, *step.parts}]
    steps = order(steps, costs, latest(results), day=int(time.time() // 86400))
    if args.pending:
        passed = {name for name, result in latest(results).items() if result.passed}
        steps = [step for step in steps if step.name not in passed]

    if args.action in ("status", "list"):
        # These only print, and end quietly when `head` closes the pipe.
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    match args.action:
        case "status":
            commit = args.commit or output_of("tree_commit", Path())
            is_passed = print_verdict(steps, results, commit)
            return int(print_soak_failures(declared, results) or not is_passed)
        case "list":
            print_steps(steps, results, costs)
            return 0
        case "costs":
            save_costs(COSTS, {step.name: costs[step.name] for step in declared if step.name in costs})
            return 0
    return run(steps, results, costs, args)


def run(steps: Sequence[Step], results: Sequence[Result], costs: dict[str, Cost], args: argparse.Namespace) -> int:
    OUT.mkdir(parents=True, exist_ok=True)
    args.results.parent.mkdir(parents=True, exist_ok=True)
    with (OUT / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise SystemExit(".ci/full is already running in this work tree; wait for it or interrupt it") from None

        os.environ["NO_BUILD"] = "1" if args.no_build else ""
        snapshot = take_snapshot()
        if os.environ.get("E2E_BUILD", "release") != "release":
            # A verdict is about the shipped binary.
            snapshot = snapshot.removesuffix(DIRTY) + DIRTY
        machine = Machine(CORES, GIGABYTES, args.jobs, can_isolate(), costs)
        runner = Runner(machine, args.results, snapshot, args.minutes, may_build=not args.no_build)
        if args.action == "prepare":
            return int(len(runner.prepare(steps)) < len(steps) or not runner.may_start())

        due = due_steps(steps, results, args, snapshot)
        print(f"process {os.getpid()}: {len(due)} steps to run, {len(steps) - len(due)} have passed on this commit")
        return runner.run(due)


def due_steps(steps: Sequence[Step], results: Sequence[Result], args: argparse.Namespace, snapshot: str) -> list[Step]:
    """The steps that were named, belong to the soak, or have not passed on the clean commit that this run tests."""
    passed = set()
    for build in {step.build for step in steps}:
        binaries = output_of(f"cat $BUILDS/{build}/commit 2>/dev/null") if build and args.no_build else snapshot
        on_commit = verdicts(results, tested_commit(binaries, snapshot))
        passed |= {(build, name) for name, result in on_commit.items() if result.passed}
    return [step for step in steps if step.name in args.names or step.is_soak or (step.build, step.name) not in passed]


def print_verdict(steps: Sequence[Step], results: Sequence[Result], commit: str) -> bool:
    """Returns whether every step has passed on the commit."""
    if commit.endswith(DIRTY):
        print("the work tree has changes; commit them, or name a commit with --commit")
        return False

    on_commit = verdicts(results, commit)
    missing = [step.name for step in steps if step.name not in on_commit]
    if missing:
        print(textwrap.fill(f"not run: {' '.join(missing)}", 120, subsequent_indent="    ", break_on_hyphens=False))

    ever_failed = {result.step for result in results if result.commit == commit and not result.passed}
    finished = [on_commit[step.name] for step in steps if step.name in on_commit]
    for result in finished:
        if not result.passed:
            print(f"{result.outcome} {result.step}")
        elif result.step in ever_failed:
            print(f"flaky {result.step}: it has passed, but failed before on the same commit")

    passed_count = sum(result.passed for result in finished)
    print(f"{commit}: {passed_count} passed, {len(finished) - passed_count} failed, {len(missing)} not run")
    return passed_count == len(steps)


def print_soak_failures(declared: Sequence[Step], results: Sequence[Result]) -> bool:
    """Returns whether a step of the soak has failed, on whichever commit, and not passed on a clean one since."""
    last = latest(result for result in results if result.is_clean_pass or not result.passed)
    failures = [last[step.name] for step in declared if step.is_soak and step.name in last]
    failures = [result for result in failures if not result.passed]
    for result in failures:
        print(f"{result.outcome} {result.step} in the soak, at {result.commit}")
    return bool(failures)


def print_steps(steps: Sequence[Step], results: Sequence[Result], costs: dict[str, Cost]) -> None:
    last = latest(results)
    for step in steps:
        cost = costs.get(step.name, UNKNOWN_COST)
        times = f"{cost.seconds:5} s {cost.cpu_seconds:5} CPU s" if step.name in costs else ""
        result = f"{last[step.name].outcome} {last[step.name].commit}" if step.name in last else "-"
        print(f"{step.name:42} {step.parts[0]:10} {step.load.name.lower():10} {times:19}  {result}")


def full_commit(revision: str) -> str:
    """A commit in the form that results have."""
    try:
        return git("rev-parse", "--short=12", "--verify", "--end-of-options", f"{revision}^{{commit}}")
    except subprocess.CalledProcessError:
        raise argparse.ArgumentTypeError(f'"{revision}" is not a commit of this clone') from None


def parse_arguments(steps: Sequence[Step]) -> argparse.Namespace:
    parts = dict.fromkeys(part for step in steps for part in step.parts)
    parser = argparse.ArgumentParser(".ci/full", None, __doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("names", nargs="*", metavar="NAME", help=f"a step, or one of the parts: {' '.join(parts)}")
    add("--jobs", type=int, default=CORES * JOBS_PER_CORE, metavar="N", help="run at most N steps at a time")
    add("--minutes", type=float, default=float("inf"), metavar="N", help="start no step or build after N minutes")
    add("--pending", action="store_true", help="only the steps that never ran, or failed when they last ran")
    add("--no-build", action="store_true", help="reuse the binaries that .ci/run or .ci/full built last")
    add("--commit", type=full_commit, metavar="COMMIT", help="the commit that `status` is about")
    add("--results", type=Path, default=Path("target/ci/results.tsv"), metavar="FILE", help="default: %(default)s")

    args = parser.parse_intermixed_args()
    args.action = args.names.pop(0) if args.names and args.names[0] in ACTIONS else "run"
    args.names = set(args.names or ["default"])
    if unknown := args.names.difference(parts, (step.name for step in steps)):
        parser.error(f'unknown part or step "{min(unknown)}"; ".ci/full list all" prints them')
    if args.jobs < 1 or not args.minutes > 0:
        parser.error("--jobs and --minutes must be above 0")
    if args.pending and args.action == "status":
        parser.error("`status` is about all of the steps, and takes no --pending")
    return args
