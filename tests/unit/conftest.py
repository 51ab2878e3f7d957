"""Fixtures shared by the tests of the client and the server."""

from pathlib import Path

import pytest


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """Return the server's socket path."""
    return tmp_path / "leader.sock"
