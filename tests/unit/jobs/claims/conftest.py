"""Fixtures for the tests of claims in virtual time."""

import asyncio

import pytest

from leader.jobs.claims import run_reports
from tests.unit.jobs.claims.claim_node import ClaimNode, FakeRedisServer


@pytest.fixture
def fake_scripts(virtual_clock, monkeypatch):  # noqa: ARG001 - the servers' delays are virtual
    """Let the workers call a `FakeRedisServer` instead of the Lua scripts."""
    monkeypatch.setattr(run_reports, "call_jobs", FakeRedisServer.call_jobs)
    monkeypatch.setattr(run_reports, "call_jobs_in_bulk", FakeRedisServer.call_jobs)
    monkeypatch.setattr(run_reports, "read_run_digests", FakeRedisServer.read_run_digests)


@pytest.fixture
async def start_node(fake_scripts):  # noqa: ARG001 - the node's workers need it
    """Return a function that runs a node's coordinator until the end of the test."""
    tasks = []

    async def start(node: ClaimNode) -> ClaimNode:
        tasks.append(asyncio.create_task(node.jobs.run()))
        for _ in range(50):  # enough iterations of the loop for the first refresh
            await asyncio.sleep(0)
        return node

    yield start
    for task in tasks:
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task


@pytest.fixture
async def node(start_node) -> ClaimNode:
    """Return a leader that has just started, with three empty servers."""
    return await start_node(ClaimNode())
