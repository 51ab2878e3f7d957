"""The cluster of the tests in virtual time."""

from collections.abc import Generator, Iterator

import pytest

from tests.support.agents import quorum_of, short_directory
from tests.virtual.harness.cluster import VirtualCluster


@pytest.fixture
def seed(pytestconfig: pytest.Config) -> int:
    """Provide the seed of the agents' IDs and delays. A test can override it with a parameter."""
    return pytestconfig.getoption("--virtual-seed")


@pytest.fixture
def server_count() -> int:
    """Provide the number of Redis servers. A file can override it to get spares beyond the quorum's three."""
    return 3


@pytest.fixture
def cluster(seed: int, server_count: int) -> Iterator[VirtualCluster]:
    """Provide the Redis servers. The test calls `start` to get its machines."""
    with quorum_of(server_count, save=True) as servers, short_directory() as directory:
        virtual_cluster = VirtualCluster(directory, servers, seed)
        yield virtual_cluster
        virtual_cluster.close()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the timeline of logs, starts and alerts to the report of a failure."""
    report = yield
    if report.failed and report.when == "call" and "cluster" in item.funcargs:
        report.sections.append(("timeline", item.funcargs["cluster"].describe()))
    return report
