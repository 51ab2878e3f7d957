"""Real request workers on model Redis servers, for tests in virtual time."""

import asyncio
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.base.event_bus import AgentEventBus
from leader.election.rules.calls import HeartbeatReply, LeaseRequest, RawNodeRegistryEntry
from leader.election.rules.events import ElectorEvent
from leader.election.worker import (
    FeedEvents,
    NodeRegistryReadRotation,
    RedisElectionWorker,
    RedisElectionWorkerContext,
)
from leader.redis_client.failures import (
    RedisFailure,
    RedisFailureKind,
    RedisNoReplyError,
    RedisRefusalError,
    RedisRequestError,
)
from tests.rules.driver import CONFIGURATION, HEARTBEAT_MS, LEASE_MS
from tests.simulation.instance import ModelInstance, Request
from tests.unit.election.virtual_time import settle, sleep_ms

REGISTRATION = "here I am"
PREFETCH = (("HGETALL", "nodes"),)
TIMEOUT = RedisNoReplyError(RedisFailure(RedisFailureKind.TIMEOUT, "no reply"))
REFUSAL = RedisRefusalError(RedisFailure(RedisFailureKind.REPLICA, "a replica"))


@dataclass(frozen=True)
class SentHeartbeat:
    """What a worker has sent in one round trip."""

    calls: list[LeaseRequest]
    registration: str
    prefetch: Sequence[tuple[str, ...]]


class FakeServer:
    """A model Redis server, in place of both a worker's `HeartbeatSender` and that sender's client.

    Each request takes `delay_ms`, and then raises `error`, if any.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.instance = self
        self.model = ModelInstance(name)
        self.delay_ms = 0
        self.error: RedisRequestError | None = None
        self.round_trip_ns: int | None = None
        self.heartbeats: list[SentHeartbeat] = []
        self.pauses_s: list[float] = []

    async def send(
        self, calls: list[LeaseRequest], *, registration: str, prefetch: Sequence, **_options: object
    ) -> HeartbeatReply:
        self.heartbeats.append(SentHeartbeat(calls, registration, prefetch))
        await sleep_ms(self.delay_ms)
        if self.error:
            raise type(self.error)(self.error.failure)
        self.round_trip_ns = self.delay_ms * MILLISECOND_NS
        request = Request(CONFIGURATION, "a", tuple(calls), registration)
        return self.model.execute(request, clock.wall_ms()).reply

    def pause_notices(self, duration_s: float) -> None:
        self.pauses_s.append(duration_s)


class FakeRegistrySource:
    """A registry that counts its reads by server. They take `delay_ms`, and fail where `errors` says."""

    def __init__(self) -> None:
        self.reads: Counter[str] = Counter()
        self.errors: dict[str, RedisRequestError] = {}
        self.delay_ms = 0

    def prefetch_commands(self, _instance: FakeServer) -> Sequence[tuple[str, ...]]:
        return PREFETCH

    async def read(self, instance: FakeServer) -> tuple[RawNodeRegistryEntry, ...]:
        self.reads[instance.name] += 1
        await sleep_ms(self.delay_ms)
        if error := self.errors.get(instance.name):
            raise type(error)(error.failure)
        return ()


class RunningWorkers:
    """The workers of node a, one for each name. They run until the test ends.

    Without `feed`, their events are collected in `events`.
    """

    def __init__(self, names: Iterable[str] = "x", feed: FeedEvents | None = None) -> None:
        self.servers = {name: FakeServer(name) for name in names}
        self.workers: dict[str, RedisElectionWorker] = {}
        self.registry = FakeRegistrySource()
        self.event_bus = AgentEventBus("a")
        self.events: list[tuple[str, ElectorEvent]] = []
        self.replies: list[tuple[str, int]] = []
        """The process of each server that has replied, and the number of events before that."""
        self.registry_sources: list[str] = []
        """The server of each successful registry read."""
        context = RedisElectionWorkerContext(
            feed=feed or self.events.extend,
            registration=lambda: REGISTRATION,
            on_reply=lambda worker: self.replies.append((worker.process, len(self.events))),
            on_registry=lambda name, _entries: self.registry_sources.append(name),
            registry=self.registry,
            rotation=NodeRegistryReadRotation(self.workers, HEARTBEAT_MS * MILLISECOND_NS),
            event_bus=self.event_bus,
            lease_ns=LEASE_MS * MILLISECOND_NS,
        )
        self.workers |= {name: RedisElectionWorker(server, context) for name, server in self.servers.items()}
        self._tasks = [asyncio.create_task(worker.run()) for worker in self.workers.values()]

    async def send(self, *calls: LeaseRequest, to: Iterable[str] = ()) -> None:
        """Send one batch to the named servers, or to all, and wait for the replies."""
        workers = [self.workers[name] for name in to or self.workers]
        for worker in workers:
            for call in calls:
                worker.put(call)
        for worker in workers:
            await worker.wait_idle()
        await settle()

    def published(self, *fields: str) -> list[tuple[object, ...]]:
        """Return the name of each event on the event bus, with the values of these fields that it has."""
        return [
            (event["event"], *(event[field] for field in fields if field in event))
            for event in self.event_bus.recent
        ]
