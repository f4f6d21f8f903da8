"""JMAP on one node: runs the tests in jmap_cases/. `--only` takes the name of a module, or part of a test's."""

import importlib
from pathlib import Path

from jmapclient import CASES, Server
from testsite import Run


def main():
    run = Run(__doc__)
    only = run.parse().only
    areas = sorted(path.stem for path in Path(__file__).with_name("jmap_cases").glob("[a-z]*.py"))
    if only in areas:
        areas = [only]
    for area in areas:
        importlib.import_module(f"jmap_cases.{area}")
    with run.site(nodes=1, users=1) as site:
        if site:
            server = Server(site)
            for test in CASES:
                area = test.__module__.removeprefix("jmap_cases.")
                if area in areas:
                    with server.connections:
                        run.case(f"{area}.{test.__name__}", test, server)
    run.finish()


if __name__ == "__main__":
    main()
