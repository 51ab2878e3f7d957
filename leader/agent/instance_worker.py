"""The request queue of one Redis server.

Each server has its own worker task, so a hung one never delays another. Requests of all elections that are
due together share one script call. Every request produces exactly one event, a reply or a failure, which
the elector interprets.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from random import SystemRandom
from typing import Protocol

from leader import clock
from leader.agent.event_bus import Changes
from leader.agent.latency import RoundTrips
from leader.agent.logs import log
from leader.instances.instance import Instance
from leader.instances.problems import Ineligible, NoAnswer, Problem
from leader.protocol.calls import Call, Registration, Release, Reply, Take
from leader.protocol.events import NS_PER_MS, CallUnanswered, Event, Instant, Replied


class Reader(Protocol):
    """A worker that can read the node registry. `problem` is its server's current error, if any."""

    problem: Problem | None

    def wake(self) -> None:
        """Wake the worker so that it checks whether it is its turn to read."""


class ReadingTurns:
    """Choose one Redis server per heartbeat to read the node registry from, preferring healthy ones.

    Nodes register on every server they reach, so any one shows all well-connected nodes, and the round
    robin finds the rest. Reading all servers at every heartbeat would cost each more than a core at a
    thousand nodes.
    """

    def __init__(self, readers: Mapping[str, Reader], beat_ns: int) -> None:
        self._readers = readers
        self._shortest_ns = beat_ns * 3 // 4
        self._turn = ""
        self._began: Instant | None = None
        self._waits = False
        """Whether the current turn has not been taken yet."""

    def takes(self, name: str) -> bool:
        """Return whether the named server should be read now; true only once per turn."""
        now = clock.now_ns()
        if self._began is None or now - self._began > self._shortest_ns:
            self._pass_on(now)
        if name != self._turn or not self._waits:
            return False
        self._waits = False
        return True

    def failed(self, name: str) -> None:
        """Pass the turn to a healthy server, if any, after a failed read."""
        if name == self._turn and any(reader.problem is None for reader in self._readers.values()):
            self._pass_on(clock.now_ns())

    def _pass_on(self, now: Instant) -> None:
        names = list(self._readers)
        after = names.index(self._turn) + 1 if self._turn else SystemRandom().randrange(len(names))
        order = names[after:] + names[:after]
        self._turn = next((name for name in order if self._readers[name].problem is None), order[0])
        self._began, self._waits = now, True
        self._readers[self._turn].wake()


Feed = Callable[[Iterable[tuple[str, Event]]], None]
FAREWELL = "-"
"""The registration that removes this node's entry."""


@dataclass(frozen=True, slots=True)
class SharedByLanes:
    """The callbacks and settings shared by all instance workers of an agent.

    `feed` takes (election, event) pairs. `registration` returns this node's registry entry. `on_reply` is
    called after each reply, and `on_registry` with a server's name and registry whenever `rotation` has it
    read.
    """

    feed: Feed
    registration: Callable[[], str]
    heard: Callable[["Lane"], None]
    learned: Callable[[str, tuple[Registration, ...]], None]
    turns: ReadingTurns
    changes: Changes
    lease_ns: int

    @property
    def patience_ns(self) -> int:
        """The timeout of a Redis request (rule R3)."""
        return self.lease_ns // 10

    @property
    def beat_ns(self) -> int:
        """The interval between heartbeats to each Redis server (rule R3)."""
        return self.lease_ns // 3


class Lane:
    """Batch and send election requests to one Redis server, and track its health."""

    def __init__(self, instance: Instance, around: SharedByLanes) -> None:
        self.instance = instance
        self.process = ""
        self.problem: Problem | None = None
        self.answered_at: Instant | None = None
        self.round_trips = RoundTrips()
        self.errors: Counter[str] = Counter()
        """Failed requests since startup, by kind of error."""
        self._around = around
        self._queue: list[Call] = []
        self._wanted = asyncio.Event()
        self._idle = asyncio.Event()
        self._idle.set()
        self._registered_at: Instant | None = None
        self._leaving = False
        self._has_left = False
        self._failing_since: Instant | None = None
        self._unread = ""
        """The error of the last registry read, or empty if it succeeded."""

    @property
    def name(self) -> str:
        """The Redis server's name."""
        return self.instance.name

    def answers(self, now: Instant) -> bool:
        """Return whether the server voted within the last lease and has no current error."""
        if self.problem is not None or self.answered_at is None:
            return False
        return now - self.answered_at < self._around.lease_ns

    def put(self, call: Call) -> None:
        """Queue a request for the next batch."""
        self._queue.append(call)
        self._idle.clear()
        self._wanted.set()

    def leave(self) -> None:
        """Queue the removal of this node from the server's registry."""
        self._leaving = self._has_left = True
        self._idle.clear()
        self._wanted.set()

    @property
    def is_idle(self) -> bool:
        """Whether no request is queued or in flight."""
        return self._idle.is_set()

    def wake(self) -> None:
        """Wake the worker so that it reads the registry if it is its turn."""
        self._wanted.set()

    async def drained(self) -> None:
        """Wait until no request is queued or in flight."""
        await self._idle.wait()

    async def run(self) -> None:
        """Send queued requests until cancelled."""
        while True:
            await self._wanted.wait()
            self._wanted.clear()
            while True:
                if self._queue or self._leaving:
                    calls, self._queue = self._queue, []
                    farewell, self._leaving = self._leaving, False
                    await self._carry(calls, farewell=farewell)
                elif not self._has_left and self._around.turns.takes(self.name):
                    await self._read_registry()
                else:
                    break
            self._idle.set()

    async def _carry(self, calls: list[Call], *, farewell: bool) -> None:
        registers = self._registers(calls)
        reads = registers and self._around.turns.takes(self.name)
        try:
            reply = await self.instance.call(
                calls,
                registration=FAREWELL if farewell else self._around.registration() if registers else "",
                timeout_ns=self._around.patience_ns,
                reads=reads,
            )
        except (NoAnswer, Ineligible) as error:
            self._fail(calls, error.problem)
            if reads:
                self._around.turns.failed(self.name)
        else:
            if registers:
                self._registered_at = clock.now_ns()
            self._succeed(calls, reply)
            if reads:
                await self._read_registry()

    async def _read_registry(self) -> None:
        """Read the node registry. A failure is logged once and does not affect the server's vote."""
        try:
            found = await self.instance.read_registry(timeout_ns=self._around.patience_ns)
        except (NoAnswer, Ineligible) as error:
            if self.problem is None and error.problem.sentence != self._unread:
                log.warning("the registry cannot be read: %s", error.problem.sentence)
            self._unread = error.problem.sentence
            self._around.turns.failed(self.name)
        else:
            self._unread = ""
            self._around.learned(self.name, found)

    def _registers(self, calls: Iterable[Call]) -> bool:
        """Return whether to refresh this node's entry: about once per heartbeat, until it deregisters.

        Claims and handovers never include it, because the registry read that may follow would delay them.
        """
        if self._has_left or any(map(_is_waited_for, calls)):
            return False
        since = self._registered_at
        return since is None or clock.now_ns() - since > self._around.beat_ns * 3 // 4

    def _succeed(self, calls: list[Call], reply: Reply) -> None:
        self.process = reply.process
        self.answered_at = clock.now_ns()
        self.round_trips.add(self.instance.round_trip_ns or 0)
        self._tell_recovery()
        self._around.heard(self)
        own_wall_ms = clock.wall_ms()
        self._around.feed(
            (
                call.election,
                Replied(
                    instance=self.name,
                    nonce=call.nonce,
                    process=reply.process,
                    wall_ms=reply.wall_ms,
                    own_wall_ms=own_wall_ms,
                    configuration=reply.configuration,
                    configured_by=reply.configured_by,
                    answer=answer,
                ),
            )
            for call, answer in zip(calls, reply.answers, strict=True)
        )

    def _fail(self, calls: list[Call], problem: Problem) -> None:
        if self._failing_since is None:
            self._failing_since = clock.now_ns()
        self.errors[str(problem.kind)] += 1
        if self.problem is None or self.problem.kind != problem.kind:
            self._around.changes.tell(
                "instance-lost",
                problem.sentence,
                level=logging.WARNING,
                instance=self.name,
                kind=str(problem.kind),
            )
        self.problem = problem
        self._around.feed((call.election, CallUnanswered(self.name, call.nonce)) for call in calls)

    def _tell_recovery(self) -> None:
        if self.problem is None:
            return
        self.problem = None
        silent_ms = (clock.now_ns() - (self._failing_since or clock.now_ns())) // NS_PER_MS
        self._failing_since = None
        self._around.changes.tell(
            "instance-back", f"Redis server {self.name} votes again", instance=self.name, after_ms=silent_ms
        )


def _is_waited_for(call: Call) -> bool:
    """Return whether the request is a claim or release, during which the election has no leader."""
    operation = call.operation
    return isinstance(operation, Release) or (isinstance(operation, Take) and not operation.sitting)


def answering(lanes: Mapping[str, Lane], now: Instant) -> list[Lane]:
    """Return the workers whose Redis servers are currently responding."""
    return [lane for lane in lanes.values() if lane.answers(now)]
