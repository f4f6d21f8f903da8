"""Tests of .ci/full: its table of steps, and its runner on fake steps in a temporary repository."""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

CI = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(CI))

from results import Result, latest, load  # noqa: E402
from rows import LONG_HUNTS, MUTANTS, ROOT, SCENARIOS  # noqa: E402
from runner import UNSHARE  # noqa: E402
from schedule import Cost, Load, Machine, Step, load_costs, measured_costs, order  # noqa: E402
from steps import RELEASES, STEPS  # noqa: E402

TESTS = ROOT / "node/tests"
# By the name under which they are imported.
SOURCES = {
    ".".join(path.relative_to(TESTS).with_suffix("").parts).removeprefix("e2e."): path.read_text()
    for path in TESTS.rglob("*.py")
    if path.parent.name != "uplinks"
}
FOLDERS = {"jmap": "jmap.conformance.test_", "dav": "groupware.dav.test_"}
FAKE_FUNCTIONS = """
note() { echo "$1" >>target/notes; }
await() { until [ -e "target/$1" ]; do sleep 0.02; done; }
compile_fake() { note build; cp source "$1/binary"; }
need_tool() { note tool; }
need_missing() { false; }
"""


def modules_in(text):
    """The programs and pytest modules that the calls of `end_to_end` and `e2e` run."""
    modules = set()
    for name in re.findall(r"\b(?:end_to_end \S+|e2e \S+ \d+) (\w+)", text):
        pattern = rf"{FOLDERS[name]}\w+" if name in FOLDERS else rf"(\w+\.test_)?{name}"
        found = {it for it in SOURCES if re.fullmatch(pattern, it)}
        assert len(found) == 1 or name in FOLDERS, f"{name} names {found or 'nothing'}"
        modules |= found
    return modules


def imports_of(module):
    found = set()
    for source, names in re.findall(r"(?m)^(?:from|import) ([\w.]+)(?: import (.*))?", SOURCES[module]):
        source = ("harness" + source).rstrip(".") if source.startswith(".") else source
        found |= {source, *(f"{source}.{name}" for name in re.findall(r"\w+", names))}
    return found & SOURCES.keys()


def with_imports(modules):
    more = {name for it in modules for name in imports_of(it)} - modules
    return with_imports(modules | more) if more else modules


class Table(unittest.TestCase):
    def test_every_end_to_end_module_is_in_the_gate_or_a_step(self):
        gate = re.sub(r"(?m)^ *#.*", "", (CI / "run").read_text())
        modules = {it for it, text in SOURCES.items() if ".test_" in it or ("." not in it and "__main__" in text)}
        self.assertEqual(modules, modules_in(" ".join([gate, *(step.command for step in STEPS)])))

    def test_a_name_selects_one_module(self):
        names = [path.name for path in TESTS.glob("*/test_*.py")]
        self.assertCountEqual(names, set(names))

    def test_no_module_imports_a_test_module(self):
        self.assertEqual({(it, name) for it in SOURCES for name in imports_of(it) if ".test_" in name}, set())

    def test_names_are_unique_and_prerequisites_exist(self):
        names = [step.name for step in STEPS] + list({part for step in STEPS for part in step.parts})
        self.assertCountEqual(names, set(names))
        functions = re.findall(r"(?m)^(\w+)\(\)", (CI / "lib.sh").read_text() + (CI / "steps.sh").read_text())
        used = {f"need_{need.split()[0]}" for step in STEPS for need in step.needs}
        used |= {f"compile_{step.build}" for step in STEPS if step.build}
        self.assertEqual(used - set(functions), set())

    def test_modules_that_need_a_namespace_declare_it(self):
        for step in STEPS:
            modules = with_imports(modules_in(step.command))
            # Without a namespace, a program that uses `machines` skips every case and exits with 0.
            needs = {"browser"} if "harness.webdriver" in modules else set()
            uses = r"mark\.own_(network|mounts|system)|site import .*\bMachines\b|(?m:^(from|import) machines\b)"
            # These two only define `Machines`, and every module imports them.
            if any(re.search(uses, SOURCES[it]) for it in modules - {"machines", "harness.site"}):
                needs.add("namespace")
            for need in needs:
                self.assertTrue(step.isolated and need in step.needs, f"{step.name} needs {need}")

    def test_every_network_test_has_a_step(self):
        commands = " ".join(step.command for step in STEPS if "default" in step.parts)
        for path in TESTS.glob("uplinks/test_*.py"):
            self.assertIn(f"uplinks/{path.name}", commands)

    def test_the_suite_upgrades_from_each_release_and_tries_sled_and_firefox(self):
        commands = [step.command for step in STEPS if "default" in step.parts]
        wanted = [f" upgrade .*everpost-{commit}" for commit in RELEASES]
        for pattern in *wanted, "=sled .* upgrade ", "=sled .* kill_all ", "browser=firefox":
            self.assertTrue(any(re.search(pattern, command) for command in commands), pattern)

    def test_the_quiet_lane_takes_at_most_twenty_minutes(self):
        costs = load_costs(CI / "costs.tsv")
        lane = [step.name for step in STEPS if "default" in step.parts and step.load == Load.QUIET]
        self.assertLessEqual(sum(costs[name].seconds for name in lane), 20 * 60)

    def test_scenarios_and_mutants_are_found(self):
        self.assertIn("paused_leader", SCENARIOS)
        self.assertLessEqual({"ack-before-sync", *LONG_HUNTS}, set(MUTANTS))


def step(name, load=Load.SHARED, **fields):
    return Step(name, 1, "true", load=load, **fields)


class Scheduling(unittest.TestCase):
    def started(self, pending, costs, **machine):
        """The steps that start while none ends."""
        machine = Machine(**{"cores": 2, "gigabytes": 99, "jobs": 99, "can_isolate": True, "costs": costs} | machine)
        running = []
        while next_step := machine.next_step([it for it in pending if it not in running], running):
            running.append(next_step)
        return "".join(it.name for it in running)

    def test_a_pass_on_crowded_cores_does_not_make_a_step_seem_light(self):
        def cost(*seconds):
            return measured_costs([Result("a", "ok", "commit", it, 60, 0) for it in seconds])["a"]

        self.assertEqual(cost(100, 900), Cost(100, 60))
        self.assertEqual(cost(100, 900, 800, 850), Cost(800, 60))

    def test_steps_start_until_their_cpu_use_fills_the_cores(self):
        steps = [step(name) for name in "abcdefghijklmn"]
        waiting = {it.name: Cost(100, 20) for it in steps}
        computing = {it.name: Cost(100, 150) for it in steps}
        self.assertEqual(len(self.started(steps, waiting)), 10)
        self.assertEqual(len(self.started(steps, waiting, cores=1)), 5)
        self.assertEqual(self.started(steps, computing), "ab")
        self.assertEqual(self.started(steps, waiting, jobs=3), "abc")
        self.assertEqual(self.started(steps, waiting, gigabytes=4.5), "abcd")
        self.assertEqual(self.started(steps, waiting, runnable=9), "ab")

    def test_the_load_of_a_long_step_can_show_before_the_next_starts(self):
        costs = {"a": Cost(3, 1), "b": Cost(200, 20), "c": Cost(9000, 20)}
        machine = Machine(cores=2, gigabytes=99, jobs=99, can_isolate=True, costs=costs)
        self.assertEqual([machine.start_gap(step(name)) for name in "abc"], [1, 5, 15])
        self.assertEqual(machine.start_gap(step("c", Load.BACKGROUND)), 1)

    def test_background_steps_run_beside_a_full_machine(self):
        steps = [step("a"), step("b"), step("c"), *(step(name, Load.BACKGROUND) for name in "xyz")]
        self.assertEqual(self.started(steps, {it.name: Cost(100, 100) for it in steps}), "abxy")

    def test_a_quiet_step_runs_alone_and_is_not_overtaken(self):
        self.assertEqual(self.started([step("a"), step("q", Load.QUIET), step("b")], {}), "a")
        self.assertEqual(self.started([step("q", Load.QUIET), step("b", Load.BACKGROUND)], {}), "q")

    def test_without_namespaces_only_one_step_has_the_ports(self):
        steps = [step("a", isolated=True), step("b", isolated=True), step("x", Load.BACKGROUND)]
        self.assertEqual(self.started(steps, {}, can_isolate=False), "ax")

    def test_the_longest_step_is_first_and_the_quiet_lane_last(self):
        steps = [step("q", Load.QUIET), step("a"), step("b"), step("c")]
        costs = {"q": Cost(900, 1), "a": Cost(10, 9), "b": Cost(500, 1)}
        self.assertEqual([it.name for it in order(steps, costs, {}, day=0)], ["b", "c", "a", "q"])

    def test_the_soak_rotates_with_and_without_results(self):
        steps = [step(name, parts=("soak",)) for name in "abc"]
        last = latest([Result("a", "ok", "1", 1, 1, ended=20), Result("b", "ok", "1", 1, 1, ended=10)])
        self.assertEqual([it.name for it in order(steps, {}, last, day=0)], ["c", "b", "a"])
        self.assertEqual({order(steps, {}, {}, day)[0].name for day in range(20)}, set("abc"))


class Runs(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.env = {key: value for key, value in os.environ.items() if key in ("PATH", "LD_LIBRARY_PATH")}
        self.time = 1_700_000_000
        shutil.copytree(CI, self.root / ".ci", ignore=shutil.ignore_patterns("costs.tsv", "__pycache__"))
        (self.root / "target").mkdir()
        self.env["TMPDIR"] = str(self.root / "target")
        self.write(".ci/steps.sh", (CI / "steps.sh").read_text() + FAKE_FUNCTIONS)
        self.write(".gitignore", "/target\n")
        self.write("source", "old")
        self.write("target/notes")
        self.git("init", "--quiet")

    def write(self, name, text=""):
        (self.root / name).write_text(text)

    def git(self, *arguments):
        command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.test", *arguments]
        env = self.env | {"GIT_COMMITTER_DATE": f"{self.time} +0000"}
        return subprocess.check_output(command, cwd=self.root, env=env, text=True).strip()

    def commit(self):
        self.time += 60
        self.git("add", ".")
        self.git("commit", "--quiet", "--allow-empty", "--message", "change")
        return self.git("rev-parse", "--short=12", "HEAD")

    def declare(self, *rows):
        rows = [row if "parts=" in row else f"{row}, parts=('default',)" for row in rows]
        steps = ", ".join(f"Step({row})" for row in rows)
        self.write(".ci/steps.py", f"from schedule import Load, Step\nSTEPS = [{steps}]\n")
        return self.commit()

    def start(self, *arguments):
        command = [sys.executable, self.root / ".ci/full", *arguments]
        process = subprocess.Popen(command, env=self.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process

    def full(self, *arguments, status=0):
        process = self.start(*arguments)
        output = process.communicate(timeout=60)[0]
        self.assertEqual(process.returncode, status, output)
        return output

    def notes(self, until=""):
        """Returns and clears the words that the steps noted, once `until` is among them."""
        deadline = time.monotonic() + 30
        while until not in (text := (self.root / "target/notes").read_text()):
            self.assertLess(time.monotonic(), deadline, text)
            time.sleep(0.02)
        self.write("target/notes")
        return " ".join(text.split())

    def results(self):
        last = latest(load(self.root / "target/ci/results.tsv"))
        return {name: (result.outcome, result.commit) for name, result in last.items()}

    def test_the_first_run_in_a_clone_prints_no_error(self):
        self.declare("'a', 1, 'note a'")
        self.assertRegex(self.full(), r"^process \d+: 1 steps to run")

    def test_a_verdict_is_about_one_clean_commit(self):
        first = self.declare("'a', 1, 'note a'", "'b', 1, 'note b'")
        self.full("a")
        self.assertIn("not run: b", self.full("status", status=1))
        second = self.commit()
        self.full("b")
        self.assertIn("not run: a", self.full("status", status=1))

        self.notes()
        self.full()
        self.assertEqual(self.notes(), "a")
        self.assertIn(f"{second}: 2 passed", self.full("status"))
        self.assertEqual(self.git("status", "--porcelain"), "")
        self.full("status", "--commit", first, status=1)

        self.write("source", "edited")
        self.full()
        self.assertIn("has changes", self.full("status", status=1))
        self.full("status", "--commit", "HEAD")

    def test_a_step_that_has_passed_runs_again_only_by_name(self):
        self.declare("'a', 1, 'note a'", "'b', 1, 'note b; test -e target/fixed'")
        self.full("--jobs", "1", status=1)
        self.write("target/fixed")
        self.full()
        self.full("default", "a")
        self.assertEqual(self.notes(), "a b b a")
        self.assertIn("flaky b", self.full("status"))
        self.full("typo", status=2)

    def test_only_a_failure_of_the_soak_holds_up_a_verdict(self):
        self.declare("'a', 1, 'true'", "'s', 1, 'note s; test -e target/fixed', parts=('soak',)")
        self.full()
        self.full("status")
        self.full("soak", status=1)
        self.commit()
        self.full()
        self.assertIn("FAILED s in the soak", self.full("status", status=1))

        self.write("target/fixed")
        self.full("soak")
        self.full("soak")
        self.assertEqual(self.notes(), "s s s")
        self.full("status")

    def test_a_failure_of_the_soak_keeps_its_seed_and_log_until_a_clean_commit_passes(self):
        self.declare("'a', 1, 'true'", "'s', 1, 'note $SEED; echo why; test -e target/fixed', parts=('soak',)")
        self.full()
        self.full("soak", status=1)
        seed = self.notes()

        self.write("target/fixed")
        self.write("source", "edited")
        self.full("soak")
        self.assertIn("FAILED s in the soak", self.full("status", "--commit", "HEAD", status=1))
        self.assertRegex((self.root / "target/ci/full/s.failed").read_text(), f"note {seed}(.|\n)*why")

        self.commit()
        self.full("soak")
        self.assertEqual(self.notes(), f"{seed} {seed}")
        self.full("soak")
        self.assertNotEqual(self.notes(), seed)

    def test_a_run_on_the_debug_binary_is_no_verdict(self):
        commit = self.declare("'a', 1, 'true', 'fake'")
        self.env["E2E_BUILD"] = "debug"
        self.full()
        self.assertEqual(self.results(), {"a": ("ok", f"{commit}-dirty")})

    def test_an_edit_that_is_undone_during_a_build_marks_the_commit(self):
        edits = 'compile_edited() { sleep 0.1; echo new >source; cp source "$1/binary"; git checkout -q source; }'
        self.write(".ci/steps.sh", (self.root / ".ci/steps.sh").read_text() + edits)
        commit = self.declare("'a', 1, 'true', 'edited'")
        self.full()
        self.assertEqual(self.results(), {"a": ("ok", f"{commit}-dirty")})

    def test_the_cpu_time_of_children_is_measured_and_can_be_kept(self):
        spin = "import time\\nwhile time.process_time() < 1: pass"
        self.declare(f"""'a', 1, 'python3 -c "{spin}" & wait'""", "'b', 1, 'sleep 1'")
        self.full()
        self.full("costs")
        costs = load_costs(self.root / ".ci/costs.tsv")
        self.assertEqual((costs["a"].cpu_seconds, costs["b"].cpu_seconds), (1, 0))

    def test_failures_are_recorded_and_blocked_steps_are_not(self):
        rows = "'a', 1, 'false | cat'", "'b', 0.003, 'sleep 60'", "'c', 1, 'note c', needs=('missing',)"
        commit = self.declare(*rows, "'d', 1, 'true'")
        self.assertIn("1 passed, 2 failed, 1 blocked", self.full(status=1))
        self.assertEqual(self.results(), {"a": ("FAILED", commit), "b": ("TIMEOUT", commit), "d": ("ok", commit)})
        self.assertEqual([row[0] for row in self.full("list", "--pending").splitlines()], ["a", "b", "c"])
        self.assertIn("FAILED a", self.full("status", "a", "d", status=1))

    def test_an_interrupted_step_has_no_result_even_if_it_exits_with_0(self):
        commit = self.declare("'a', 1, 'note a'", """'b', 1, 'trap "note ended; exit 0" INT; note b; await go'""")
        for number, expected in (signal.SIGINT, "a b"), (signal.SIGTERM, "b"), (signal.SIGKILL, "b"):
            process = self.start("--jobs", "1")
            self.assertEqual(self.notes(until="b"), expected)
            process.send_signal(number)
            self.assertNotEqual(process.wait(30), 0)
            self.notes(until="ended")
            self.assertEqual(self.results(), {"a": ("ok", commit)})

    def test_edits_commits_and_builds_do_not_reach_a_run(self):
        commit = self.declare(
            "'a', 1, 'note waits; await go', 'fake'", "'b', 1, 'note $(cat source $OUT/fake/binary)', 'fake'"
        )
        process = self.start("--jobs", "1")
        self.notes(until="waits")
        self.assertIn("already running", self.full(status=1))
        self.write("source", "new")
        gate = ["bash", "-c", "source .ci/lib.sh; source .ci/steps.sh; build fake", "run"]
        subprocess.run(gate, cwd=self.root, env=self.env, check=True)
        for name in "full", "lib.sh", "steps.sh", "steps.py", "runner.py", "commands.py", "schedule.py":
            self.write(f".ci/{name}", "(")
        self.commit()
        self.write("target/go")
        self.assertEqual(process.wait(30), 0)
        self.assertEqual(self.notes(), "build oldold")
        self.assertEqual(self.results(), {"a": ("ok", commit), "b": ("ok", commit)})

    def test_reused_binaries_keep_their_commit(self):
        commit = self.declare("'a', 1, 'note $(cat $OUT/fake/binary)', 'fake'", "'b', 1, 'true', needs=('tool',)")
        self.assertIn("there is no fake build", self.full("--no-build", "a", status=1))
        self.write("source", "edited")
        self.full("prepare", "a")
        self.write("source", "new")
        self.commit()
        self.full("--no-build", "a")
        self.assertEqual(self.notes(), "build edited")
        self.assertEqual(self.results(), {"a": ("ok", f"{commit}-dirty")})

    def test_edited_programs_run_again_on_reused_binaries_and_mark_the_commit(self):
        commit = self.declare("'a', 1, 'true', 'fake'")
        self.full()
        self.write("source", "edited")
        self.full("--no-build")
        self.assertEqual(self.results(), {"a": ("ok", f"{commit}-dirty")})

    def test_a_failed_build_replaces_an_earlier_pass(self):
        self.declare("'a', 1, 'true', 'fake'")
        self.full()
        (self.root / "source").unlink()
        commit = self.commit()
        self.full(status=1)
        self.assertEqual(self.results(), {"a": ("FAILED", commit)})

    def test_an_edit_during_a_check_of_the_work_tree_marks_the_commit(self):
        commit = self.declare("'a', 1, 'echo new >source'")
        self.full()
        self.assertEqual(self.results(), {"a": ("ok", f"{commit}-dirty")})

    def test_nothing_starts_after_the_budget(self):
        self.declare("'a', 1, 'sleep 1.2'", "'b', 1, 'note b'")
        self.full("--minutes", "0.02", "--jobs", "1")
        self.assertEqual(self.notes(), "")
        self.assertNotIn("b", self.results())

    def test_an_installation_does_not_separate_parallel_steps(self):
        self.declare("'a', 1, 'await b; note a'", "'b', 1, 'note b; touch target/b', needs=('tool',)")
        self.full()
        self.assertEqual(self.notes(), "tool b a")

    def test_shared_steps_overlap_and_only_quiet_ones_get_exact_limits(self):
        self.declare(
            "'c', 1, 'note c$E2E_QUIET; sleep 1.2; note c', load=Load.QUIET",
            "'d', 1, 'note d$E2E_QUIET', load=Load.QUIET",
            "'a', 1, 'await b; sleep 0.2; note a$E2E_QUIET'",
            "'b', 1, 'note b$E2E_QUIET; touch target/b', load=Load.BACKGROUND",
        )
        self.env["E2E_QUIET"] = "1"
        self.full()
        self.assertEqual(self.notes(), "b a c1 c d1")

    def test_an_isolated_step_has_only_loopback_and_leaves_no_process(self):
        if subprocess.run([*UNSHARE, "ip", "link"], capture_output=True).returncode != 0:
            self.skipTest("needs root and iproute2")
        self.declare(
            """'a', 1, 'note "$(ip -brief link show up | cut -c 1-8)"; exec 9>target/lock; flock 9; '"""
            "'setsid -f sleep 60', isolated=True",
            "'b', 1, 'flock --nonblock target/lock true'",
        )
        self.full("--jobs", "1")
        self.assertEqual(self.notes(), "lo")


if __name__ == "__main__":
    unittest.main()
