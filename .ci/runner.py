"""Runs steps of .ci/full as processes, and records each result as soon as it is known."""

import os
import random
import shutil
import signal
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from results import DIRTY, Result, git, record
from schedule import Load, Machine, Step

OUT = Path("target/ci/full")
# A copy of the work tree from the start of the run, so that later edits do not reach the steps.
SNAPSHOT = OUT / "tree"
# The seed of each step that has not passed with it on a clean commit.
SEEDS = OUT / "seeds"
# The end of a PID namespace also ends the detached nodes that a step leaves behind.
UNSHARE = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
# libfaketime names its shared memory by process ids, which repeat in each namespace.
ISOLATION = "ip link set lo up && mount -t tmpfs tmpfs /dev/shm"
PREREQUISITE_MINUTES = 90
# A step's timeout is for a quiet machine. A step in the background may get no CPU time for most of a run.
SHARED_TIMEOUT_FACTOR = 2
BACKGROUND_EXTRA_MINUTES = 180
POLL_SECONDS = 0.05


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


def can_isolate() -> bool:
    return subprocess.run([*UNSHARE, "true"], stderr=subprocess.DEVNULL).returncode == 0


def seed_of(step: Step) -> str:
    """A new seed, unless the last one is still to be passed."""
    path = SEEDS / step.name
    if not path.exists():
        SEEDS.mkdir(exist_ok=True)
        path.write_text(str(random.randrange(1, 2**31)))
    return path.read_text()


def runnable_threads() -> int:
    """Without the thread that asks."""
    running, _ = Path("/proc/loadavg").read_text().split()[3].split("/")
    return int(running) - 1


def report(word: str, text: str) -> None:
    print(f"{time.strftime('%T')} {word:7} {text}", flush=True)


def timeout_seconds(step: Step) -> float:
    minutes = {
        Load.QUIET: step.minutes,
        Load.SHARED: step.minutes * SHARED_TIMEOUT_FACTOR,
        Load.BACKGROUND: step.minutes + BACKGROUND_EXTRA_MINUTES,
    }
    return minutes[step.load] * 60 * float(os.environ.get("TIMEOUT_FACTOR", 1))


class Job:
    """A running step or prerequisite."""

    def __init__(self, step: Step, commit: str = "", isolate: bool = False) -> None:
        self.step = step
        self.commit = commit
        self.log = OUT / f"{step.name}.log"
        self.limit = timeout_seconds(step)
        self.start = time.monotonic()
        self.cpu_seconds = 0.0
        self.temporary = tempfile.mkdtemp(prefix="ci")
        os.chmod(self.temporary, 0o1777)  # Postfix and Dovecot drop their privileges

        command = UNSHARE + bash(f"{ISOLATION} || exit\n{step.command}") if isolate else bash(step.command)
        if step.load == Load.BACKGROUND:
            command = ["chrt", "--idle", "0", *command]
        # SIGINT first, also if the runner is killed: an end-to-end program then stops its nodes.
        guard = ["setpriv", "--pdeathsig", "INT", "timeout", "--signal=INT", "--kill-after=60", str(self.limit)]
        variables = {
            "COMMIT": commit.removesuffix(DIRTY),
            "SEED": seed_of(step) if "$SEED" in step.command else "",
            "TMPDIR": self.temporary,
            "E2E_QUIET": "1" if step.load == Load.QUIET else "",
        }

        report("started", step.name)
        with self.log.open("w") as log:
            shown = step.command.replace("$SEED", variables["SEED"])
            print(f"=== {step.name} {commit}: {shown}", file=log, flush=True)
            self.process = subprocess.Popen(
                guard + command,
                cwd=SNAPSHOT if step.build else None,
                env=os.environ | variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,
            )

    def has_ended(self) -> bool:
        """Reaps the process, to learn the CPU time of all its descendants."""
        if self.process.returncode is None:
            pid, status, usage = os.wait4(self.process.pid, os.WNOHANG)
            if pid:
                self.process.returncode = os.waitstatus_to_exitcode(status)
                self.cpu_seconds = usage.ru_utime + usage.ru_stime
        return self.process.returncode is not None

    def interrupt(self) -> None:
        if not self.has_ended():
            os.kill(self.process.pid, signal.SIGINT)

    def finish(self, interrupted: bool) -> Result | None:
        """Waits for the process. A job that was ended from outside has no result, whatever its exit status."""
        while not self.has_ended():
            time.sleep(POLL_SECONDS)
        status = self.process.returncode
        took = time.monotonic() - self.start
        shutil.rmtree(self.temporary, ignore_errors=True)

        if interrupted or (status < 0 and took < self.limit):
            report("stopped", self.step.name)
            return None

        outcome = "ok" if status == 0 else "TIMEOUT" if took >= self.limit else "FAILED"
        report(outcome, f"{self.step.name} ({took:.0f} s, {self.cpu_seconds:.0f} CPU s)")
        if status != 0:
            shutil.copy(self.log, self.log.with_suffix(".failed"))
        if status != 0 or self.step.show_log:
            for line in [*self.log.read_text(errors="replace").splitlines()[1:][-12:], f"log: {self.log}"]:
                print(f"    {line[:200]}", flush=True)
        return Result(self.step.name, outcome, self.commit, round(took), round(self.cpu_seconds), int(time.time()))


class Runner:
    """Meets the prerequisites of all steps, and then runs the steps as the machine has room for them."""

    def __init__(self, machine: Machine, results: Path, snapshot: str, minutes: float, may_build: bool) -> None:
        self.machine = machine
        self.results = results
        self.snapshot = snapshot
        self.may_build = may_build
        self.deadline = time.monotonic() + minutes * 60
        self.running: list[Job] = []
        self.met: dict[str, bool] = {}
        self.counts: Counter[str] = Counter()
        self.interrupted = False

        signal.signal(signal.SIGINT, self.interrupt)
        signal.signal(signal.SIGTERM, self.interrupt)
        if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # nohup
            signal.signal(signal.SIGHUP, self.interrupt)

    def interrupt(self, *_: object) -> None:
        self.interrupted = True

    def may_start(self) -> bool:
        return not self.interrupted and time.monotonic() < self.deadline

    def run(self, steps: Sequence[Step]) -> int:
        pending = self.prepare(steps)
        start = time.monotonic()
        while self.running or (pending and self.may_start()):
            now = time.monotonic()
            is_gap_over = all(now - job.start >= self.machine.start_gap(job.step) for job in self.running)
            step = self.machine.next_step(pending, [job.step for job in self.running])
            if step and is_gap_over and self.may_start():
                pending.remove(step)
                self.start(step)

            time.sleep(POLL_SECONDS)
            self.machine.observe(runnable_threads(), POLL_SECONDS)
            self.collect()

        counts = [f"{self.counts[kind]} {kind}" for kind in ("passed", "failed", "blocked", "stopped")]
        minutes = (time.monotonic() - start) / 60
        print(*counts, f"{len(steps) - self.counts.total()} not started, in {minutes:.0f} minutes", sep=", ")
        return 130 if self.interrupted else int(self.counts.total() > self.counts["passed"])

    def prepare(self, steps: Sequence[Step]) -> list[Step]:
        """Builds and installs what the steps need. Returns those that are not blocked."""
        ready = []
        for step in steps:
            unmet = self.first_unmet_need(step)
            if not unmet:
                ready.append(step)
                continue

            report("blocked", f"{step.name}: needs {unmet}")
            self.counts["blocked"] += 1
            if unmet.startswith("build ") and self.may_build:
                record(self.results, Result(step.name, "FAILED", output_of("tree_commit"), 0, 0, int(time.time())))
        return ready

    def first_unmet_need(self, step: Step) -> str | None:
        """Meets the step's prerequisites while the run may go on, and returns the first that failed."""
        for need in (*([f"build {step.build}"] if step.build else []), *step.needs):
            if need not in self.met and self.may_start():
                self.meet(need)
            if self.met.get(need) is False:
                return need
        return None

    def meet(self, need: str) -> None:
        job = Job(Step(f"need-{need.replace(' ', '-')}", PREREQUISITE_MINUTES, f"need_{need}", load=Load.QUIET))
        while not job.has_ended() and not self.interrupted:
            time.sleep(POLL_SECONDS)
        job.interrupt()

        result = job.finish(self.interrupted)
        if not self.interrupted:
            self.met[need] = result is not None and result.passed

    def start(self, step: Step) -> None:
        if step.build:
            commit = tested_commit((OUT / step.build / "commit").read_text().strip(), self.snapshot)
        else:
            commit = output_of("tree_commit")
        self.running.append(Job(step, commit, step.isolated and self.machine.can_isolate))

    def collect(self) -> None:
        """Records the jobs that have ended. After an interrupt, it stops all others."""
        for job in [job for job in self.running if job.has_ended()]:
            # A shutdown signals every process at once, so a failure at this moment says nothing.
            self.finish(job, self.interrupted and job.process.returncode != 0)

        if self.interrupted:
            for job in self.running:
                job.interrupt()
            for job in list(self.running):
                self.finish(job, interrupted=True)

    def finish(self, job: Job, interrupted: bool) -> None:
        self.running.remove(job)
        result = job.finish(interrupted)
        self.counts["stopped" if not result else "passed" if result.passed else "failed"] += 1
        if not result:
            return

        if not job.step.build:
            result = result._replace(commit=output_of(f"tree_commit {job.commit}"))
        record(self.results, result)
        if result.is_clean_pass:
            (SEEDS / job.step.name).unlink(missing_ok=True)
