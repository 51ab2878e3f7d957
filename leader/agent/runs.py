"""The agent's part in `leader once`: it claims ticks while it leads, waits while it does not, keeps the runs.

When a tick is won is decided in `leader/protocol/tick_claim.py`; this file asks the instances, keeps the
memory, and notices when a `once` dies. Calls of one job claim one after the other. What must still be written
about runs is sent until a majority has it, however long that takes, and to the others for a while longer: who
alone remembers a run must not remember it as running.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice

from leader import clock
from leader.agent.logs import Changes
from leader.agent.scheduling import Beats, happens
from leader.agent.shutdown import Guards
from leader.agent.view import job_view
from leader.instances.instance import Instance
from leader.instances.problems import Ineligible, NoAnswer
from leader.protocol.calls import Holder, Version
from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.quorum import Voters
from leader.protocol.runs import (
    LONGEST_LEDGER,
    MOST_JOBS,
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

MOST_AT_ONCE = 100
"""Calls in one script call: an instance serves nobody else meanwhile."""


@dataclass(frozen=True, slots=True)
class Heard:
    """An answer, and the process that gave it."""

    process: str
    answer: TickAnswer


class JobLane:
    """The calls about jobs to one instance."""

    def __init__(self, instance: Instance, patience_ns: int) -> None:
        self.name = instance.name
        self._instance = instance
        self._patience_ns = patience_ns
        self._waiting: list[tuple[TickCall, asyncio.Future[Heard | None]]] = []
        self._wanted = asyncio.Event()

    async def ask(self, call: TickCall) -> Heard | None:
        """What the instance answers; None if it did not in time, whether it did it or not (rule R8)."""
        future: asyncio.Future[Heard | None] = asyncio.get_running_loop().create_future()
        self._waiting.append((call, future))
        self._wanted.set()
        return await future

    async def run(self) -> None:
        """Carry calls until cancelled."""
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
        """The answers to those that may go; while the instance's clock is not known, only looks may.

        A call that waits in a hung server would else be of the moment at which it is carried out.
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


MOST_TOLD = 2 * MOST_JOBS * LONGEST_LEDGER
COUNTED = tuple(state for state in RunState if state not in (RunState.RUNNING, RunState.TAKEN))


class RunsShown:
    """What became of ticks, as this node knows it."""

    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self._began = clock.now_ns()
        self._told: dict[str, int] = {}
        """The rank of the last news of each run, by nonce: an instance may show what is forgotten here."""
        self.counts: dict[str, Counter[RunState]] = {}
        """What became of ticks since this node's start, by job; with too many jobs, the first are dropped."""

    def count(self, runs: Iterable[Run], now: Instant) -> None:
        """Count what is news of runs that were seen now: not what was over before this node's start."""
        for run in runs:
            counts = self.counts.setdefault(run.job, Counter(dict.fromkeys(COUNTED, 0)))
            if len(self.counts) > MOST_JOBS:
                del self.counts[next(iter(self.counts))]
            told = self._told.pop(run.nonce, None)
            is_news = told is None or told < run.state.rank
            is_recent = told is not None or now - run.age_ms * NS_PER_MS >= self._began
            self._told[run.nonce] = max(told or 0, run.state.rank)
            if len(self._told) > MOST_TOLD:
                del self._told[next(iter(self._told))]
            if run.state in COUNTED and is_news and is_recent:
                counts[run.state] += 1

    def views(
        self, alive: Collection[str], now: Instant, only: str = "", most: int = LONGEST_LEDGER
    ) -> tuple[JobView, ...]:
        """The jobs for display, sorted by name, each with its last runs, at most so many.

        What runs on a node that is not alive was interrupted; what another call's run has taken is not shown.
        """
        jobs = [job for job in self._memory.jobs() if only in ("", job[0])]
        return tuple(job_view(job, runs, now, most) for job, runs in self.last_runs(jobs, alive))

    def last_runs(self, jobs: Iterable[Job], alive: Collection[str]) -> Iterator[tuple[Job, list[KnownRun]]]:
        """These jobs, each with its last runs, the newest first, as they are to be shown."""
        for job in jobs:
            known = (known for known in self._memory.of(*job) if known.run.state is not RunState.TAKEN)
            runs = [_as_shown(one, alive) for one in islice(known, LONGEST_LEDGER)]
            if runs:
                yield job, runs


def _as_shown(known: KnownRun, alive: Collection[str]) -> KnownRun:
    run = known.run
    if run.state is not RunState.RUNNING or run.node in alive:
        return known
    return replace(known, run=replace(run, state=RunState.INTERRUPTED))


PATIENCE_NS = 60_000_000_000
"""How long an instance that does not answer is told what a majority has."""

MOST = 1000
"""Reports that wait: the oldest is given up for one more."""


@dataclass(slots=True)
class Waiting:
    """One report, since when it is true, and which instances have it."""

    report: Report
    since: Instant
    told: set[str] = field(default_factory=set)
    written: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when a majority has this report, or, if it was replaced, a later one."""
    put_at: Instant = field(default_factory=clock.now_ns)


class Reports:
    """All reports of one agent that are on their way."""

    def __init__(self, beat_ns: int, voters: Voters) -> None:
        self._voters = voters
        self._beat_s = beat_ns / 1e9
        self._waiting: dict[str, Waiting] = {}
        self._wanted = {instance: asyncio.Event() for instance in voters.instances}
        """Set when there is news for an instance."""

    def put(self, report: Report, since: Instant) -> asyncio.Event:
        """Write this down, unless later news of the run is on its way; the event: a majority has the news."""
        waiting, nonce = Waiting(report, since), report.run.nonce
        before = self._waiting.get(nonce)
        if before is not None:
            if before.report.run.state.rank > report.run.state.rank:
                return before.written
            # whoever waits for the older news waits for the newer, and is not woken by the older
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
        """Whether nothing is left to be told."""
        return not self._waiting

    async def run(self, lanes: Mapping[str, JobLane]) -> None:
        """Tell every instance, until cancelled; one that hangs holds up no other."""
        async with asyncio.TaskGroup() as group:
            for lane in lanes.values():
                group.create_task(self._tell(lane), name=f"reports {lane.name}")

    async def _tell(self, lane: JobLane) -> None:
        """Tell an instance what is news, and what it did not take once a beat."""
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
        """Forget what every instance has, and what a majority has had for long."""
        long_ago = clock.now_ns() - PATIENCE_NS
        self._waiting = {
            nonce: waiting
            for nonce, waiting in self._waiting.items()
            if not waiting.told >= self._wanted.keys()
            and not (waiting.written.is_set() and waiting.put_at < long_ago)
        }


RETURN_NS = 5_000_000_000
"""How long a run whose `once` is not connected may take to come back, before it counts as interrupted."""

LOOK_NS = 60_000_000_000
"""How often everything is looked at, beside what is published."""

LONGEST_LOOK_S = 3.0
"""How long an instance that hangs may hold up a look: people wait for it, whatever the lease."""

Leave = Callable[[], None]


@dataclass(frozen=True, slots=True)
class Quorum:
    """What all ticks of one agent share: its name, the instances by name, the lease in milliseconds."""

    node: str
    lanes: Mapping[str, JobLane]
    voters: Voters
    lease_ms: int


@dataclass(frozen=True, slots=True)
class Sight:
    """What this agent sees of the world at the moment of asking.

    Its leadership of an election, if it leads; whether no new job may start under it; the instances that are
    not silent; the records that were just written anew, each by its instance and version, for there data may
    be lost; the nodes that live, and those that did a while ago.
    """

    holder: Callable[[str], Holder | None]
    drains: Callable[[str], bool]
    answering: Callable[[], frozenset[str]]
    renewed: Callable[[], frozenset[tuple[str, Version]]]
    alive: Callable[[], frozenset[str]]
    seen_lately: Callable[[], frozenset[str]]


@dataclass(slots=True)
class Own:
    """A run of this node, called at `since`: how many of its `once` are connected, and since when none is."""

    run: Run
    since: Instant
    connected: int
    lonely_since: Instant


class Jobs:
    """The ticks and the runs of one agent."""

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
        """Whose turn it is to claim, by job."""
        self._own: dict[str, Own] = {}
        self._asking: set[asyncio.Task[None]] = set()
        self._started_at = clock.now_ns()
        self._stops = False

    # Its life.

    async def run(self) -> None:
        """Carry what is asked, and write what is to be written, until cancelled."""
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
        """Decide nothing more that is still open once no claim is on its way: `once` asks another time."""
        self._stops = True
        self.look_again()

    def _on_change(self, change: Mapping[str, object]) -> None:
        if change["event"] in ("gained", "lost"):
            self.look_again()

    def heard(self, run: Run) -> None:
        """Take in what an instance published."""
        now = clock.now_ns()
        self._memory.notice(run, now)
        self._tell_ticks((run,), now)

    def _learn(self, instance: str, runs: tuple[Run, ...]) -> None:
        """Take in what an instance answered."""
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
        """Let the ticks that wait see whether they may be claimed now."""
        for event in self._ticks.values():
            event.set()

    # Ticks.

    async def claim(self, wish: Wish) -> Tick | None:
        """The tick, decided; None if this agent stops before it is."""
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
        """Take the steps that are due; a hand-over waits as long as something is at stake."""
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
            "a tick is claimed",
            election=run.election,
            job=run.job,
            term=term,
            nonce=run.nonce,
        )

    def _give_up(self, tick: Tick) -> None:
        """Write down what became of a tick that was not started here, if anybody must know."""
        report = tick.report(clock.now_ns())
        if report is not None:
            self._put(report, tick.called_at)

    def _put(self, report: Report, since: Instant) -> asyncio.Event:
        self._memory.keep(report.run, since)
        self.ledger.count((report.run,), clock.now_ns())
        return self._reports.put(report, since)

    # Runs.

    def connect(self, run: Run) -> Leave:
        """Note that the `once` of a run is there; what is returned notes that it is gone.

        It comes on a connection of its own, so its end may have been heard of before.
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
        """Write down how a run has ended; the event is set once a majority of the instances has it."""
        own = self._own.pop(run.nonce, None)
        self._changes.tell(
            "job-ended", "a job has ended", job=run.job, state=str(run.state), code=run.code, nonce=run.nonce
        )
        return self._put(Report(run), own.since if own else clock.now_ns() - run.age_ms * NS_PER_MS)

    async def _care(self) -> None:
        """Look at everything now and then, and call those runs interrupted that nobody stands for.

        A record is written anew where data were lost, and stands so for a lease: that is not overlooked. An
        instance that does not answer then is asked again.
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
        """Runs of this node that the process before this one knew, and nobody has come back for.

        A tick that is still being decided may yet be started.
        """
        known = self._own.keys() | {tick.wish.nonce for tick in self._ticks}
        for lost in self._memory.forsaken(self._quorum.node, known, now - RETURN_NS):
            self._put(Report(replace(lost.run, state=RunState.INTERRUPTED)), lost.since)

    # What is known.

    def running(self, election: str) -> tuple[str, ...]:
        """The jobs of which a tick runs on this node, or is about to."""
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
        """Ask every instance for all it keeps, of all jobs or of one; return which have answered."""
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
        """Write the news of this node's runs where it was lost, so that no late node starts one again."""
        for answer in answers:
            for known in self._memory.own_news(self._quorum.node, answer.runs):
                self._reports.put(Report(known.run), known.since)

    def led(self) -> Iterator[tuple[Job, list[KnownRun]]]:
        """The last runs of each job whose election this node leads."""
        jobs = [job for job in self._memory.jobs() if self._sight.holder(job[1])]
        return self.ledger.last_runs(jobs, self._sight.alive())

    def views(self, only: str = "", most: int = LONGEST_LEDGER) -> tuple[JobView, ...]:
        """The jobs and their last ticks, at most so many of each."""
        return self.ledger.views(self._sight.alive(), clock.now_ns(), only, most)


async def _looked(lane: JobLane, job: str) -> Heard | None:
    """What an instance keeps, of all jobs or of one; None if it does not say so soon."""
    try:
        async with asyncio.timeout(LONGEST_LOOK_S):
            return await lane.ask(TickCall(job, Look()))
    except TimeoutError:
        return None
