"""The table's arithmetic and the clean-up of processes: python3 bench/tests/test_comparison.py"""

import signal
import subprocess
import sys
import unittest
from pathlib import Path

BENCH = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(BENCH))

from comparison.table import Row, as_json, markdown, tables  # noqa: E402


def line(row, labels=("peer", "ours")):
    return markdown([row], list(labels)).splitlines()[2]


class Table(unittest.TestCase):
    def test_a_higher_rate_and_a_shorter_time_are_better(self):
        samples = {"peer": [1000, 2000, 9000], "ours": [500]}
        self.assertEqual(line(Row("k", "T", "/s", 1.0, None, samples)), "| T | /s | 2,000 | 500 | 0.25 | 1.0 | no |")
        self.assertEqual(line(Row("k", "T", "ms", 1.0, None, samples)), "| T | ms | 2,000 | 500 | 4.00 | 1.0 | yes |")

    def test_a_limit_needs_no_peer(self):
        self.assertEqual(line(Row("k", "T", "s", None, 3, {"ours": [2.5]})), "| T | s | | 2.50 | | at most 3 | yes |")
        self.assertFalse(Row("k", "T", "s", None, 3, {"ours": [3.1]}).met("ours", "peer"))

    def test_one_wrong_round_voids_a_fast_figure(self):
        row = Row("k", "T", "/s", 1.0, None, {"peer": [100], "ours": [900]}, {"ours": "wrong answer"})
        self.assertEqual(line(row), "| T | /s | 100 | failed | | 1.0 | no |")

    def test_the_better_of_two_peers_sets_the_mark(self):
        for theirs, met in ((40, "no"), (60, "yes")):
            row = Row("k", "T", "ms", 1.0, None, {"peer": [100], "other": [theirs], "ours": [50]}, rival="other")
            self.assertTrue(line(row, row.samples).endswith(f"| 1.0, also to other | {met} |"))
        self.assertTrue(
            Row("k", "T", "ms", 1.0, None, {"peer": [100], "ours": [50]}, rival="other").met("ours", "peer")
        )

    def test_the_last_server_is_judged(self):
        row = Row("k", "T", "/s", 1.0, None, {"peer": [100], "old": [200], "new": [5]})
        self.assertEqual(line(row, row.samples), "| T | /s | 100 | 200 | 2.00 | 5.00 | 0.050 | 1.0 | no |")

    def test_a_least_figure(self):
        for figure, met in ((0.79, "no"), (0.8, "yes")):
            row = Row("k", "T", "times", samples={"ours": [figure]}, figure_min=0.8)
            self.assertEqual(line(row, ["ours"]), f"| T | times | {figure:.2f} | at least 0.8 | {met} |")

    def test_a_row_with_another_reference_has_its_own_table(self):
        labels = ["peer", "stack", "ours"]
        usual = Row("a", "A", "/s", 2.0, None, {"peer": [100], "ours": [50]})
        other = Row("b", "B", "/s", 2.0, None, {"stack": [10], "ours": [50]}, reference="stack")
        first, second = (text.splitlines() for text in tables([usual, other], labels).split("\n\n"))
        self.assertEqual(first[2:], ["| A | /s | 100 | 50.0 | 0.50 | 2.0 | no |"])
        self.assertEqual(second[2:], ["| B | /s | 10.0 | 50.0 | 5.00 | 2.0 | yes |"])
        self.assertEqual((as_json(other, labels)["ratios"]["ours"], as_json(other, labels)["met"]), (5, True))


class Processes(unittest.TestCase):
    def test_a_signal_stops_a_daemon_that_has_detached(self):
        program = (
            "import signal\nfrom comparison.processes import run, supervised\nwith supervised():\n"
            "    print(run('sh', '-c', 'setsid sleep 60 >/dev/null 2>&1 & echo $!'), flush=True)\n    signal.pause()"
        )
        with subprocess.Popen([sys.executable, "-c", program], cwd=BENCH, stdout=subprocess.PIPE) as benchmark:
            daemon = Path(f"/proc/{int(benchmark.stdout.readline())}")
            was_running = daemon.exists()
            benchmark.terminate()
            self.assertEqual(benchmark.wait(), 128 + signal.SIGTERM)
        self.assertEqual((was_running, daemon.exists()), (True, False))


if __name__ == "__main__":
    unittest.main()
