"""The options and fixtures of every pytest folder. docs/development/network-tests.md explains how to run them."""

from pathlib import Path

import pytest
from harness.internet import Internet


def pytest_addoption(parser):
    default = Path(__file__).resolve().parents[2] / "target/debug/everpost"
    parser.addoption("--binary", type=Path, default=default, help="the everpost binary to test")


@pytest.fixture
def internet(request, tmp_path):
    """A private Internet with its public servers. The hosts' logs and data stay in `tmp_path` after a failure."""
    with Internet(tmp_path, request.config.getoption("--binary")) as internet:
        yield internet


def pytest_terminal_summary(terminalreporter):
    """Prints the figures that the tests gave to `record_property`."""
    reports = terminalreporter.getreports("passed") + terminalreporter.getreports("failed")
    for report in sorted(reports, key=lambda report: report.nodeid):
        if report.user_properties:
            terminalreporter.section(report.head_line, "-")
        for name, value in report.user_properties:
            terminalreporter.line(f"{name:60} {value}")
