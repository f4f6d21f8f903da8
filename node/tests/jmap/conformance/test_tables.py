"""The tables of docs/reference/rfc-jmap name the tests of their rows."""

import re
from pathlib import Path

JMAP = Path(__file__).resolve().parents[1]
TABLES = JMAP.parents[2] / "docs/reference/rfc-jmap"
ROW = re.compile(r"\d+\t[\d.]+\t[^\t]+\t(?:done|(?:partial|no|never returned): [^\t]+)\t(\w+)")


def test_each_conformance_row_names_a_test():
    tests = {name for path in JMAP.rglob("test_*.py") for name in re.findall(r"(?m)^def test_(\w+)", path.read_text())}
    rows = [(path.name, row) for path in TABLES.glob("*.tsv") for row in path.read_text().splitlines()[1:]]
    bad = [f"{name}: {row}" for name, row in rows if not (match := ROW.fullmatch(row)) or match[1] not in tests]
    assert rows, f"no tables in {TABLES}"
    assert not bad, "\n".join(["these rows are malformed or name no test:", *bad])
