"""A hand-over is announced shortly in advance, and other nodes react to the announcement."""

import asyncio
import json
from collections.abc import Sequence

import pytest

from leader.base.event_bus import AgentEventBus
from leader.election.heartbeat import HeartbeatSender
from leader.election.notifications import MAX_ROUND_TRIP_NS, HandoverAnnouncer
from leader.election.rules.calls import HandoverAnnouncement, QuorumCompatibilityKey
from leader.election.rules.events import ElectorEvent, HandoverAnnounced
from leader.election.wire import decode_announcement
from leader.election.worker import NodeRegistryReadRotation, RedisElectionWorker, RedisElectionWorkerContext
from leader.membership.client import NodeRegistryClient
from leader.redis_client.client import RedisServerClient
from leader.redis_client.problems import RedisErrorContext, RedisNoReplyError, explain_timeout

SUCCESSORS = {"default": "b", "reports": "c"}
ELECTIONS = ("default", "reports")


class RecordingRedisClient(RedisServerClient):
    """A client that records announcements. If `is_hung` is set, they time out."""

    def __init__(self, name: str, *, is_hung: bool = False) -> None:
        super().__init__(name, "redis://127.0.0.1:1", cluster="c", node="a")
        self.announcements: list[HandoverAnnouncement] = []
        self.is_hung = is_hung

    async def execute(self, command: str, channel: str, text: str) -> None:
        """Stand in for the connection."""
        assert (command, channel) == ("PUBLISH", "leader:c:0:heirs")
        self.announcements.append(decode_announcement(json.loads(text)))

    async def exchange(self, exchange, timeout_ns: int) -> None:
        await exchange(self)
        if self.is_hung:
            await asyncio.sleep(timeout_ns / 1e9)
            raise RedisNoReplyError(
                explain_timeout(RedisErrorContext("x", "127.0.0.1:1", "test"), "answering", timeout_ns)
            )


class AnnouncerHarness:
    """The announcer of node a with its servers, and the results of the announcements that it received."""

    def __init__(self, *instances: RecordingRedisClient, round_trip_ns: int | None = 1_000_000) -> None:
        self.fed: list[tuple[str, ElectorEvent]] = []
        self.subscription_pauses = 0
        self.instances = instances
        workers: dict[str, RedisElectionWorker] = {}
        context = RedisElectionWorkerContext(
            feed=lambda _: None,
            registration=lambda: "",
            on_reply=lambda _worker: None,
            on_registry=lambda _name, _found: None,
            registry=NodeRegistryClient(),
            rotation=NodeRegistryReadRotation(workers, 1_000_000_000),
            event_bus=AgentEventBus("a"),
            lease_ns=1_000_000_000,
        )
        for instance in instances:
            sender = HeartbeatSender(instance, QuorumCompatibilityKey(1, "list", 1000))
            workers[instance.name] = RedisElectionWorker(sender, context)
        if round_trip_ns is not None:
            for worker in workers.values():
                worker.round_trips.add(round_trip_ns)
        self.announcer = HandoverAnnouncer("a", workers, self._feed, self._pause_subscriptions, 1_000_000_000)

    def _feed(self, events: Sequence[tuple[str, ElectorEvent]]) -> None:
        self.fed += events

    def _pause_subscriptions(self) -> None:
        self.subscription_pauses += 1


async def test_handover_is_announced_on_one_nearby_server() -> None:
    """The release does not wait for it, even if that server hangs."""
    harness = AnnouncerHarness(RecordingRedisClient("x", is_hung=True), RecordingRedisClient("y"))
    await harness.announcer.announce(SUCCESSORS)
    assert [client.announcements for client in harness.instances] == [
        [HandoverAnnouncement("a", SUCCESSORS)],
        [],
    ]


@pytest.mark.parametrize("round_trip_ns", [None, MAX_ROUND_TRIP_NS + 1], ids=["never answered", "far away"])
async def test_handover_is_not_announced_on_slow_or_unmeasured_server(round_trip_ns: int | None) -> None:
    """The connection stays free for the release, and nothing is waited for."""
    harness = AnnouncerHarness(RecordingRedisClient("x"), round_trip_ns=round_trip_ns)
    await harness.announcer.announce(SUCCESSORS)
    assert harness.instances[0].announcements == []


async def test_nothing_is_announced_without_successors() -> None:
    """This is the case when a node that leads no election stops."""
    harness = AnnouncerHarness(RecordingRedisClient("x"))
    await harness.announcer.announce({})
    assert harness.instances[0].announcements == []


async def test_announced_successor_prepares_for_handover() -> None:
    """Only in the elections that it takes part in and is named for."""
    harness = AnnouncerHarness()
    harness.announcer.on_announcement(
        ELECTIONS, HandoverAnnouncement("b", {"default": "a", "reports": "c", "unknown": "a"})
    )
    assert harness.fed == [("default", HandoverAnnounced())]
    assert harness.subscription_pauses == 0


async def test_uninvolved_node_pauses_subscriptions_on_handover_announcement() -> None:
    """Their elections get no event."""
    harness = AnnouncerHarness()
    harness.announcer.on_announcement(ELECTIONS, HandoverAnnouncement("b", SUCCESSORS))
    assert (harness.fed, harness.subscription_pauses) == ([], 1)


async def test_announcing_node_keeps_its_subscriptions() -> None:
    """The node also receives its own announcement."""
    harness = AnnouncerHarness()
    harness.announcer.on_announcement(ELECTIONS, HandoverAnnouncement("a", SUCCESSORS))
    assert (harness.fed, harness.subscription_pauses) == ([], 0)
