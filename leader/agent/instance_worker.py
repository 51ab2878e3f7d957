"""The way to one instance: its calls wait here, and go out together, one script call at a time.

Each instance has a lane and a task of its own, so a hung one never delays another. Calls of all elections
that fall due at one moment travel in one script call. Whatever happens, each call is answered with
`Replied` or `CallUnanswered`: what that means is the elector's business.
"""

import asyncio
import logging
from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import accumulate
from random import SystemRandom
from typing import Protocol

from leader import clock
from leader.agent.logs import Changes, log
from leader.instances.instance import Instance
from leader.instances.problems import Ineligible, NoAnswer, Problem
from leader.protocol.calls import Call, Registration, Release, Reply, Take
from leader.protocol.events import NS_PER_MS, CallUnanswered, Event, Instant, Replied
from leader.server.source import Histogram


class Reader(Protocol):
    """What reads an instance's registry; `problem` is why the instance does not answer, if it does not."""

    problem: Problem | None

    def wake(self) -> None:
        """Ask whether it is its turn."""


class ReadingTurns:
    """At which instance the registry is read now: at one a beat, each in turn, those that answer first.

    Every node registers at every instance that it reaches, so each of them shows all but those that have
    trouble; a node that reaches few is seen when the turn comes to one of those. To read all of them at every
    beat would cost an instance more than a core for a thousand nodes.
    """

    def __init__(self, readers: Mapping[str, Reader], beat_ns: int) -> None:
        self._readers = readers
        self._shortest_ns = beat_ns * 3 // 4
        self._turn = ""
        self._began: Instant | None = None
        self._waits = False
        """Whether nobody has begun with this turn."""

    def takes(self, name: str) -> bool:
        """Whether this one is to read now; true once each turn."""
        now = clock.now_ns()
        if self._began is None or now - self._began > self._shortest_ns:
            self._pass_on(now)
        if name != self._turn or not self._waits:
            return False
        self._waits = False
        return True

    def failed(self, name: str) -> None:
        """Give the turn to another one that answers, if any."""
        if name == self._turn and any(reader.problem is None for reader in self._readers.values()):
            self._pass_on(clock.now_ns())

    def _pass_on(self, now: Instant) -> None:
        names = list(self._readers)
        after = names.index(self._turn) + 1 if self._turn else SystemRandom().randrange(len(names))
        order = names[after:] + names[:after]
        self._turn = next((name for name in order if self._readers[name].problem is None), order[0])
        self._began, self._waits = now, True
        self._readers[self._turn].wake()


REMEMBERED = 200
BOUNDS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)
"""From a server next door to the patience of a lease of 25 s."""
NS_PER_S = 1_000_000_000


class RoundTrips:
    """The last round trips, nanoseconds each."""

    def __init__(self) -> None:
        self._last: deque[int] = deque(maxlen=REMEMBERED)
        self._counts = [0] * (len(BOUNDS_S) + 1)
        self._total_ns = 0

    def add(self, round_trip_ns: int) -> None:
        """Take in one more."""
        self._last.append(round_trip_ns)
        self._counts[bisect_left(BOUNDS_S, round_trip_ns / NS_PER_S)] += 1
        self._total_ns += round_trip_ns

    @property
    def histogram(self) -> Histogram:
        """All of them since the start."""
        *sums, count = accumulate(self._counts)
        return Histogram(tuple(zip(BOUNDS_S, sums, strict=True)), count, self._total_ns / NS_PER_S)

    def last_ns(self, most: int) -> list[int]:
        """At most so many of the last ones, the newest last."""
        return list(self._last)[-most:]

    @property
    def median_ns(self) -> int | None:
        """What half of them took at most; None before the first."""
        return self._at_most(50)

    @property
    def p99_ns(self) -> int | None:
        """What all but one of a hundred took at most; None before the first."""
        return self._at_most(99)

    def _at_most(self, percent: int) -> int | None:
        if not self._last:
            return None
        in_order = sorted(self._last)
        return in_order[(len(in_order) * percent - 1) // 100]


Feed = Callable[[Iterable[tuple[str, Event]]], None]
FAREWELL = "-"
"""The registration that removes this node's entry."""


@dataclass(frozen=True, slots=True)
class SharedByLanes:
    """What every lane of one agent shares.

    `feed` takes events, each with its election; `registration` gives this node's entry; `heard` is called at
    every reply, `learned` with the registry of an instance, by its name; `rota` says when that is read.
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
        """How long an answer is waited for (rule R3)."""
        return self.lease_ns // 10

    @property
    def beat_ns(self) -> int:
        """How often each instance is called (rule R3)."""
        return self.lease_ns // 3


class Lane:
    """The calls to one instance, and how it last answered."""

    def __init__(self, instance: Instance, around: SharedByLanes) -> None:
        self.instance = instance
        self.process = ""
        self.problem: Problem | None = None
        self.answered_at: Instant | None = None
        self.round_trips = RoundTrips()
        self.errors: Counter[str] = Counter()
        """Calls without a vote since the start, by the kind of their problem."""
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
        """Why the registry could not be read, if it could not the last time."""

    @property
    def name(self) -> str:
        """The instance's name."""
        return self.instance.name

    def answers(self, now: Instant) -> bool:
        """Whether the instance voted within the last lease and has no problem now."""
        if self.problem is not None or self.answered_at is None:
            return False
        return now - self.answered_at < self._around.lease_ns

    def put(self, call: Call) -> None:
        """Send this call with the next script call."""
        self._queue.append(call)
        self._idle.clear()
        self._wanted.set()

    def leave(self) -> None:
        """Take this node out of the registry, with the next call or by one of its own."""
        self._leaving = self._has_left = True
        self._idle.clear()
        self._wanted.set()

    @property
    def is_idle(self) -> bool:
        """Whether nothing waits to be sent or answered."""
        return self._idle.is_set()

    def wake(self) -> None:
        """Read the registry, if it is this one's turn."""
        self._wanted.set()

    async def drained(self) -> None:
        """Return when nothing waits to be sent or answered."""
        await self._idle.wait()

    async def run(self) -> None:
        """Carry calls until cancelled."""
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
        """Learn who is there; what keeps an instance from showing it is told once, and costs no vote."""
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
        """Whether it is time to register again: about once a beat, and never after the farewell.

        Nor while a claim or a hand-over waits for the answer: the registry may be read after a registration.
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
            "instance-back", f"instance {self.name} votes again", instance=self.name, after_ms=silent_ms
        )


def _is_waited_for(call: Call) -> bool:
    """Whether nobody leads until it is answered: it is of a claim, or hands a leadership over."""
    operation = call.operation
    return isinstance(operation, Release) or (isinstance(operation, Take) and not operation.sitting)


def answering(lanes: Mapping[str, Lane], now: Instant) -> list[Lane]:
    """The lanes whose instances answer at this moment."""
    return [lane for lane in lanes.values() if lane.answers(now)]
