"""One node serves all modules of this folder. With `--param front=yes`, clients connect to a front-only node."""

import pytest
from harness.parameters import Parameters
from harness.site import running_site

PARAMS = Parameters(front=False)


@pytest.fixture(scope="package")
def site():
    with running_site(nodes=1, users=1, via_front=PARAMS.front) as site:
        yield site
