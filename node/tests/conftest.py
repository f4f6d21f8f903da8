"""The options and fixtures of every pytest folder. docs/development/end-to-end-tests.md explains how to run them."""

import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

# Failed assertions show their values in the support modules too.
pytest.register_assert_rewrite("testsite", *(it.parent.name for it in Path(__file__).parent.glob("*/__init__.py")))

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "bench"))

import figures  # noqa: E402
from harness.internet import Internet  # noqa: E402

pytest_plugins = ["harness.plugin"]
# These import client libraries that .ci/steps.py provides. Without them, a module is only collected if it is named.
LIBRARIES = {
    "files/test_libreoffice.py": "uno",
    "jmap/test_jmap_libraries.py": "jmapc",
    "logins/test_applications.py": "authlib",
    "logins/test_saml_login.py": "saml2",
}
collect_ignore = [module for module, library in LIBRARIES.items() if not find_spec(library)]


def pytest_addoption(parser):
    default = ROOT / "target/gate/everpost"
    parser.addoption("--binary", type=Path, default=default, help="the everpost binary to test")


@pytest.fixture
def internet(request, tmp_path):
    """A private Internet with its public servers. The hosts' logs and data stay in `tmp_path` after a failure."""
    with Internet(tmp_path, request.config.getoption("--binary")) as internet:
        yield internet


def pytest_terminal_summary(terminalreporter, config):
    """Prints the figures that the tests gave to `record_property`, and records those of the manual."""
    reports = terminalreporter.getreports("passed") + terminalreporter.getreports("failed")
    for report in sorted(reports, key=lambda report: report.nodeid):
        if report.user_properties:
            terminalreporter.section(report.head_line, "-")
        for name, value in report.user_properties:
            shown = round(value, 2) if isinstance(value, float) else value
            terminalreporter.line(f"{name:60} {shown}")

    # The manual's figures are for the default sizes and engine.
    if not config.getoption("--param") and config.getoption("--engine") == "redb":
        for report in terminalreporter.getreports("passed"):
            _record_figures(report, config.getoption("--binary"))


def _record_figures(report, binary):
    """A property named `TOPIC/ROW` is a figure of bench/measured. Of several numbers, a case records the largest."""
    rows = {}
    for name, value in report.user_properties:
        topic, _, row = name.partition("/")
        if topic not in figures.topics():
            continue
        columns = rows.setdefault((topic, row), {})
        if isinstance(value, dict):
            columns.update(value)
        else:
            columns[report.head_line] = max(value, columns.get(report.head_line, value))

    for (topic, row), columns in rows.items():
        figures.record(topic, row, columns, binary)
