"""The sizing model: python3 bench/tests/test_sizing.py"""

import sys
import unittest
from pathlib import Path

BENCH = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(BENCH))

import figures  # noqa: E402
from sizing import Assumptions, size  # noqa: E402

COSTS = figures.load("costs")


class Sizing(unittest.TestCase):
    def test_three_nodes_hold_everything_and_more_share_five_copies(self):
        costs = {name: dict.fromkeys(cost, 0) for name, cost in COSTS.items()}
        costs["fetch"]["message_bytes"], costs["delivery"]["disk_bytes"] = 50_000, 150_000
        one_gb_each = Assumptions(stored_messages=10_000, message_kb=100, node_disk_gb=103)
        rows = [size(users, costs, one_gb_each) for users in (100, 102, 1000)]
        self.assertEqual([(row.nodes, row.disk_gb) for row in rows], [(3, 103), (6, 88), (50, 103)])


if __name__ == "__main__":
    unittest.main()
