"""The sizing model, and that the page shows its output: python3 bench/tests/test_sizing.py"""

import json
import sys
import unittest
from pathlib import Path

BENCH = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(BENCH))

from sizing import Assumptions, cost_table, size, size_table  # noqa: E402

COSTS = json.loads((BENCH / "costs.json").read_text())


class Sizing(unittest.TestCase):
    def test_three_nodes_hold_everything_and_more_share_five_copies(self):
        costs = {name: dict.fromkeys(cost, 0) for name, cost in COSTS.items()}
        costs["fetch"]["message_bytes"], costs["delivery"]["disk_bytes"] = 50_000, 150_000
        one_gb_each = Assumptions(stored_messages=10_000, message_kb=100, node_disk_gb=103)
        rows = [size(users, costs, one_gb_each) for users in (100, 102, 1000)]
        self.assertEqual([(row.nodes, row.disk_gb) for row in rows], [(3, 103), (6, 88), (50, 103)])

    def test_the_page_has_the_tables_of_the_stored_costs(self):
        page = (BENCH.parent / "docs/operations/sizing.md").read_text()
        self.assertIn(size_table([50, 500, 5_000, 50_000], COSTS, Assumptions()), page)
        self.assertIn(cost_table(COSTS), page)


if __name__ == "__main__":
    unittest.main()
