"""Fixtures for tests of the installed package."""

from pathlib import Path

import pytest

from tests.e2e.asking import IsLeaderRunner
from tests.e2e.installed import installed


@pytest.fixture(scope="session")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the bin directory of a clean environment with the package installed."""
    return installed(tmp_path_factory)


@pytest.fixture
def ask(programs: Path, path: Path) -> IsLeaderRunner:
    """Return a runner of `leader is-leader` for this test's agent."""
    return IsLeaderRunner(programs, path)
