"""The agent's side of `leader once`: claiming ticks and tracking their runs.

`leader/protocol/tick_claim.py` decides when a tick is won. This module sends the requests, caches the runs
and detects a `once` client that died. Claims for the same job are made one at a time.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from leader import clock
from leader.agent.event_bus import Changes
from leader.agent.run_ledger import RunsShown
from leader.agent.run_reports import Heard, JobLane, Reports
from leader.agent.scheduling import Beats, happens
from leader.agent.shutdown import Guards
from leader.protocol.calls import Holder, Version
from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.quorum import Voters
from leader.protocol.runs import (
    LONGEST_LEDGER,
    ClaimTick,
    Job,
    KnownRun,
    Look,
    Memory,
    Report,
    Run,
    RunState,
    TickAnswer,
    TickCall,
)
from leader.protocol.snapshot import JobView
from leader.protocol.tick_claim import Ask, Decision, Situation, Tick, Wish

RETURN_NS = 5_000_000_000
"""How long a run's `once` client may take to reconnect before the run counts as interrupted."""

LOOK_NS = 60_000_000_000
"""How often all runs are fetched, in addition to Pub/Sub updates."""

LONGEST_LOOK_S = 3.0
"""The timeout for fetching runs. It is independent of the lease because users wait for it."""

Leave = Callable[[], None]


@dataclass(frozen=True, slots=True)
class Quorum:
    """The node name, workers, voters and lease duration shared by all tick claims."""

    node: str
    lanes: Mapping[str, JobLane]
    voters: Voters
    lease_ms: int


@dataclass(frozen=True, slots=True)
class Sight:
    """Callbacks that give the job coordinator the current cluster state.

    In order, they return: this node's holder identity if it leads an election; whether the election is
    draining; the responding servers; the server and version of each recreated record, which signals data
    loss; the live nodes; and the recently seen nodes.
    """

    holder: Callable[[str], Holder | None]
    drains: Callable[[str], bool]
    answering: Callable[[], frozenset[str]]
    renewed: Callable[[], frozenset[tuple[str, Version]]]
    alive: Callable[[], frozenset[str]]
    seen_lately: Callable[[], frozenset[str]]


@dataclass(slots=True)
class Own:
    """A run on this node, with its number of connected `once` clients and the last disconnect time."""

    run: Run
    since: Instant
    connected: int
    lonely_since: Instant


class Jobs:
    """Claim ticks for `once` clients and track the resulting runs."""

    def __init__(self, quorum: Quorum, sight: Sight, guards: Guards, changes: Changes, beats: Beats) -> None:
        self._memory = Memory()
        self.ledger = RunsShown(self._memory)
        self._quorum = quorum
        self._sight = sight
        self._guards = guards
        self._changes = changes
        self._beats = beats
        self._reports = Reports(beats.length_ns, quorum.voters)
        self._ticks: dict[Tick, asyncio.Event] = {}
        self._turns: dict[Job, Tick] = {}
        """The claim that may currently proceed, by job."""
        self._own: dict[str, Own] = {}
        self._asking: set[asyncio.Task[None]] = set()
        self._started_at = clock.now_ns()
        self._stops = False

    # Lifecycle.

    async def run(self) -> None:
        """Run the workers, report delivery and periodic maintenance until cancelled."""
        leave = self._changes.subscribe(self._on_change)
        try:
            async with asyncio.TaskGroup() as group:
                for lane in self._quorum.lanes.values():
                    group.create_task(lane.run(), name=f"jobs {lane.name}")
                group.create_task(self._reports.run(self._quorum.lanes), name="reports")
                group.create_task(self._care(), name="runs")
        finally:
            leave()

    def stop(self) -> None:
        """Abandon undecided claims once they have no request in flight; `once` will retry them."""
        self._stops = True
        self.look_again()

    def _on_change(self, change: Mapping[str, object]) -> None:
        if change["event"] in ("gained", "lost"):
            self.look_again()

    def heard(self, run: Run) -> None:
        """Record a run that a Redis server published."""
        now = clock.now_ns()
        self._memory.notice(run, now)
        self._tell_ticks((run,), now)

    def _learn(self, instance: str, runs: tuple[Run, ...]) -> None:
        """Record the runs in a Redis server's reply."""
        now = clock.now_ns()
        self._memory.show(instance, runs, now)
        self._tell_ticks(runs, now)

    def _tell_ticks(self, runs: tuple[Run, ...], now: Instant) -> None:
        self.ledger.count(runs, now)
        jobs = {(run.job, run.election) for run in runs}
        for tick, event in self._ticks.items():
            if tick.wish.of in jobs:
                for run in runs:
                    if (run.job, run.election) == tick.wish.of:
                        tick.notice(run, now)
                event.set()

    def look_again(self) -> None:
        """Wake all waiting claims so that they check whether they can proceed."""
        for event in self._ticks.values():
            event.set()

    # Ticks.

    async def claim(self, wish: Wish) -> Tick | None:
        """Try to claim a tick and return the decided claim, or None if the agent stops first."""
        now = clock.now_ns()
        tick = Tick(wish, self._quorum.voters, self._quorum.lease_ms, now, self._memory)
        event = self._ticks[tick] = asyncio.Event()
        leave: Leave | None = None
        try:
            while not self._is_over(tick):
                event.clear()
                leave = self._advance(tick, leave)
                if not self._is_over(tick):
                    await happens(event, max(0.001, (tick.wake_at - clock.now_ns()) / 1e9))
        finally:
            self._end(tick, leave)
        return tick if tick.decision is not None else None

    def _is_over(self, tick: Tick) -> bool:
        return tick.decision is not None or (self._stops and not tick.is_at_stake)

    def _advance(self, tick: Tick, leave: Leave | None) -> Leave | None:
        """Send the claim's due requests, and block handovers while it may still win."""
        asks = tick.step(self._around(tick), clock.now_ns())
        for ask in asks:
            task = asyncio.create_task(self._carry(tick, ask))
            self._asking.add(task)
            task.add_done_callback(self._asking.discard)
        if tick.is_at_stake and leave is None:
            return self._guards.join(tick.wish.election, lambda _change: None)
        if leave is not None and not tick.is_at_stake:
            leave()
            return None
        return leave

    def _around(self, tick: Tick) -> Situation:
        may_claim = tick.is_at_stake or not self._sight.drains(tick.wish.election)
        holder = self._sight.holder(tick.wish.election) if may_claim else None
        if holder is not None and self._turns.setdefault(tick.wish.of, tick) is not tick:
            holder = None
        return Situation(holder, self._sight.answering(), self._sight.alive(), self._sight.seen_lately())

    async def _carry(self, tick: Tick, ask: Ask) -> None:
        heard = await self._quorum.lanes[ask.instance].ask(TickCall(tick.wish.job, ask.operation))
        now = clock.now_ns()
        if heard is None:
            tick.miss(ask.instance, now)
        else:
            self._learn(ask.instance, heard.answer.runs)
            tick.hear(ask.instance, heard.process, heard.answer, now)
        if tick in self._ticks:
            self._ticks[tick].set()
        elif isinstance(ask.operation, ClaimTick):
            self._give_up(tick)

    def _end(self, tick: Tick, leave: Leave | None) -> None:
        del self._ticks[tick]
        if self._turns.get(tick.wish.of) is tick:
            del self._turns[tick.wish.of]
            self.look_again()
        if leave is not None:
            leave()
        if tick.decision is Decision.YOURS:
            self._begin(tick)
        else:
            self._give_up(tick)

    def _begin(self, tick: Tick) -> None:
        now, term = clock.now_ns(), tick.term
        run = tick.wish.run(RunState.RUNNING, term, (now - tick.called_at) // NS_PER_MS)
        self._own[run.nonce] = Own(run, tick.called_at, 0, now)
        self._memory.keep(run, tick.called_at)
        self._changes.tell(
            "tick-claimed",
            "a scheduled run was claimed",
            election=run.election,
            job=run.job,
            term=term,
            nonce=run.nonce,
        )

    def _give_up(self, tick: Tick) -> None:
        """Report the outcome of a tick that did not start here, if other nodes need it."""
        report = tick.report(clock.now_ns())
        if report is not None:
            self._put(report, tick.called_at)

    def _put(self, report: Report, since: Instant) -> asyncio.Event:
        self._memory.keep(report.run, since)
        self.ledger.count((report.run,), clock.now_ns())
        return self._reports.put(report, since)

    # Runs.

    def connect(self, run: Run) -> Leave:
        """Mark a run's `once` client as connected until the returned function is called.

        The client uses a separate connection for this, so the run's result may have arrived already.
        """
        now = clock.now_ns()
        known = self._memory.find(run)
        if known is not None and known.run.state.is_end:
            return lambda: None
        own = self._own.setdefault(run.nonce, Own(run, now - run.age_ms * NS_PER_MS, 0, now))
        own.connected += 1
        self._put(Report(replace(own.run, state=RunState.RUNNING)), own.since)

        def leave() -> None:
            own.connected -= 1
            own.lonely_since = clock.now_ns()

        return leave

    def ended(self, run: Run) -> asyncio.Event:
        """Report a run's result; return an event that is set once a majority has stored it."""
        own = self._own.pop(run.nonce, None)
        self._changes.tell(
            "job-ended", "a job has ended", job=run.job, state=str(run.state), code=run.code, nonce=run.nonce
        )
        return self._put(Report(run), own.since if own else clock.now_ns() - run.age_ms * NS_PER_MS)

    async def _care(self) -> None:
        """Refresh all runs periodically and mark those without a client as interrupted.

        Data loss also triggers a refresh: the recreated lease record lasts a whole lease, so it cannot be
        missed. A server that does not reply is retried.
        """
        looked_at: Instant = 0
        cared_for: frozenset[tuple[str, Version]] = frozenset()
        while True:
            now, renewed = clock.now_ns(), self._sight.renewed()
            if now - looked_at > LOOK_NS or renewed - cared_for:
                answering = await self.look()
                looked_at = now if self._quorum.voters.spare(answering) >= 0 else 0
                cared_for = frozenset(one for one in renewed if one in cared_for or one[0] in answering)
            for own in tuple(self._own.values()):
                if not own.connected and now - own.lonely_since > RETURN_NS:
                    del self._own[own.run.nonce]
                    self._put(Report(replace(own.run, state=RunState.INTERRUPTED)), own.since)
            if now - self._started_at > RETURN_NS:
                self._interrupt_forgotten(now)
            await self._beats.next(min(RETURN_NS, self._beats.length_ns))

    def _interrupt_forgotten(self, now: Instant) -> None:
        """Mark runs from before a restart as interrupted if their clients have not reconnected.

        Undecided claims are excluded, since they may still start.
        """
        known = self._own.keys() | {tick.wish.nonce for tick in self._ticks}
        for lost in self._memory.forsaken(self._quorum.node, known, now - RETURN_NS):
            self._put(Report(replace(lost.run, state=RunState.INTERRUPTED)), lost.since)

    # Queries.

    def running(self, election: str) -> tuple[str, ...]:
        """Return the names of the election's jobs that are running or about to start on this node."""
        owned = {own.run.job for own in self._own.values() if own.run.election == election}
        owned |= {
            run.job
            for run in (known.run for known in self._memory.all())
            if (run.node, run.election, run.state) == (self._quorum.node, election, RunState.RUNNING)
        }
        claiming = {
            tick.wish.job for tick in self._ticks if tick.wish.election == election and tick.is_at_stake
        }
        return tuple(sorted(owned | claiming))

    async def look(self, job: str = "") -> Collection[str]:
        """Fetch the runs of one job or all jobs from every server; return the servers that replied."""
        lanes = self._quorum.lanes
        heard = await asyncio.gather(*(_looked(lane, job) for lane in lanes.values()))
        answers = {name: a.answer for name, a in zip(lanes, heard, strict=True) if a is not None}
        for name, answer in answers.items():
            self._learn(name, answer.runs)
        if self._quorum.voters.spare(answers) >= 0:
            self._memory.forget_missed((run.nonce for a in answers.values() for run in a.runs), job)
        if not job:
            self._write_again(answers.values())
        return answers.keys()

    def _write_again(self, answers: Iterable[TickAnswer]) -> None:
        """Resend this node's runs if a server lost them, so that no late node starts one again."""
        for answer in answers:
            for known in self._memory.own_news(self._quorum.node, answer.runs):
                self._reports.put(Report(known.run), known.since)

    def led(self) -> Iterator[tuple[Job, list[KnownRun]]]:
        """Return the recent runs of each job whose election this node leads."""
        jobs = [job for job in self._memory.jobs() if self._sight.holder(job[1])]
        return self.ledger.last_runs(jobs, self._sight.alive())

    def views(self, only: str = "", most: int = LONGEST_LEDGER) -> tuple[JobView, ...]:
        """Return the jobs for display, each with up to `limit` recent runs."""
        return self.ledger.views(self._sight.alive(), clock.now_ns(), only, most)


async def _looked(lane: JobLane, job: str) -> Heard | None:
    """Fetch the runs of one job or all jobs from a server; return None on failure or timeout."""
    try:
        async with asyncio.timeout(LONGEST_LOOK_S):
            return await lane.ask(TickCall(job, Look()))
    except TimeoutError:
        return None
