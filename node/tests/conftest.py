"""The options and fixtures of every pytest folder. docs/development/end-to-end-tests.md explains how to run them."""

from importlib.util import find_spec
from pathlib import Path

import pytest

# Failed assertions show their values in the support modules too.
pytest.register_assert_rewrite("testsite", *(it.parent.name for it in Path(__file__).parent.glob("*/__init__.py")))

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
    default = Path(__file__).resolve().parents[2] / "target/gate/everpost"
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
