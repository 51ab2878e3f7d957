"""Delivery of job requests and run reports to the Redis servers.

A report is retried until a majority has stored it, and for a while longer on the other servers: the last
server to remember a run must not remember it as running.
"""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from leader import clock
from leader.agent.scheduling import happens
from leader.instances.instance import Instance
from leader.instances.problems import Ineligible, NoAnswer
from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.quorum import Voters
from leader.protocol.runs import (
    Look,
    Report,
    TickAnswer,
    TickCall,
)

MOST_AT_ONCE = 100
"""The maximum requests per script call, which blocks the server's other clients."""


@dataclass(frozen=True, slots=True)
class Heard:
    """A Redis server's reply to a job request, with the id of the server process."""

    process: str
    answer: TickAnswer


class JobLane:
    """Batch and send job requests to one Redis server."""

    def __init__(self, instance: Instance, patience_ns: int) -> None:
        self.name = instance.name
        self._instance = instance
        self._patience_ns = patience_ns
        self._waiting: list[tuple[TickCall, asyncio.Future[Heard | None]]] = []
        self._wanted = asyncio.Event()

    async def ask(self, call: TickCall) -> Heard | None:
        """Send a request and return the reply; after None it may or may not have executed (rule R8)."""
        future: asyncio.Future[Heard | None] = asyncio.get_running_loop().create_future()
        self._waiting.append((call, future))
        self._wanted.set()
        return await future

    async def run(self) -> None:
        """Send queued requests until cancelled."""
        while True:
            await self._wanted.wait()
            self._wanted.clear()
            while self._waiting:
                batch, self._waiting = self._waiting[:MOST_AT_ONCE], self._waiting[MOST_AT_ONCE:]
                heard = await self._carry([call for call, _ in batch])
                for (_, future), answer in zip(batch, heard, strict=True):
                    if not future.done():
                        future.set_result(answer)

    async def _carry(self, calls: Sequence[TickCall]) -> Sequence[Heard | None]:
        """Send a batch and return the replies. Only reads are sent until the server's clock is known.

        Otherwise a write delayed in a hung server would be dated by the time of its execution.
        """
        knows_clock = self._instance.wall_ms() > 0
        going = [call for call in calls if knows_clock or isinstance(call.operation, Look)]
        if not going:
            return [None] * len(calls)
        try:
            reply = await self._instance.call_jobs(going, timeout_ns=self._patience_ns)
        except (NoAnswer, Ineligible):
            return [None] * len(calls)
        answers = iter(reply.answers)
        return [Heard(reply.process, next(answers)) if call in going else None for call in calls]


PATIENCE_NS = 60_000_000_000
"""How long to retry an unresponsive server with a report that a majority has stored."""

MOST = 1000
"""The maximum number of pending reports; beyond it the oldest is dropped."""


@dataclass(slots=True)
class Waiting:
    """A run report and the Redis servers that have stored it."""

    report: Report
    since: Instant
    told: set[str] = field(default_factory=set)
    written: asyncio.Event = field(default_factory=asyncio.Event)
    """Set once a majority has stored this report or the one that replaced it."""
    put_at: Instant = field(default_factory=clock.now_ns)


class Reports:
    """Deliver run reports to all Redis servers, with retries."""

    def __init__(self, beat_ns: int, voters: Voters) -> None:
        self._voters = voters
        self._beat_s = beat_ns / 1e9
        self._waiting: dict[str, Waiting] = {}
        self._wanted = {instance: asyncio.Event() for instance in voters.instances}
        """Per server, set when a new report is queued."""

    def put(self, report: Report, since: Instant) -> asyncio.Event:
        """Queue a report unless a later one is pending; return an event set once a majority has it."""
        waiting, nonce = Waiting(report, since), report.run.nonce
        before = self._waiting.get(nonce)
        if before is not None:
            if before.report.run.state.rank > report.run.state.rank:
                return before.written
            # Move the waiters to the newer report, so that the older one cannot wake them.
            waiting.written, before.written = before.written, asyncio.Event()
            waiting.written.clear()
            del self._waiting[nonce]
        self._waiting[nonce] = waiting
        if len(self._waiting) > MOST:
            del self._waiting[next(iter(self._waiting))]
        for wanted in self._wanted.values():
            wanted.set()
        return waiting.written

    @property
    def are_told(self) -> bool:
        """Whether no report is pending."""
        return not self._waiting

    async def run(self, lanes: Mapping[str, JobLane]) -> None:
        """Deliver reports until cancelled, with one task per server so that none blocks another."""
        async with asyncio.TaskGroup() as group:
            for lane in lanes.values():
                group.create_task(self._tell(lane), name=f"reports {lane.name}")

    async def _tell(self, lane: JobLane) -> None:
        """Send new reports to one server, and retry failed ones at each heartbeat."""
        wanted = self._wanted[lane.name]
        while True:
            await happens(wanted, self._beat_s if self._untold(lane) else None)
            wanted.clear()
            await asyncio.gather(*(self._write(lane, waiting) for waiting in self._untold(lane)))
            self._drop_told()

    def _untold(self, lane: JobLane) -> list[Waiting]:
        return [waiting for waiting in self._waiting.values() if lane.name not in waiting.told]

    async def _write(self, lane: JobLane, waiting: Waiting) -> None:
        age_ms = (clock.now_ns() - waiting.since) // NS_PER_MS
        report = replace(waiting.report, run=replace(waiting.report.run, age_ms=age_ms))
        if await lane.ask(TickCall(report.run.job, report)) is None:
            return
        waiting.told.add(lane.name)
        if self._voters.spare(waiting.told) >= 0:
            waiting.written.set()

    def _drop_told(self) -> None:
        """Drop the reports that all servers have, or that a majority has after the retry period."""
        long_ago = clock.now_ns() - PATIENCE_NS
        self._waiting = {
            nonce: waiting
            for nonce, waiting in self._waiting.items()
            if not waiting.told >= self._wanted.keys()
            and not (waiting.written.is_set() and waiting.put_at < long_ago)
        }
