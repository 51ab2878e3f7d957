"""Fixtures shared by the tests of the client and the server."""

from pathlib import Path

import pytest


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """Where the server of this test listens."""
    return tmp_path / "leader.sock"
