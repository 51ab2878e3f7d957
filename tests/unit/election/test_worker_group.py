"""The operations on all Redis servers at once: waiting for replies, deregistering, and finding duplicates."""

import pytest

from leader.config.load import from_document
from leader.election.notifications import BATCH_DELAY_S
from leader.election.rules.calls import LeaseRequest, ObserveLease
from leader.election.wire import REMOVE_REGISTRATION
from leader.election.worker_group import RedisWorkerGroup
from leader.errors import ConfigurationError
from tests.rules.driver import LEASE_MS
from tests.unit.election.virtual_time import elapsed_ms, in_virtual_time, stall_until
from tests.unit.election.workers import TIMEOUT, RunningWorkers

OBSERVE = LeaseRequest("default", "n", 0, ObserveLease())
QUORUM = {"instances": [f"redis://{name}" for name in "xyz"], "lease": f"{LEASE_MS}ms"}


def start_group() -> tuple[RedisWorkerGroup, RunningWorkers]:
    """Start the workers for servers x, y and z."""
    group = RedisWorkerGroup(from_document({"cluster": "c", "quorum": QUORUM}, "leader.toml"))
    node = RunningWorkers("xyz")
    group.workers |= node.workers
    return group, node


async def start_group_with_duplicate() -> RedisWorkerGroup:
    """Start a group in which x and z are one server, whose replication ID changes between replies."""
    group, node = start_group()
    server = node.servers["z"].model = node.servers["x"].model
    await node.send(OBSERVE, to="xy")
    group.check_distinct(group.workers["x"])  # z has not replied yet
    server.change_id()
    await node.send(OBSERVE, to="z")
    return group


@pytest.mark.parametrize(("delay_ms", "waited_ms"), [(200, 200), (LEASE_MS, LEASE_MS // 4)])
@in_virtual_time
async def test_wait_for_replies_lasts_until_the_last_one_or_a_quarter_of_a_lease(delay_ms, waited_ms) -> None:
    """A hung server cannot block a shutdown. Server x has no request."""
    group, node = start_group()
    node.servers["y"].delay_ms, node.servers["z"].delay_ms = 100, delay_ms
    for name in "yz":
        group.workers[name].put(OBSERVE)
    await group.wait_for_replies()
    assert elapsed_ms() == waited_ms


@pytest.mark.parametrize("was_leader", [True, False])
@in_virtual_time
async def test_node_deregisters_from_every_server_without_a_warning(caplog, was_leader) -> None:
    """All servers respond."""
    group, node = start_group()
    await group.deregister(was_leader=was_leader)
    assert [server.heartbeats[0].registration for server in node.servers.values()] == [
        REMOVE_REGISTRATION
    ] * 3
    assert group.responding() == {"x", "y", "z"}
    assert not caplog.messages


@pytest.mark.parametrize(("was_leader", "named"), [(True, ["y, z"]), (False, [])])
@in_virtual_time
async def test_only_a_former_leader_warns_of_servers_that_fail_or_hang_at_shutdown(caplog, was_leader, named):
    """Its lease remains there until it expires."""
    group, node = start_group()
    node.servers["y"].error, node.servers["z"].delay_ms = TIMEOUT, LEASE_MS
    await group.deregister(was_leader=was_leader)
    warnings = [message.partition(" did not respond during shutdown") for message in caplog.messages]
    assert [servers for servers, found, _ in warnings if found] == named


@in_virtual_time
async def test_subscriptions_are_paused_on_every_server() -> None:
    """The pause lasts as long as a notification may wait anyway."""
    group, node = start_group()
    group.pause_subscriptions()
    assert [server.pauses_s for server in node.servers.values()] == [[BATCH_DELAY_S]] * 3


@in_virtual_time
async def test_server_that_is_listed_twice_is_refused_during_the_first_lease_only() -> None:
    """Later, a misbehaving server must not stop the agent. The elector still counts one vote (R7)."""
    group = await start_group_with_duplicate()
    stall_until(LEASE_MS, extra_ns=-1)
    group.check_distinct(group.workers["y"])
    with pytest.raises(ConfigurationError, match=r"leader\.toml: .* lists one server twice, as x and as z"):
        group.check_distinct(group.workers["z"])
    stall_until(LEASE_MS)
    group.check_distinct(group.workers["z"])


@in_virtual_time
async def test_server_that_is_listed_twice_causes_one_warning_after_a_reload(caplog) -> None:
    """A reload must not stop a running agent."""
    group = await start_group_with_duplicate()
    group.is_reloaded = True
    for worker in group.workers.values():
        group.check_distinct(worker)
    (warning,) = caplog.messages
    assert "lists one server twice, as z and as x" in warning
