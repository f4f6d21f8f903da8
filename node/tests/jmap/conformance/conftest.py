"""One node serves all modules of this folder. With `--param front=yes`, clients connect to a front-only node."""

import functools

import pytest
from harness.jmapclient import Server
from harness.parameters import Parameters
from harness.site import running_site

PARAMS = Parameters(front=False)


@pytest.fixture(scope="package")
def shared_server():
    with running_site(nodes=1, users=1, via_front=PARAMS.front) as site:
        server = Server(site)
        if PARAMS.front:
            site.make_store_only()
            server.admin = functools.partial(server.admin, node=site.count)
        yield server


@pytest.fixture
def server(shared_server):
    with shared_server.connections:
        yield shared_server
