"""One node serves all modules of this folder. With `--param front=yes`, clients connect to a front-only node."""

import pytest
from harness.parameters import Parameters
from harness.site import Site, running_site
from testsite import FrontSite

PARAMS = Parameters(front=False)


@pytest.fixture(scope="package")
def site():
    with running_site(FrontSite if PARAMS.front else Site, nodes=1, users=1) as site:
        yield site
