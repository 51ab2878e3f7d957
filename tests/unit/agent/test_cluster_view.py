"""The cluster as the features of an agent see it."""

from dataclasses import replace

from leader.base import clock
from leader.election.rules.calls import RawNodeRegistryEntry
from leader.membership.entry import encode
from tests.e2e.released import PREVIOUS_VERSION
from tests.unit.membership.test_registry import ENTRY


async def test_unsupported_nodes_are_the_others_before_the_previous_release(agent) -> None:
    """Node a is this node, and its entry is from before its upgrade. Node b has been dead for an hour."""
    versions = {"a": "0.8.0", "b": "0.8.0", "c": PREVIOUS_VERSION}
    entries = [
        RawNodeRegistryEntry(node, 3_600_000, encode(replace(ENTRY, version=version)))
        for node, version in versions.items()
    ]
    agent.registry.update("server", entries, clock.now_ns())
    assert agent.cluster.unsupported_nodes() == agent.cluster.state().unsupported_nodes == {"b"}
