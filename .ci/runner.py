"""Runs the tests that .ci/run leaves out, oldest result first, and records each result as soon as it is known.

  .ci/full [NAME...]           run these parts or steps
  .ci/full status [NAME...]    print what has not passed and how old the rest is; exit 0 if all have passed
  .ci/full list [NAME...]      print each step with its latest result, in the order of the next run
  .ci/full prepare [NAME...]   only build and install what the steps need

Without a name, `default` is meant. A run skips a step that has passed on the same clean commit, unless the step itself
is named. A run exits with 0 if nothing that it started has failed; only `status` tells whether all steps have passed.
TIMEOUT_FACTOR multiplies every timeout. .ci/steps.py lists the variables that set test sizes.
"""

import argparse
import enum
import fcntl
import os
import shutil
import signal
import subprocess
import tempfile
import textwrap
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from results import DIRTY, Result, age, commit_time, git, load, record

OUT = Path("target/ci/full")
# A copy of the work tree from the start of the run, so that later edits do not reach the steps.
SNAPSHOT = OUT / "tree"
# The end of a PID namespace also ends the detached nodes that a step leaves behind.
UNSHARE = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
PREREQUISITE_MINUTES = 90
POLL_SECONDS = 0.05


class Load(enum.IntEnum):
    """Only steps with the same load run in parallel."""

    WAITS = enum.auto()
    ONE_CORE = enum.auto()
    ALONE = enum.auto()  # asserts on time, or needs all cores


@dataclass(frozen=True)
class Step:
    name: str
    minutes: float
    command: str  # bash, with the functions of lib.sh and steps.sh, and the tested commit in $COMMIT
    build: str | None = None  # the binaries under test; without any, the step tests the work tree
    needs: tuple[str, ...] = ()  # the `need_*` functions of steps.sh, with their arguments
    load: Load = Load.ALONE
    isolated: bool = False  # gets a network namespace with only loopback, where the user may create one
    show_log: bool = False  # prints the end of its log even if it passes
    parts: tuple[str, ...] = ()


def bash(command: str, tree: Path = SNAPSHOT) -> list[str]:
    scripts = [str(tree.resolve() / ".ci" / name) for name in ("lib.sh", "steps.sh")]
    # With `exit`, bash does not exec the command: it stays to reap the orphans of a PID namespace.
    return ["bash", "-c", f'source "$1" && source "$2" || exit\n{command}\nexit', "full", *scripts]


def output_of(command: str, tree: Path = SNAPSHOT) -> str:
    return subprocess.run(bash(command, tree), stdout=subprocess.PIPE, text=True, process_group=0).stdout.strip()


def take_snapshot() -> str:
    """Returns the commit of the copy."""
    commit = output_of("tree_commit", Path())
    shutil.rmtree(SNAPSHOT, ignore_errors=True)
    for name in git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0"):
        if Path(name).is_file():
            (SNAPSHOT / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(name, SNAPSHOT / name)
    (SNAPSHOT / "target").symlink_to(Path("target").resolve())
    return output_of(f"tree_commit {commit}")


def tested_commit(binaries: str, programs: str) -> str:
    """The commit of the binaries, marked as dirty unless the test programs are of the same one."""
    return binaries if binaries == programs else binaries.removesuffix(DIRTY) + DIRTY


class Job:
    """A running step or prerequisite."""

    def __init__(self, step: Step, commit: str = "", isolate: bool = False) -> None:
        self.step, self.commit, self.log = step, commit, OUT / f"{step.name}.log"
        self.limit = step.minutes * 60 * float(os.environ.get("TIMEOUT_FACTOR", 1))
        self.start = time.monotonic()
        self.temporary = tempfile.mkdtemp(prefix="ci")
        os.chmod(self.temporary, 0o1777)  # Postfix and Dovecot drop their privileges
        command = UNSHARE + bash(f"ip link set lo up || exit\n{step.command}") if isolate else bash(step.command)
        # SIGINT first, also if the runner is killed: an end-to-end program then stops its nodes.
        guard = ["setpriv", "--pdeathsig", "INT", "timeout", "--signal=INT", "--kill-after=60", str(self.limit)]
        print(f"{time.strftime('%T')} started {step.name}", flush=True)
        with self.log.open("w") as log:
            print(f"=== {step.name} {commit}: {step.command}", file=log, flush=True)
            self.process = subprocess.Popen(
                guard + command,
                cwd=SNAPSHOT if step.build else None,
                env=os.environ | {"COMMIT": commit.removesuffix(DIRTY), "TMPDIR": self.temporary},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,
            )

    def finish(self, interrupted: bool) -> Result | None:
        """Waits for the process. A job that was ended from outside has no result, whatever its exit status."""
        status = self.process.wait()
        took = time.monotonic() - self.start
        shutil.rmtree(self.temporary, ignore_errors=True)
        if interrupted or (status < 0 and took < self.limit):
            print(f"{time.strftime('%T')} stopped {self.step.name}", flush=True)
            return None
        outcome = "ok" if status == 0 else "TIMEOUT" if took >= self.limit else "FAILED"
        print(f"{time.strftime('%T')} {outcome:7} {self.step.name} ({took:.0f} s)", flush=True)
        if status != 0 or self.step.show_log:
            for line in [*self.log.read_text(errors="replace").splitlines()[1:][-12:], f"log: {self.log}"]:
                print(f"    {line[:200]}", flush=True)
        return Result(outcome, self.commit, round(took))


class Runner:
    """Starts steps in order. A prerequisite is met before the first step that needs it, while no step runs."""

    def __init__(self, args: argparse.Namespace, declared: set[str], snapshot: str) -> None:
        self.args, self.declared, self.snapshot = args, declared, snapshot
        self.deadline = time.monotonic() + args.minutes * 60
        self.running: list[Job] = []
        self.met: dict[str, bool] = {}
        self.counts: Counter[str] = Counter()
        self.interrupted = False
        self.can_isolate = subprocess.run([*UNSHARE, "true"], stderr=subprocess.DEVNULL).returncode == 0
        signal.signal(signal.SIGINT, self.interrupt)
        signal.signal(signal.SIGTERM, self.interrupt)
        if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # nohup
            signal.signal(signal.SIGHUP, self.interrupt)

    def interrupt(self, *_: object) -> None:
        self.interrupted = True

    def may_start(self) -> bool:
        return not self.interrupted and time.monotonic() < self.deadline

    def run(self, steps: list[Step]) -> int:
        # Installations are short, but each would wait for the longest of the running steps.
        if self.args.no_build and self.args.jobs > 1:
            for step in steps:
                self.prepare(step)
        for step in steps:
            if unmet := self.prepare(step):
                print(f"{time.strftime('%T')} blocked {step.name}: needs {unmet}", flush=True)
                self.counts["blocked"] += 1
                if unmet.startswith("build ") and not self.args.no_build:
                    record(self.args.results, step.name, Result("FAILED", output_of("tree_commit"), 0), self.declared)
                continue
            alike = all(job.step.load == step.load for job in self.running)
            self.wait(self.parallel_max(step) - 1 if alike else 0)
            if not self.may_start():
                break
            commit = output_of(f"cat $OUT/{step.build}/commit" if step.build else "tree_commit")
            if step.build:
                commit = tested_commit(commit, self.snapshot)
            self.running.append(Job(step, commit, step.isolated and self.can_isolate))
        self.wait(0)
        counts = [f"{self.counts[kind]} {kind}" for kind in ("passed", "failed", "blocked", "stopped")]
        print(*counts, f"{len(steps) - self.counts.total()} not started", sep=", ")
        return 130 if self.interrupted else int(self.counts.total() > self.counts["passed"])

    def parallel_max(self, step: Step) -> int:
        jobs: int = self.args.jobs
        if step.load == Load.ALONE or (step.isolated and not self.can_isolate):
            return 1
        return min(jobs, len(os.sched_getaffinity(0))) if step.load == Load.ONE_CORE else jobs

    def prepare(self, step: Step) -> str | None:
        """Meets the step's prerequisites while the run may go on, and returns the first that failed."""
        for need in (*([f"build {step.build}"] if step.build else []), *step.needs):
            if need not in self.met:
                self.wait(0)
                if not self.may_start():
                    return None
                job = Job(Step(f"need-{need.replace(' ', '-')}", PREREQUISITE_MINUTES, f"need_{need}"))
                while job.process.poll() is None and not self.interrupted:
                    time.sleep(POLL_SECONDS)
                job.process.send_signal(signal.SIGINT)
                result = job.finish(self.interrupted)
                if self.interrupted:
                    return None
                self.met[need] = result is not None and result.passed
            if not self.met[need]:
                return need
        return None

    def wait(self, running_max: int) -> None:
        """Collects jobs until at most so many run. After an interrupt, it stops them all."""
        while len(self.running) > running_max:
            time.sleep(POLL_SECONDS)
            for job in [job for job in self.running if job.process.poll() is not None]:
                # A shutdown signals every process at once, so a failure at this moment says nothing.
                self.collect(job, self.interrupted and job.process.returncode != 0)
            if self.interrupted:
                for job in self.running:
                    job.process.send_signal(signal.SIGINT)
                for job in list(self.running):
                    self.collect(job, interrupted=True)

    def collect(self, job: Job, interrupted: bool) -> None:
        self.running.remove(job)
        result = job.finish(interrupted)
        self.counts["stopped" if not result else "passed" if result.passed else "failed"] += 1
        if result:
            if not job.step.build:
                result = result._replace(commit=output_of(f"tree_commit {job.commit}"))
            record(self.args.results, job.step.name, result, self.declared)


def status(steps: list[Step], results: dict[str, Result]) -> int:
    never = [step.name for step in steps if step.name not in results]
    if never:
        print(textwrap.fill(f"never run: {' '.join(never)}", 120, subsequent_indent="    ", break_on_hyphens=False))
    passed: Counter[str] = Counter()
    for step in steps:
        if (result := results.get(step.name)) and result.passed:
            passed[result.commit] += 1
        elif result:
            print(f"{result.outcome} {step.name} at {result.commit} ({age(result.commit)})")
    for commit, count in passed.items():
        print(f"{count} passed at {commit} ({age(commit)})")
    print(f"{passed.total()} passed, {len(steps) - passed.total() - len(never)} failed, {len(never)} never run")
    return int(passed.total() < len(steps))


def outdated(steps: list[Step], results: dict[str, Result], args: argparse.Namespace, snapshot: str) -> list[Step]:
    """The steps that were named, or have not passed on the clean commit that this run would test."""
    commits = {
        build: output_of(f"cat $BUILDS/{build}/commit 2>/dev/null" if build and args.no_build else "tree_commit")
        for build in {step.build for step in steps}
    }
    commits = {build: tested_commit(commit, snapshot) for build, commit in commits.items()}
    clean = {name: it.commit for name, it in results.items() if it.passed and not it.commit.endswith(DIRTY)}
    return [step for step in steps if step.name in args.names or clean.get(step.name) != commits[step.build]]


def parse_arguments(steps: list[Step]) -> argparse.Namespace:
    parts = dict.fromkeys(part for step in steps for part in step.parts)
    parser = argparse.ArgumentParser(".ci/full", None, __doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("names", nargs="*", metavar="NAME", help=f"a step, or one of the parts: {' '.join(parts)}")
    add("--jobs", type=int, default=1, metavar="N", help="run up to N steps at a time")
    add("--minutes", type=float, default=float("inf"), metavar="N", help="start no step or build after N minutes")
    add("--pending", action="store_true", help="only the steps that have failed or never run")
    add("--no-build", action="store_true", help="reuse the binaries that .ci/run or .ci/full built last")
    add("--results", type=Path, default=Path(".ci/results.tsv"), metavar="FILE", help="default: %(default)s")
    args = parser.parse_intermixed_args()
    args.action = args.names.pop(0) if args.names and args.names[0] in ("status", "list", "prepare") else "run"
    args.names = set(args.names or ["default"])
    if unknown := args.names.difference(parts, (step.name for step in steps)):
        parser.error(f'unknown part or step "{min(unknown)}"; ".ci/full list all" prints them')
    if args.jobs < 1 or not args.minutes > 0:
        parser.error("--jobs and --minutes must be above 0")
    return args


def main(declared: list[Step]) -> int:
    args = parse_arguments(declared)
    results = load(args.results)
    steps = [step for step in declared if args.names & {step.name, *step.parts}]
    if args.pending:
        steps = [step for step in steps if step.name not in results or not results[step.name].passed]
    steps.sort(key=lambda step: (commit_time(results[step.name].commit) if step.name in results else -1, step.load))
    if args.action in ("status", "list"):
        # These only print, and end quietly when `head` closes the pipe.
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    if args.action == "status":
        return status(steps, results)
    if args.action == "list":
        for step in steps:
            print(f"{step.name:42} {step.parts[0]:10} {step.load.name.lower():9}", *results.get(step.name, "-"))
        return 0
    OUT.mkdir(parents=True, exist_ok=True)
    args.results.parent.mkdir(parents=True, exist_ok=True)
    with (OUT / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise SystemExit(".ci/full is already running in this work tree; wait for it or interrupt it") from None
        os.environ["NO_BUILD"] = "1" if args.no_build else ""
        snapshot = take_snapshot()
        runner = Runner(args, {step.name for step in declared}, snapshot)
        if args.action == "prepare":
            return int(any([runner.prepare(step) for step in steps]) or not runner.may_start())
        due = outdated(steps, results, args, snapshot)
        print(f"process {os.getpid()}: {len(due)} steps to run, {len(steps) - len(due)} have passed on this commit")
        return runner.run(due)
