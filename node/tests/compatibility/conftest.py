"""The fixtures of this folder."""

import pytest


@pytest.fixture(scope="module")
def node(site):
    return site
