"""The way to one instance: what travels with which call."""

import asyncio
from collections.abc import Sequence

import pytest

from leader.agent.event_bus import AgentEventBus
from leader.agent.instance_worker import (
    DEREGISTRATION,
    InstanceWorker,
    InstanceWorkerContext,
    RegistryReadRotation,
)
from leader.instances.instance import RedisInstance
from leader.instances.problems import NoReplyError, RedisErrorContext, explain_timeout
from leader.protocol.calls import (
    HeartbeatReply,
    LeaseCall,
    LeaseHolder,
    NodeRegistration,
    ObserveLease,
    QuorumConfiguration,
    RecordVersion,
    ReleaseLease,
    TakeLease,
)
from leader.protocol.events import ElectorEvent
from tests.support.polling import eventually

HOUR_NS = 3600 * 10**9
OBSERVE = LeaseCall("default", "n", 0, ObserveLease())
HOLDER = LeaseHolder("a", "a-1", 7)
RELEASE = LeaseCall("default", "n", 0, ReleaseLease(HOLDER))
CLAIM = LeaseCall("default", "n", 0, TakeLease(RecordVersion(1, "v"), HOLDER, 1000))
EXTENSION = LeaseCall("default", "n", 0, TakeLease(RecordVersion(1, "v"), HOLDER, 1000, incumbent=True))


def unanswered(timeout_ns: int) -> NoReplyError:
    """What is raised when no answer came."""
    return NoReplyError(
        explain_timeout(RedisErrorContext("x", "127.0.0.1:1", "test"), "answering", timeout_ns)
    )


class Silent(RedisInstance):
    """An instance that answers nothing, and remembers what was to be registered."""

    def __init__(self) -> None:
        configuration = QuorumConfiguration(1, "list", 1000)
        super().__init__("x", "redis://127.0.0.1:1", cluster="c", node="a", configuration=configuration)
        self.registrations: list[str] = []

    async def call(
        self,
        calls: Sequence[LeaseCall],  # noqa: ARG002 - as in the class above
        *,
        registration: str,
        timeout_ns: int,
        prefetch_registry: bool = False,  # noqa: ARG002 - likewise
    ) -> HeartbeatReply:
        self.registrations.append(registration)
        raise unanswered(timeout_ns)

    async def read_registry(self, *, timeout_ns: int) -> tuple[NodeRegistration, ...]:
        raise unanswered(timeout_ns)


class Voting(RedisInstance):
    """An instance that votes, and shows these nodes, or else none."""

    def __init__(self, name: str, shown: Sequence[NodeRegistration] | None) -> None:
        configuration = QuorumConfiguration(1, "list", 1000)
        super().__init__(name, "redis://127.0.0.1:1", cluster="c", node="a", configuration=configuration)
        self.shown = shown
        self.reads = 0

    async def call(
        self,
        calls: Sequence[LeaseCall],
        *,
        registration: str,  # noqa: ARG002 - as in the class above
        timeout_ns: int,  # noqa: ARG002 - likewise
        prefetch_registry: bool = False,  # noqa: ARG002 - likewise
    ) -> HeartbeatReply:
        assert not calls
        return HeartbeatReply("p", 0, None, "", ())

    async def read_registry(self, *, timeout_ns: int) -> tuple[NodeRegistration, ...]:
        self.reads += 1
        if self.shown is None:
            raise unanswered(timeout_ns)
        return tuple(self.shown)


async def test_the_registry_is_read_at_one_instance_and_at_another_if_that_one_does_not_show_it(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """That is told once, and costs no vote; a turn is as long as a beat."""
    lanes: dict[str, InstanceWorker] = {}
    learned: list[str] = []
    instances = [Voting(name, [] if name == "b" else None) for name in "abcde"]
    around = InstanceWorkerContext(
        feed=lambda _events: None,
        registration=lambda: "here I am",
        on_reply=lambda _lane: None,
        on_registry=lambda name, _found: learned.append(name),
        rotation=RegistryReadRotation(lanes, HOUR_NS),
        event_bus=AgentEventBus("a"),
        lease_ns=3 * HOUR_NS,
    )
    lanes |= {instance.name: InstanceWorker(instance, around) for instance in instances}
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


def around(events: list[ElectorEvent], lanes: dict[str, InstanceWorker]) -> InstanceWorkerContext:
    """What the lanes of this test's node share with others."""
    return InstanceWorkerContext(
        feed=lambda fed: events.extend(event for _, event in fed),
        registration=lambda: "here I am",
        on_reply=lambda _lane: None,
        on_registry=lambda _name, _found: None,
        rotation=RegistryReadRotation(lanes, HOUR_NS),
        event_bus=AgentEventBus("a"),
        lease_ns=10,
    )


async def test_a_claim_and_a_release_travel_without_a_registration() -> None:
    """Nobody leads until they are answered; the next beat makes up for it."""
    instance, lanes = Silent(), dict[str, InstanceWorker]()
    lane = lanes["x"] = InstanceWorker(instance, around([], lanes))
    async with asyncio.TaskGroup() as group:
        running = group.create_task(lane.run())
        for call in (CLAIM, RELEASE, OBSERVE, EXTENSION):
            lane.put(call)
            await lane.wait_idle()
        running.cancel()
    assert instance.registrations == ["", "", "here I am", "here I am"]


async def test_a_node_that_has_left_does_not_register_again() -> None:
    """A beat that falls due while the agent waits for another instance must not bring it back."""
    instance, silence, lanes = Silent(), list[ElectorEvent](), dict[str, InstanceWorker]()
    lane = lanes["x"] = InstanceWorker(instance, around(silence, lanes))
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
