"""The cluster as the features of an agent see it."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MINUTE_MS
from leader.election.rules.calls import LeaseState, RawNodeRegistryEntry
from leader.membership.entry import EXITING, encode
from tests.e2e.released import PREVIOUS_VERSION
from tests.unit.agent.offline_agent import register_node_b
from tests.unit.membership.entry_example import ENTRY


async def test_unsupported_nodes_are_the_others_before_the_previous_release(agent) -> None:
    """Node a is this node, and its entry is from before its upgrade. Node b has been dead for an hour."""
    versions = {"a": "0.8.0", "b": "0.8.0", "c": PREVIOUS_VERSION}
    entries = [
        RawNodeRegistryEntry(node, 3_600_000, encode(replace(ENTRY, version=version)))
        for node, version in versions.items()
    ]
    agent.registry.update("server", entries, clock.now_ns())
    assert agent.cluster.unsupported_nodes() == agent.cluster.state().unsupported_nodes == {"b"}


async def test_exit_is_announced_by_a_mark_or_a_deregistration(agent) -> None:
    """Node c has deregistered. Nothing is known of d, as after a server has lost its data."""
    agent.registry.update("other server", [RawNodeRegistryEntry("c", 0, "")], clock.now_ns())
    register_node_b(agent)
    assert [agent.cluster.has_announced_exit(node) for node in "bcd"] == [False, True, False]
    register_node_b(agent, features=(EXITING,))
    assert agent.cluster.has_announced_exit("b")


async def test_registration_counts_only_for_the_server_process_that_it_names(agent) -> None:
    """A promoted replica has the old entries."""
    register_node_b(agent, processes={"server": "run:replication"})
    assert agent.cluster.registered_at("b", "run")
    assert (agent.cluster.registered_at("b", "other"), agent.cluster.registered_at("c", "run")) == (
        None,
        None,
    )


@pytest.mark.parametrize(("age_ms", "nodes"), [(14 * MINUTE_MS, {"a", "b"}), (16 * MINUTE_MS, {"a"})])
async def test_silent_node_may_run_jobs_for_three_leases(agent, age_ms, nodes) -> None:
    """The lease is 5 minutes."""
    register_node_b(agent, age_ms)
    assert agent.cluster.recently_seen() == nodes


async def test_process_and_record_of_a_server_are_tracked_only_if_it_is_the_only_one(agent) -> None:
    """A failover of a single server replaces its process, and may keep an old record."""
    (elector,) = agent.driver.electors.values()
    trackers = elector.election_state.trackers
    assert (agent.cluster.single_server_records(), agent.cluster.recreated_records()) == ({}, set())
    record = SimpleNamespace(state=LeaseState.HELD)
    (name,) = trackers
    trackers[name] = SimpleNamespace(record=record, server="process", unchanged_since=7)
    assert agent.cluster.single_server_records() == {"default": (record, 7)}
    assert agent.cluster.recreated_records() == {(name, "process")}
    trackers["second"] = trackers[name]
    assert (agent.cluster.single_server_records(), agent.cluster.recreated_records()) == ({}, set())
