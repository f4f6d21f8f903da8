"""The pytest options, markers and fixtures of the end-to-end tests. pytest.ini describes the markers."""

import contextlib
import io
import os
import signal
from unittest import mock

import pytest
from outside import NameServer
from testsite import Skipped

from . import namespaces
from .jmapclient import Server
from .parameters import declared, given, options
from .site import log_printers, running_site

ENGINE = "EVERPOST_INDEX_ENGINE"
FAILED_STEPS = pytest.StashKey[dict]()


def pytest_addoption(parser):
    parser.addoption("--engine", choices=("redb", "sled"), default="redb", help="the index engine of the nodes")
    parser.addoption("--keep", action="store_true", help="keep the directories of the sites")
    parser.addoption("--param", action="append", default=[], metavar="NAME=VALUE", help="see a module's PARAMS")


def pytest_configure(config):
    options.binary = config.getoption("--binary").resolve()
    options.engine, options.keep = config.getoption("--engine"), config.getoption("--keep")
    given.update(pair.partition("=")[::2] for pair in config.getoption("--param"))
    config.stash[FAILED_STEPS] = {}
    # No test uses the machine's S3 credentials.
    for name in [name for name in os.environ if name.startswith("AWS_") or name == ENGINE]:
        del os.environ[name]
    # sled is the built-in default.
    if options.engine == "redb":
        os.environ[ENGINE] = "redb"
    os.umask(0o022)


def pytest_generate_tests(metafunc):
    """Passes the closest site marker to the fixture `site`. pytest replaces the site when this parameter changes."""
    marker = next((it for it in metafunc.definition.iter_markers() if it.name in ("site", "own_site")), None)
    if marker and "site" in metafunc.fixturenames:
        owner = metafunc.definition.name if marker.name == "own_site" else marker.args
        metafunc.parametrize("site", [(owner, marker.kwargs)], indirect=True, ids=[pytest.HIDDEN_PARAM])


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items):
    # `-k STEP` also selects the steps of the story that lead to it.
    later = {}
    for item in reversed(items):
        if story := _story(item):
            item.extra_keyword_matches.update(later.setdefault(story, set()))
            later[story].add(item.name)
    # pytest would group the tests by their parameters, but they rely on the order of the file.
    order = {item: index for index, item in enumerate(items)}
    yield
    items.sort(key=order.get)
    if order and (unknown := given.keys() - declared):
        raise pytest.UsageError(f"--param {min(unknown)}: none of these modules has such a parameter")


def pytest_runtest_setup(item):
    if failed := item.config.stash[FAILED_STEPS].get(_story(item)):
        pytest.skip(f"it needs {failed}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    # In CI, a missing program is a failure.
    cannot_run = call.excinfo and call.excinfo.errisinstance(Skipped)
    if cannot_run and not os.environ.get("CI"):
        reason = str(call.excinfo.value)
        with pytest.raises(pytest.skip.Exception) as call.excinfo:
            pytest.skip(reason)
    report = yield
    # A step that a marker skips does not end its story.
    if (report.failed or cannot_run) and (story := _story(item)):
        item.config.stash[FAILED_STEPS].setdefault(story, item.name)
    if report.failed and log_printers:
        with contextlib.redirect_stdout(io.StringIO()) as logs:
            for print_logs in log_printers:
                with contextlib.suppress(Exception):
                    print_logs()
        report.sections.append(("Logs", logs.getvalue()))
    return report


def _story(item):
    """The steps of a story are in one module and use one site."""
    if item.get_closest_marker("story"):
        return item.path, repr(item.callspec.params.get("site")) if hasattr(item, "callspec") else "None"
    return None


@pytest.fixture(scope="module", autouse=True)
def surroundings(request):
    """Applies the module's markers for namespaces and environment variables. No change outlasts the module."""
    with mock.patch.dict(os.environ), contextlib.chdir("."), contextlib.ExitStack() as stack:
        for marker in request.node.iter_markers():
            if marker.name in ("own_network", "own_mounts", "own_system"):
                stack.enter_context(getattr(namespaces, marker.name)(*marker.args))
            elif marker.name == "environment":
                os.environ.update(marker.kwargs)
            elif marker.name == "configured_engine":
                os.environ.pop(ENGINE, None)
        yield


@pytest.fixture(scope="module")
def site(request, surroundings):
    """The site that the test's marker describes. Without a marker, it has three nodes."""
    _, layout = getattr(request, "param", (None, {}))
    with running_site(**layout) as site:
        yield site


@pytest.fixture(scope="module")
def cluster(site):
    return site


@pytest.fixture(scope="module")
def stack(site):
    """An `ExitStack` for the programs around a site. It closes before the site stops."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture(scope="module")
def server(site):
    return Server(site)


@pytest.fixture
def closed_connections(server):
    """Closes the connections that the test's users opened."""
    with server.connections:
        yield


@pytest.fixture(scope="module")
def orderly_stop(site):
    """libfaketime leaves files in /dev/shm when its process is killed."""
    yield
    for number in site.children:
        site.end(number, signal.SIGTERM)


@pytest.fixture(scope="module")
def empty_dns(site):
    """A DNS server without records, so that no mail leaves the machine."""
    with NameServer(site, []):
        yield
