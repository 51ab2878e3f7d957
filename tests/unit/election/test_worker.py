"""The worker for one Redis server: its batches, the server's health, registrations and registry reads."""

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import (
    LeaseHolder,
    LeaseRecordVersion,
    LeaseRequest,
    ObserveLease,
    ReleaseLease,
    TakeLease,
)
from leader.election.rules.events import LeaseReplyReceived, LeaseRequestUnanswered
from leader.election.wire import REMOVE_REGISTRATION
from leader.election.worker import responding_workers
from tests.rules.driver import HEARTBEAT_MS, LEASE_MS
from tests.unit.election.virtual_time import elapsed_ms, in_virtual_time, settle, sleep_ms, stall_until
from tests.unit.election.workers import PREFETCH, REFUSAL, REGISTRATION, TIMEOUT, RunningWorkers

HOLDER = LeaseHolder("a", "a-1", 7)
OBSERVE = LeaseRequest("default", "n1", 0, ObserveLease())
OBSERVE_REPORTS = LeaseRequest("reports", "n2", 0, ObserveLease())
RELEASE = LeaseRequest("default", "n3", 0, ReleaseLease(HOLDER))
CLAIM = LeaseRequest("default", "n4", 0, TakeLease(LeaseRecordVersion(1, "v"), HOLDER, 1000))
EXTENSION = LeaseRequest(
    "default", "n5", 0, TakeLease(LeaseRecordVersion(1, "v"), HOLDER, 1000, incumbent=True)
)


def registrations(node: RunningWorkers) -> list[str]:
    """Return the registration in each batch that was sent to server x."""
    return [heartbeat.registration for heartbeat in node.servers["x"].heartbeats]


# Requests and replies.


@in_virtual_time
async def test_requests_that_are_queued_together_share_a_batch_and_get_one_reply_each() -> None:
    """The server's process is reported before the votes, so that a duplicate server is refused first (R7)."""
    node = RunningWorkers()
    node.servers["x"].delay_ms = 5
    await node.send(OBSERVE, OBSERVE_REPORTS)
    assert [heartbeat.calls for heartbeat in node.servers["x"].heartbeats] == [[OBSERVE, OBSERVE_REPORTS]]
    assert [(election, type(event), event.nonce) for election, event in node.events] == [
        ("default", LeaseReplyReceived, "n1"),
        ("reports", LeaseReplyReceived, "n2"),
    ]
    assert node.replies == [(node.servers["x"].model.process, 0)]
    assert node.workers["x"].round_trips.median_ns == 5 * MILLISECOND_NS
    assert node.published() == []


@pytest.mark.parametrize("error", [TIMEOUT, REFUSAL], ids=["timeout", "error reply"])
@in_virtual_time
async def test_failed_batch_is_reported_as_unanswered_and_never_resent(error) -> None:
    """The server may have executed it, and a nonce must not be used twice (R8)."""
    node = RunningWorkers()
    node.servers["x"].error = error
    await node.send(OBSERVE, OBSERVE_REPORTS)
    await sleep_ms(LEASE_MS)
    assert len(node.servers["x"].heartbeats) == 1
    assert node.events == [
        ("default", LeaseRequestUnanswered("x", "n1")),
        ("reports", LeaseRequestUnanswered("x", "n2")),
    ]


@in_virtual_time
async def test_worker_is_idle_only_while_no_request_is_queued_or_in_flight() -> None:
    """A request that is queued behind another follows its reply."""
    node = RunningWorkers()
    worker, node.servers["x"].delay_ms = node.workers["x"], 100
    assert worker.is_idle
    worker.put(OBSERVE)
    assert not worker.is_idle
    await sleep_ms(50)
    worker.put(RELEASE)
    await worker.wait_idle()
    assert (elapsed_ms(), len(node.events)) == (200, 2)


# The server's health.


@in_virtual_time
async def test_server_counts_as_responding_for_a_lease_after_a_reply_unless_a_request_fails() -> None:
    """Server z was never asked."""
    node = RunningWorkers("xyz")
    await node.send(OBSERVE, to="xy")
    node.servers["y"].error = TIMEOUT
    await node.send(OBSERVE, to="y")
    end = node.workers["x"].replied_at + LEASE_MS * MILLISECOND_NS
    assert responding_workers(node.workers, clock.now_ns()) == [node.workers["x"]]
    assert responding_workers(node.workers, end - 1) == [node.workers["x"]]
    assert responding_workers(node.workers, end) == []


@in_virtual_time
async def test_outage_is_reported_once_per_kind_of_error_and_its_end_with_its_duration() -> None:
    """Every failed request is counted. The second outage counts from its own start."""
    node = RunningWorkers()
    for error in (TIMEOUT, TIMEOUT, REFUSAL, None, None, REFUSAL, None):
        node.servers["x"].error = error
        await node.send(OBSERVE)
        await sleep_ms(1000)
    assert node.published("kind", "after_ms") == [
        ("instance-lost", "timeout"),
        ("instance-lost", "replica"),
        ("instance-back", 3000),
        ("instance-lost", "replica"),
        ("instance-back", 1000),
    ]
    assert node.workers["x"].errors == {"timeout": 2, "replica": 2}


# Registrations.


@in_virtual_time
async def test_registration_is_refreshed_once_per_heartbeat() -> None:
    """It is due after three quarters of the interval, so that a slightly early heartbeat carries it too."""
    node = RunningWorkers()
    await node.send(OBSERVE)
    stall_until(HEARTBEAT_MS * 3 // 4)
    await node.send(OBSERVE)
    await node.send(OBSERVE)
    assert registrations(node) == [REGISTRATION, "", REGISTRATION]


@in_virtual_time
async def test_claim_and_release_requests_carry_no_registration() -> None:
    """There is no leader until they are answered. The next heartbeat sends the registration."""
    node = RunningWorkers()
    for batch in ([CLAIM], [RELEASE], [OBSERVE, CLAIM], [EXTENSION]):
        await node.send(*batch)
    assert registrations(node) == ["", "", "", REGISTRATION]


@in_virtual_time
async def test_registration_is_repeated_until_the_server_replies() -> None:
    """The failed request may not have been executed."""
    node = RunningWorkers()
    for error in (TIMEOUT, None, None):
        node.servers["x"].error = error
        await node.send(OBSERVE)
    assert registrations(node) == [REGISTRATION, REGISTRATION, ""]


@in_virtual_time
async def test_deregistered_node_neither_registers_again_nor_reads_the_registry() -> None:
    """A heartbeat may become due while the agent waits for another server."""
    node = RunningWorkers()
    node.workers["x"].deregister()
    await node.workers["x"].wait_idle()
    assert registrations(node) == [REMOVE_REGISTRATION]
    await node.send(OBSERVE)
    assert registrations(node) == [REMOVE_REGISTRATION, ""]
    assert not node.registry.reads


# Registry reads.


@in_virtual_time
async def test_only_the_heartbeat_that_starts_a_registry_read_carries_its_commands() -> None:
    """That saves the read a round trip. The last heartbeat registers, but the registry was just read."""
    node = RunningWorkers()
    await node.send(OBSERVE)
    await node.send(OBSERVE)
    await sleep_ms(HEARTBEAT_MS)
    node.workers["x"].wake()
    await settle()
    await node.send(OBSERVE)
    assert [heartbeat.prefetch for heartbeat in node.servers["x"].heartbeats] == [PREFETCH, (), ()]
    assert node.registry_sources == ["x", "x"]


@pytest.mark.parametrize(
    ("calls", "reads"),
    [([RELEASE], 0), ([CLAIM], 0), ([OBSERVE], 1), ([EXTENSION], 1), ([CLAIM, OBSERVE], 1)],
    ids=["release", "claim", "heartbeat", "extension", "claim with a heartbeat"],
)
@in_virtual_time
async def test_due_registry_read_follows_a_heartbeat_but_no_claim_or_release(
    calls: list[LeaseRequest], reads: int
) -> None:
    """The read would compete with the change of leader. The next heartbeat makes up for it."""
    node = RunningWorkers()
    await node.send(*calls)
    assert node.registry.reads.total() == reads
    await node.send(OBSERVE)
    assert node.registry.reads.total() == 1


@in_virtual_time
async def test_slow_registry_read_delays_no_request() -> None:
    """A large registry on a slow link must not cost the lease."""
    node = RunningWorkers()
    node.registry.delay_ms = LEASE_MS
    await node.send(OBSERVE)
    await node.send(OBSERVE)
    assert (node.registry.reads.total(), len(node.events), elapsed_ms()) == (1, 2, 0)


@pytest.mark.parametrize("fault", ["read fails", "heartbeat fails"])
@in_virtual_time
async def test_registry_is_read_from_the_next_server_at_once_after_a_failure(fault: str) -> None:
    """The first turn goes to a random server, so x is made to come next. A failed read costs no vote."""
    node = RunningWorkers("xy")
    while node.registry_sources[-1:] != ["y"]:
        await node.send(OBSERVE)
        await sleep_ms(HEARTBEAT_MS)
    node.registry_sources.clear()
    if fault == "read fails":
        node.registry.errors["x"] = TIMEOUT
    else:
        node.servers["x"].error = TIMEOUT
    await node.send(OBSERVE, to="x")
    assert node.registry_sources == ["y"]
    assert (node.workers["x"].failure is None) == (fault == "read fails")


@in_virtual_time
async def test_failed_request_without_a_registry_read_starts_no_further_read() -> None:
    """The server has already supplied the list of nodes in this heartbeat."""
    node = RunningWorkers("xy")
    await node.send(OBSERVE)
    (source,) = node.registry_sources
    node.servers[source].error = TIMEOUT
    await node.send(OBSERVE, to=source)
    assert node.registry_sources == [source]


@in_virtual_time
async def test_registry_is_read_as_soon_as_a_server_recovers_from_an_outage_of_all() -> None:
    """Until then, every other node would look dead."""
    node = RunningWorkers()
    for error in (TIMEOUT, None):
        node.servers["x"].error = error
        await node.send(OBSERVE)
    assert node.registry_sources == ["x"]


@in_virtual_time
async def test_registry_error_is_logged_once_until_it_changes_or_a_read_succeeds(caplog) -> None:
    """Server y keeps the rotation going."""
    node = RunningWorkers("xy")
    for error in (TIMEOUT, TIMEOUT, REFUSAL, None, REFUSAL):
        node.registry.errors["x"] = error
        for _turn in "xy":
            await node.send(OBSERVE)
            await sleep_ms(HEARTBEAT_MS)
    assert caplog.messages == [
        f"the registry cannot be read: {error.failure.message}" for error in (TIMEOUT, REFUSAL, REFUSAL)
    ]


@in_virtual_time
async def test_registry_error_of_an_unreachable_server_is_not_logged(caplog) -> None:
    """The outage has been reported already."""
    node = RunningWorkers()
    node.servers["x"].error = node.registry.errors["x"] = TIMEOUT
    await node.send(CLAIM, OBSERVE)
    assert node.registry.reads == {"x": 1}
    assert caplog.messages == [TIMEOUT.failure.message]
