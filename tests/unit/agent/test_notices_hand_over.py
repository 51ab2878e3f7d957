"""A hand-over is announced a moment before it, and what those who hear of it do."""

import asyncio
from collections.abc import Sequence

import pytest

from leader.agent.event_bus import AgentEventBus
from leader.agent.instance_worker import (
    NodeRegistryReadRotation,
    RedisElectionWorker,
    RedisElectionWorkerContext,
)
from leader.agent.notices import MAX_ROUND_TRIP_NS, HandoverAnnouncer
from leader.instances.instance import RedisServerClient
from leader.instances.problems import RedisErrorContext, RedisNoReplyError, explain_timeout
from leader.protocol.calls import HandoverAnnouncement, QuorumCompatibilityKey
from leader.protocol.events import ElectorEvent, HandoverAnnounced

HEIRS = {"default": "b", "reports": "c"}
ELECTIONS = ("default", "reports")


class Told(RedisServerClient):
    """An instance that remembers what it was told to announce; a hung one answers nothing."""

    def __init__(self, name: str, *, is_hung: bool = False) -> None:
        configuration = QuorumCompatibilityKey(1, "list", 1000)
        super().__init__(name, "redis://127.0.0.1:1", cluster="c", node="a", configuration=configuration)
        self.told: list[HandoverAnnouncement] = []
        self.is_hung = is_hung

    async def announce(self, announcement: HandoverAnnouncement, timeout_ns: int) -> None:
        self.told.append(announcement)
        if self.is_hung:
            await asyncio.sleep(timeout_ns / 1e9)
            raise RedisNoReplyError(
                explain_timeout(RedisErrorContext("x", "127.0.0.1:1", "test"), "answering", timeout_ns)
            )


class Place:
    """A herald of node a with some instances, and what came of what it heard."""

    def __init__(self, *instances: Told, round_trip_ns: int | None = 1_000_000) -> None:
        self.fed: list[tuple[str, ElectorEvent]] = []
        self.passed_on = 0
        self.instances = instances
        lanes: dict[str, RedisElectionWorker] = {}
        around = RedisElectionWorkerContext(
            feed=lambda _: None,
            registration=lambda: "",
            on_reply=lambda _lane: None,
            on_registry=lambda _name, _found: None,
            rotation=NodeRegistryReadRotation(lanes, 1_000_000_000),
            event_bus=AgentEventBus("a"),
            lease_ns=1_000_000_000,
        )
        lanes |= {instance.name: RedisElectionWorker(instance, around) for instance in instances}
        if round_trip_ns is not None:
            for lane in lanes.values():
                lane.round_trips.add(round_trip_ns)
        self.hand_overs = HandoverAnnouncer("a", lanes, self._feed, self._pass_on, 1_000_000_000)

    def _feed(self, events: Sequence[tuple[str, ElectorEvent]]) -> None:
        self.fed += events

    def _pass_on(self) -> None:
        self.passed_on += 1


async def test_one_nearby_server_carries_the_announcement() -> None:
    """The release does not wait for it, even if that server hangs."""
    place = Place(Told("x", is_hung=True), Told("y"))
    await place.hand_overs.announce(HEIRS)
    assert [one.told for one in place.instances] == [[HandoverAnnouncement("a", HEIRS)], []]


@pytest.mark.parametrize("round_trip_ns", [None, MAX_ROUND_TRIP_NS + 1], ids=["never answered", "far away"])
async def test_an_instance_that_is_not_near_is_kept_free_for_the_release(round_trip_ns: int | None) -> None:
    """Nothing is announced there, and nothing waited for."""
    place = Place(Told("x"), round_trip_ns=round_trip_ns)
    await place.hand_overs.announce(HEIRS)
    assert place.instances[0].told == []


async def test_where_nobody_follows_nothing_is_announced() -> None:
    """As when a node stops that leads nothing."""
    place = Place(Told("x"))
    await place.hand_overs.announce({})
    assert place.instances[0].told == []


async def test_whoever_is_to_follow_prepares_for_it() -> None:
    """In those elections alone that it has a part in, and that are announced to it."""
    place = Place()
    place.hand_overs.on_announcement(
        ELECTIONS, HandoverAnnouncement("b", {"default": "a", "reports": "c", "unknown": "a"})
    )
    assert place.fed == [("default", HandoverAnnounced())]
    assert place.passed_on == 0


async def test_uninvolved_nodes_pause_their_subscriptions() -> None:
    """Their elections get no event."""
    place = Place()
    place.hand_overs.on_announcement(ELECTIONS, HandoverAnnouncement("b", HEIRS))
    assert (place.fed, place.passed_on) == ([], 1)


async def test_whoever_hands_over_goes_on_listening() -> None:
    """It hears its own announcement, too."""
    place = Place()
    place.hand_overs.on_announcement(ELECTIONS, HandoverAnnouncement("a", HEIRS))
    assert (place.fed, place.passed_on) == ([], 0)
