"""Fixtures for the tests of commands as they are typed."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.asking import IsLeaderRunner
from tests.e2e.installed import installed
from tests.e2e.setup_machines import nodes  # noqa: F401 - a fixture
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory


@pytest.fixture(scope="session")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the bin directory of a clean environment with the package installed."""
    return installed(tmp_path_factory)


@pytest.fixture
def ask(programs: Path, path: Path) -> IsLeaderRunner:
    """Return a runner of `leader is-leader` for this test's agent."""
    return IsLeaderRunner(programs, path)


@pytest.fixture
def node() -> Iterator[Node]:
    """A single node that has not started yet."""
    with (
        quorum_of(1) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, "10s"), "") as cluster,
    ):
        yield cluster.add("web-1")
