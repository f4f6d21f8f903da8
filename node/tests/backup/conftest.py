"""The fixtures of this folder."""

import tempfile
from pathlib import Path

import pytest


@pytest.fixture
def work():
    """A private directory. Unlike with `tmp_path`, every user can enter its parents, which a test relies on."""
    with tempfile.TemporaryDirectory(prefix="everpost-e2e-") as directory:
        yield Path(directory)
