"""Fixtures for the examples: shared agents and servers, and separate job data for each test."""

from collections.abc import Iterator

import pytest

from tests.e2e.timeouts import STABLE_LEASE
from tests.examples.job_resources import JobResources, job_resources
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.mail import Mailbox, mail_server
from tests.support.postgres import Postgres, postgres


@pytest.fixture(scope="session")
def agents() -> Iterator[Cluster]:
    """Run two agents."""
    with quorum_of(3) as quorum, short_directory() as directory:
        with Cluster(directory, Settings(quorum.urls, STABLE_LEASE), "ab", quorum) as nodes:
            yield nodes


@pytest.fixture(scope="session")
def database_server() -> Iterator[Postgres]:
    """Run a PostgreSQL server."""
    with postgres() as server:
        yield server


@pytest.fixture(scope="session")
def mailbox() -> Iterator[Mailbox]:
    """Run a mail server."""
    with mail_server() as box:
        yield box


@pytest.fixture
def resources(agents: Cluster, database_server: Postgres, mailbox: Mailbox) -> Iterator[JobResources]:
    """Create this test's job data, and point the nodes' environment at it."""
    with short_directory() as directory:
        database = database_server.with_database(directory.name)
        with job_resources(directory, database, mailbox) as made:
            for node in agents.nodes.values():
                node.environment = made.environment
            yield made


@pytest.fixture
def leader(agents: Cluster, resources: JobResources) -> Node:
    """Return the leader once both nodes are running."""
    assert resources.shared.is_dir()
    return agents.settle()
