"""JMAP on one node: runs the tests in jmap_cases/. `--only` takes the name of a module, or part of a test's."""

import ast
import functools
import importlib
import re
from pathlib import Path

from jmapclient import CASES, Server
from testsite import FrontSite, Run

HERE = Path(__file__).resolve().parent
TABLES = HERE.parents[2] / "docs/reference/rfc-jmap"
ROW = re.compile(r"\d+\t[\d.]+\t[^\t]+\t(?:done|(?:partial|no|never returned): [^\t]+)\t(\w+)")


def tests_in(path):
    """The functions of a file that have `@case`, or that its `main` refers to."""
    functions = {it.name: it for it in ast.parse(path.read_bytes()).body if isinstance(it, ast.FunctionDef)}
    if "main" in functions:
        return functions.keys() & {it.id for it in ast.walk(functions["main"]) if isinstance(it, ast.Name)}
    return {name for name, it in functions.items() if "case" in map(ast.unparse, it.decorator_list)}


def each_conformance_row_names_a_test():
    tests = set().union(*map(tests_in, [*HERE.glob("jmap_*.py"), *HERE.glob("jmap_cases/*.py")]))
    rows = [(path.name, row) for path in TABLES.glob("*.tsv") for row in path.read_text().splitlines()[1:]]
    bad = [f"{name}: {row}" for name, row in rows if not (match := ROW.fullmatch(row)) or match[1] not in tests]
    assert rows, f"no tables in {TABLES}"
    assert not bad, "\n".join(["these rows are malformed or name no test:", *bad])


def main():
    run = Run(__doc__)
    run.parser.add_argument("--front", action="store_true", help="connect to a front-only node")
    only = run.parse().only
    areas = sorted(path.stem for path in HERE.glob("jmap_cases/[a-z]*.py"))
    if only in areas:
        areas = [only]
    for area in areas:
        importlib.import_module(f"jmap_cases.{area}")
    run.case("each_conformance_row_names_a_test", each_conformance_row_names_a_test)
    with run.site(FrontSite if run.args.front else None, nodes=1, users=1) as site:
        if site:
            server = Server(site)
            if run.args.front:
                site.make_store_only()
                server.admin = functools.partial(server.admin, node=site.count)
            for test in CASES:
                area = test.__module__.removeprefix("jmap_cases.")
                if area in areas:
                    with server.connections:
                        run.case(f"{area}.{test.__name__}", test, server)
    run.finish()


if __name__ == "__main__":
    main()
