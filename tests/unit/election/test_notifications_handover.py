"""A hand-over is announced shortly in advance, and other nodes react to the announcement."""

import json
from collections.abc import Sequence

import pytest

from leader.base.durations import SECOND_NS
from leader.election.notifications import MAX_ROUND_TRIP_NS, HandoverAnnouncer, announce_operator_choice
from leader.election.rules.calls import HandoverAnnouncement, LeaseRequest, ObserveLease
from leader.election.rules.events import ElectorEvent, HandoverAnnounced
from leader.election.wire import decode_announcement
from leader.redis_client.keyspace import ClusterRedisKeyspace
from tests.unit.election.virtual_time import elapsed_ms, in_virtual_time, settle, sleep_ms
from tests.unit.election.workers import TIMEOUT, RunningWorkers

SUCCESSORS = {"default": "b", "reports": "c"}
ELECTIONS = ("default", "reports")


class RecordingRedisClient:
    """A client that records announcements. If `is_hung` is set, they time out."""

    def __init__(self) -> None:
        self.keyspace = ClusterRedisKeyspace("c", "a", 0)
        self.announcements: list[HandoverAnnouncement] = []
        self.is_hung = False

    async def execute(self, command: str, channel: str, text: str) -> None:
        """Stand in for the connection."""
        assert (command, channel) == ("PUBLISH", "leader:c:0:heirs")
        self.announcements.append(decode_announcement(json.loads(text)))

    async def exchange(self, exchange, timeout_ns: int) -> None:
        await exchange(self)
        if self.is_hung:
            await sleep_ms(timeout_ns / 1e6)
            raise TIMEOUT


class AnnouncerHarness(RunningWorkers):
    """The announcer of node a on servers x, y and z, and its reactions to other announcements."""

    def __init__(self) -> None:
        super().__init__("xyz")
        self.fed: list[tuple[str, ElectorEvent]] = []
        self.subscription_pauses = 0
        self.clients = {name: RecordingRedisClient() for name in self.workers}
        for name, server in self.servers.items():
            server.keyspace, server.exchange = self.clients[name].keyspace, self.clients[name].exchange
        self.announcer = HandoverAnnouncer(
            "a", self.workers, self._feed, self._pause_subscriptions, SECOND_NS
        )

    def _feed(self, events: Sequence[tuple[str, ElectorEvent]]) -> None:
        self.fed += events

    def _pause_subscriptions(self) -> None:
        self.subscription_pauses += 1

    def announcements(self) -> dict[str, list[HandoverAnnouncement]]:
        """Return the announcements by server, for the servers that got any."""
        return {name: client.announcements for name, client in self.clients.items() if client.announcements}


@in_virtual_time
async def test_handover_is_announced_on_the_first_healthy_nearby_server() -> None:
    """Server x has failed. The message is sent within the call, which returns even if server y hangs."""
    harness = AnnouncerHarness()
    for worker in harness.workers.values():
        worker.round_trips.add(MAX_ROUND_TRIP_NS)
    harness.workers["x"].failure = TIMEOUT.failure
    harness.clients["y"].is_hung = True
    harness.announcer.announce(SUCCESSORS)
    assert (harness.announcements(), elapsed_ms()) == ({"y": [HandoverAnnouncement("a", SUCCESSORS)]}, 0)


@pytest.mark.parametrize(
    ("round_trips_ns", "successors"),
    [([], SUCCESSORS), ([MAX_ROUND_TRIP_NS + 1], SUCCESSORS), ([1_000_000], {})],
    ids=["never answered", "far away", "a node that leads no election stops"],
)
@in_virtual_time
async def test_handover_is_not_announced_without_a_nearby_server_or_a_successor(round_trips_ns, successors):
    """The connection stays free for the release, and nothing is waited for."""
    harness = AnnouncerHarness()
    for round_trip_ns in round_trips_ns:
        harness.workers["x"].round_trips.add(round_trip_ns)
    harness.announcer.announce(successors)
    await settle()
    assert harness.announcements() == {}


@in_virtual_time
async def test_operators_choice_is_announced_on_every_responding_server() -> None:
    """Server x has never replied, and the timeout of y is ignored."""
    harness = AnnouncerHarness()
    await harness.send(LeaseRequest("default", "n", 0, ObserveLease()), to="yz")
    harness.clients["y"].is_hung = True
    await announce_operator_choice(harness.workers, "default", "b", SECOND_NS)
    choice = HandoverAnnouncement("b", {"default": "b"})
    assert harness.announcements() == {"y": [choice], "z": [choice]}


@pytest.mark.parametrize(
    ("node", "successors", "fed", "pauses"),
    [
        ("b", {"default": "a", "reports": "c", "unknown": "a"}, [("default", HandoverAnnounced())], 0),
        ("b", SUCCESSORS, [], 1),
        ("a", SUCCESSORS, [], 1),
    ],
    ids=["successor", "uninvolved", "own announcement"],
)
@in_virtual_time
async def test_successor_prepares_and_other_nodes_pause_their_subscriptions(node, successors, fed, pauses):
    """A successor prepares only in the elections that it takes part in and is named for."""
    harness = AnnouncerHarness()
    harness.announcer.on_announcement(ELECTIONS, HandoverAnnouncement(node, successors))
    assert (harness.fed, harness.subscription_pauses) == (fed, pauses)
