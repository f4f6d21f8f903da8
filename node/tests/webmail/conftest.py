"""A browser in which a new user is logged in to the webmail. A module names its `Page` in `PAGE_CLASS`."""

from pathlib import Path

import pytest
from harness.jmapclient import equal
from harness.parameters import Parameters

PARAMS = Parameters(browser="chromium", screenshots=Path)


@pytest.fixture(scope="module")
def webmail(request, server):
    kind = request.module.PAGE_CLASS
    assert PARAMS.browser in ("chromium", "firefox")
    kind.name = PARAMS.browser
    if PARAMS.screenshots:
        PARAMS.screenshots.mkdir(parents=True, exist_ok=True)
    with kind(server, PARAMS.screenshots) as page:
        yield page


@pytest.fixture
def page(webmail):
    for download in webmail.downloads.iterdir():
        # The browser renames a file when its download ends.
        download.unlink(missing_ok=True)
    webmail.leave_frame()
    webmail.resize(1280)
    webmail.log_in(webmail.server.user())
    webmail.prepare()
    return webmail


@pytest.fixture
def user(page):
    return page.user


@pytest.fixture
def ann(user):
    return user


@pytest.fixture
def bob(page):
    return page.server.user()


@pytest.fixture
def dav(page):
    return page.dav


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """A script error or a policy violation fails the test."""
    page = item.funcargs.get("webmail")
    try:
        yield
    except Exception:
        if page:
            page.capture(f"failed-{item.name}")
            print(*page.errors(), sep="\n")
        raise
    if page:
        equal(page.errors(), [])
