"""Fixtures for the tests of the agent."""

import pytest

from tests.unit.agent.offline_agent import offline_agent


@pytest.fixture
async def agent(tmp_path):
    """Provide an agent that has not started."""
    with offline_agent(tmp_path) as agent:
        yield agent
