"""A hand-over is announced shortly in advance, and other nodes react to the announcement."""

import asyncio
import json
from collections.abc import Sequence

import pytest

from leader.election.heartbeat import HeartbeatSender
from leader.election.notifications import MAX_ROUND_TRIP_NS, HandoverAnnouncer
from leader.election.rules.calls import HandoverAnnouncement, QuorumCompatibilityKey
from leader.election.rules.events import ElectorEvent, HandoverAnnounced
from leader.election.wire import decode_announcement
from leader.election.worker import RedisElectionWorker
from leader.redis_client.client import RedisServerClient
from tests.unit.election.test_worker import timeout_error, worker_context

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
            raise timeout_error(timeout_ns)


class AnnouncerHarness:
    """The announcer of node a with its servers, and the results of the announcements that it received."""

    def __init__(self, *instances: RecordingRedisClient, round_trip_ns: int | None = 1_000_000) -> None:
        self.fed: list[tuple[str, ElectorEvent]] = []
        self.subscription_pauses = 0
        self.instances = instances
        workers: dict[str, RedisElectionWorker] = {}
        context = worker_context([], workers)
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


@pytest.mark.parametrize(
    ("round_trip_ns", "successors"),
    [(None, SUCCESSORS), (MAX_ROUND_TRIP_NS + 1, SUCCESSORS), (1_000_000, {})],
    ids=["never answered", "far away", "a node that leads no election stops"],
)
async def test_handover_is_not_announced_without_a_nearby_server_or_a_successor(round_trip_ns, successors):
    """The connection stays free for the release, and nothing is waited for."""
    harness = AnnouncerHarness(RecordingRedisClient("x"), round_trip_ns=round_trip_ns)
    await harness.announcer.announce(successors)
    assert harness.instances[0].announcements == []


@pytest.mark.parametrize(
    ("node", "successors", "fed", "pauses"),
    [
        ("b", {"default": "a", "reports": "c", "unknown": "a"}, [("default", HandoverAnnounced())], 0),
        ("b", SUCCESSORS, [], 1),
        ("a", SUCCESSORS, [], 0),
    ],
    ids=["successor", "uninvolved", "own announcement"],
)
async def test_successor_prepares_and_uninvolved_node_pauses_its_subscriptions(node, successors, fed, pauses):
    """A successor prepares only in the elections that it takes part in and is named for."""
    harness = AnnouncerHarness()
    harness.announcer.on_announcement(ELECTIONS, HandoverAnnouncement(node, successors))
    assert (harness.fed, harness.subscription_pauses) == (fed, pauses)
