"""The way to one instance: what travels with which call."""

import asyncio
from collections.abc import Sequence

import pytest

from leader.agent.event_bus import AgentEventBus
from leader.agent.instance_worker import (
    DEREGISTRATION,
    NodeRegistryReadRotation,
    RedisElectionWorker,
    RedisElectionWorkerContext,
)
from leader.instances.instance import RedisServerClient
from leader.instances.problems import RedisErrorContext, RedisNoReplyError, explain_timeout
from leader.protocol.calls import (
    HeartbeatReply,
    LeaseHolder,
    LeaseRecordVersion,
    LeaseRequest,
    ObserveLease,
    QuorumCompatibilityKey,
    RawNodeRegistryEntry,
    ReleaseLease,
    TakeLease,
)
from leader.protocol.events import ElectorEvent
from tests.support.polling import eventually

HOUR_NS = 3600 * 10**9
OBSERVE = LeaseRequest("default", "n", 0, ObserveLease())
HOLDER = LeaseHolder("a", "a-1", 7)
RELEASE = LeaseRequest("default", "n", 0, ReleaseLease(HOLDER))
CLAIM = LeaseRequest("default", "n", 0, TakeLease(LeaseRecordVersion(1, "v"), HOLDER, 1000))
EXTENSION = LeaseRequest(
    "default", "n", 0, TakeLease(LeaseRecordVersion(1, "v"), HOLDER, 1000, incumbent=True)
)


def unanswered(timeout_ns: int) -> RedisNoReplyError:
    """What is raised when no answer came."""
    return RedisNoReplyError(
        explain_timeout(RedisErrorContext("x", "127.0.0.1:1", "test"), "answering", timeout_ns)
    )


class Silent(RedisServerClient):
    """An instance that answers nothing, and remembers what was to be registered."""

    def __init__(self) -> None:
        configuration = QuorumCompatibilityKey(1, "list", 1000)
        super().__init__("x", "redis://127.0.0.1:1", cluster="c", node="a", configuration=configuration)
        self.registrations: list[str] = []

    async def call(
        self,
        calls: Sequence[LeaseRequest],  # noqa: ARG002 - as in the class above
        *,
        registration: str,
        timeout_ns: int,
        prefetch_registry: bool = False,  # noqa: ARG002 - likewise
    ) -> HeartbeatReply:
        self.registrations.append(registration)
        raise unanswered(timeout_ns)

    async def read_registry(self, *, timeout_ns: int) -> tuple[RawNodeRegistryEntry, ...]:
        raise unanswered(timeout_ns)


class Voting(RedisServerClient):
    """An instance that votes, and shows these nodes, or else none."""

    def __init__(self, name: str, shown: Sequence[RawNodeRegistryEntry] | None) -> None:
        configuration = QuorumCompatibilityKey(1, "list", 1000)
        super().__init__(name, "redis://127.0.0.1:1", cluster="c", node="a", configuration=configuration)
        self.shown = shown
        self.reads = 0

    async def call(
        self,
        calls: Sequence[LeaseRequest],
        *,
        registration: str,  # noqa: ARG002 - as in the class above
        timeout_ns: int,  # noqa: ARG002 - likewise
        prefetch_registry: bool = False,  # noqa: ARG002 - likewise
    ) -> HeartbeatReply:
        assert not calls
        return HeartbeatReply("p", 0, None, "", ())

    async def read_registry(self, *, timeout_ns: int) -> tuple[RawNodeRegistryEntry, ...]:
        self.reads += 1
        if self.shown is None:
            raise unanswered(timeout_ns)
        return tuple(self.shown)


async def test_the_registry_is_read_at_one_instance_and_at_another_if_that_one_does_not_show_it(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """That is told once, and costs no vote; a turn is as long as a beat."""
    lanes: dict[str, RedisElectionWorker] = {}
    learned: list[str] = []
    instances = [Voting(name, [] if name == "b" else None) for name in "abcde"]
    around = RedisElectionWorkerContext(
        feed=lambda _events: None,
        registration=lambda: "here I am",
        on_reply=lambda _lane: None,
        on_registry=lambda name, _found: learned.append(name),
        rotation=NodeRegistryReadRotation(lanes, HOUR_NS),
        event_bus=AgentEventBus("a"),
        lease_ns=3 * HOUR_NS,
    )
    lanes |= {instance.name: RedisElectionWorker(instance, around) for instance in instances}
    async with asyncio.TaskGroup() as group:
        running = [group.create_task(lane.run()) for lane in lanes.values()]
        lanes["a"].wake()
        await eventually(lambda: learned == ["b"])
        for lane in lanes.values():
            lane.wake()
            await lane.wait_idle()
        for task in running:
            task.cancel()
    assert learned == ["b"]
    assert all(instance.reads <= 1 for instance in instances)
    assert not any(lane.problem for lane in lanes.values())
    tried = sum(instance.reads for instance in instances)
    told = [record for record in caplog.records if "the registry cannot be read" in record.getMessage()]
    assert len(told) == tried - 1


def around(events: list[ElectorEvent], lanes: dict[str, RedisElectionWorker]) -> RedisElectionWorkerContext:
    """What the lanes of this test's node share with others."""
    return RedisElectionWorkerContext(
        feed=lambda fed: events.extend(event for _, event in fed),
        registration=lambda: "here I am",
        on_reply=lambda _lane: None,
        on_registry=lambda _name, _found: None,
        rotation=NodeRegistryReadRotation(lanes, HOUR_NS),
        event_bus=AgentEventBus("a"),
        lease_ns=10,
    )


async def test_a_claim_and_a_release_travel_without_a_registration() -> None:
    """Nobody leads until they are answered; the next beat makes up for it."""
    instance, lanes = Silent(), dict[str, RedisElectionWorker]()
    lane = lanes["x"] = RedisElectionWorker(instance, around([], lanes))
    async with asyncio.TaskGroup() as group:
        running = group.create_task(lane.run())
        for call in (CLAIM, RELEASE, OBSERVE, EXTENSION):
            lane.put(call)
            await lane.wait_idle()
        running.cancel()
    assert instance.registrations == ["", "", "here I am", "here I am"]


async def test_a_node_that_has_left_does_not_register_again() -> None:
    """A beat that falls due while the agent waits for another instance must not bring it back."""
    instance, silence, lanes = Silent(), list[ElectorEvent](), dict[str, RedisElectionWorker]()
    lane = lanes["x"] = RedisElectionWorker(instance, around(silence, lanes))
    async with asyncio.TaskGroup() as group:
        running = group.create_task(lane.run())
        lane.put(OBSERVE)
        await lane.wait_idle()
        lane.deregister()
        await lane.wait_idle()
        lane.put(OBSERVE)
        await lane.wait_idle()
        running.cancel()
    assert instance.registrations == ["here I am", DEREGISTRATION, ""]
    assert len(silence) == 2
