"""A simulated agent that also serves `once`, with a `ScheduledRunClaimer` per call, and reports runs.

It stands in for the part of `leader/agent` that serves jobs. Its elections are those of the base class.
It keeps no job history, so that the claim rules are tested alone; `jobs_history_agent.py` adds one.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from leader.claims.run_cache import RunCache
from leader.claims.runs import (
    JobRunsRedisRequest,
    ReadRuns,
    ReportRunOutcome,
    RunOperationResult,
    RunOperationVerdict,
    RunRecord,
    RunState,
)
from leader.claims.tick_claim import (
    JobClaimClusterState,
    JobClaimDecision,
    JobClaimRequest,
    PerServerRunOperation,
    ScheduledRunClaimer,
)
from leader.election.rules.calls import LeaseHolder, LeaseRecordVersion, LeaseState
from leader.election.rules.events import NS_PER_MS
from tests.simulation.agent import HEARTBEAT_NS, REQUEST_TIMEOUT_NS, Agent
from tests.simulation.instance import Request, ScriptResult
from tests.simulation.jobs_calls import (
    WRITTEN_BEFORE,
    ClaimResponse,
    InFlightJobsRequest,
    PendingClaim,
    PendingReport,
)
from tests.simulation.machine import AgentSettings
from tests.simulation.network import InFlightRequest, Network, Notifications
from tests.simulation.promises import Disk, InvariantChecker
from tests.simulation.timeline import LEASE_NS

ALIVE_NS, SEEN_LATELY_NS = 2 * LEASE_NS, 4 * LEASE_NS
"""How long after its last registration a node and its jobs, respectively, count as alive."""
MAX_REPORT_RETRY_NS = 6 * LEASE_NS
"""How long a report that a majority has stored is retried at an unresponsive instance."""
DATA_LOSS_CHECK_INTERVAL_NS = LEASE_NS // 3
"""The interval between checks for an instance's data loss."""
RECONNECT_GRACE_NS = LEASE_NS // 2
"""The time that a run's `once` process has to reconnect."""
FULL_READ_INTERVAL_NS = 6 * LEASE_NS
"""The interval between reads of all runs from all instances."""
MAX_CLAIM_WAIT_NS = REQUEST_TIMEOUT_NS
"""How long a hand-over waits for claims in flight."""


class JobAgent(Agent):
    """One incarnation of one node's agent, which serves jobs, too."""

    def __init__(
        self, setup: AgentSettings, place: str, network: Network, promises: InvariantChecker, disk: Disk
    ) -> None:
        super().__init__(setup, place, network, promises, disk)
        self.opened: dict[str, PendingClaim] = {}
        self.tellings: dict[str, PendingReport] = {}
        self.began = self._time.now
        self.memory = RunCache()
        self.stood_for: set[str] = set()
        """The nonces of all runs whose `once` was ever connected."""
        self.heard_of: dict[str, int] = {}
        """When this agent first received each run, by nonce; for the checkers."""
        self._given_up: dict[str, ScheduledRunClaimer] = {}
        self._silent: set[str] = set()
        self._alive: dict[str, int] = {}
        self._walls: dict[str, tuple[int, int]] = {}
        self._serve_at: int | None = None
        self._serving = False
        self._yielding_since: dict[tuple[str, int], int] = {}
        self._look_at = self.now
        """The time of the next full read, which is deferred until a job exists."""
        self._unlooked: set[str] = set()
        self._shown: dict[str, tuple[RunRecord, ...]] = {}
        """Each instance's reply to the last read; one may have runs that another lacks."""
        self._cared_for: set[tuple[str, LeaseRecordVersion]] = set()
        self._time.after(DATA_LOSS_CHECK_INTERVAL_NS, self._care)

    @property
    def network_cuts(self) -> set[tuple[str, str, str]]:
        """The blocked network paths, as (machine, instance, direction)."""
        return self._network.cuts

    # Requests from local processes.

    def ask(self, wish: JobClaimRequest, answer: Callable[[ClaimResponse], None]) -> None:
        """Decide a claim request and pass the result to `answer`. The request may be retried."""
        self._whenever_awake(partial(self._open, wish, answer))

    def _open(self, wish: JobClaimRequest, answer: Callable[[ClaimResponse], None]) -> None:
        known = self.opened.get(wish.nonce)
        if known is not None:
            known.answer = answer
            return
        tick = ScheduledRunClaimer(
            wish, self.setup.voters, self.setup.configuration.held_lease_ms, self.now, self.memory
        )
        self.opened[wish.nonce] = PendingClaim(tick, answer)
        self._serve()

    def tell_run(self, report: ReportRunOutcome, done: Callable[[], None] = lambda: None) -> None:
        """Accept a run report from a `once` process, and call `done` once a majority has stored it."""
        self._write_report(report, done)

    def _report(self, report: ReportRunOutcome) -> None:
        """Report a run whose state this agent has determined itself."""
        self._write_report(report)

    def _write_report(self, report: ReportRunOutcome, done: Callable[[], None] = lambda: None) -> None:
        """Send a run report to the instances, retrying until a majority has stored it."""
        since = self.now - report.run.age_ms * NS_PER_MS

        def begin() -> None:
            self.memory.add_own(report.run, since)
            known = self.tellings.get(report.run.nonce)
            if known is None or known.report.run.state.rank <= report.run.state.rank:
                telling = self.tellings[report.run.nonce] = PendingReport(report, since, done, self.now)
                self._tell_all(telling)

        self._whenever_awake(begin)

    # Claim requests from `once`.

    def _serve(self) -> None:
        """Advance every pending claim and set the timer."""
        if self._serving or self.dead or self.frozen:
            return
        self._serving = True
        claiming: set[str] = set()
        for nonce, opened in list(self.opened.items()):
            wish = opened.tick.request
            self._step(nonce, opened, may_claim=wish.job not in claiming)
            claiming.add(wish.job)
        self._serving = False
        if self._lives():
            self._arm_ticks()

    def _lives(self, before: str = "") -> bool:
        """Allow a fault before the named action, and return whether the agent is still alive."""
        strike = self.setup.habits.strike_tick
        if before and strike is not None and not self.dead:
            strike(self.place, before)
        return not self.dead

    def _step(self, nonce: str, opened: PendingClaim, *, may_claim: bool) -> None:
        """Advance one claim. `may_claim` serializes the claims of one job."""
        tick = opened.tick
        if self.dead:
            return
        context = self._full_environment(tick.request.election, may_claim=may_claim)
        for ask in self._advance(opened, context):
            self._send_ask(nonce, tick.request.job, ask)
        if tick.decision is not None and self._lives():
            self._decide(nonce, opened, tick.decision)

    def _advance(self, opened: PendingClaim, context: JobClaimClusterState) -> list[PerServerRunOperation]:
        """Step the claim's state machine, and return the requests to send."""
        return opened.tick.step(context, self.now)

    def _decide(self, nonce: str, opened: PendingClaim, decision: JobClaimDecision) -> None:
        self._time.count(f"decision: {decision}")
        if not self._lives("a decision"):
            return
        del self.opened[nonce]
        self._finish_claim(opened.tick)
        heard_of = frozenset(self.heard_of)
        opened.answer(
            ClaimResponse(decision, opened.tick.conflicting_run, opened.voters, opened.seen, heard_of)
        )
        self._lives("an answer is heard")

    def _finish_claim(self, tick: ScheduledRunClaimer) -> None:
        if tick.decision is JobClaimDecision.YOURS:
            self.memory.add_own(tick.request.run(RunState.RUNNING, tick.term), tick.called_at)
        else:
            self._given_up[tick.request.nonce] = tick
            self._report_not_started(tick)

    def _report_not_started(self, tick: ScheduledRunClaimer) -> None:
        report = tick.report(self.now)
        if report is not None:
            self._report(report)

    def _full_environment(self, election: str, *, may_claim: bool) -> JobClaimClusterState:
        holder: LeaseHolder | None = None
        elector = self.electors[election]
        if may_claim and elector.leads(self.now) and elector.tenure is not None:
            holder = elector.tenure.holder
        alive, seen_lately = (
            frozenset(node for node, at in self._alive.items() if at > self._time.now - silence_ns)
            for silence_ns in (ALIVE_NS, SEEN_LATELY_NS)
        )
        answering = frozenset(name for name in self.names if name not in self._silent)
        return JobClaimClusterState(
            holder, answering, alive | {self.setup.node}, seen_lately | {self.setup.node}
        )

    def _arm_ticks(self) -> None:
        wakes = [opened.tick.wake_at for opened in self.opened.values()]
        if not wakes:
            return
        wake = max(self.clock.when(min(wakes)), self._time.now + NS_PER_MS)
        if self._serve_at is None or wake < self._serve_at:
            self._serve_at = wake
            self._time.at(wake, self._on_serve_timer, wake)

    def _on_serve_timer(self, moment: int) -> None:
        if moment == self._serve_at:
            self._serve_at = None
            self._serve()

    def _drain(self) -> None:
        super()._drain()
        if self.opened:
            self._serve()

    def thaw(self) -> None:
        """Resume, and advance the pending claims."""
        super().thaw()
        self._serve()

    # Requests and replies.

    def _send_ask(self, nonce: str, job: str, ask: PerServerRunOperation) -> None:
        is_look = isinstance(ask.operation, ReadRuns)
        if not self._lives("" if is_look else "a claim"):
            return

        def hear(sent: InFlightJobsRequest, process: str, answer: RunOperationResult) -> None:
            self._time.count(f"{'look' if is_look else 'claim'}: {answer.verdict}")
            self._hear(nonce, sent, process, answer)

        def miss(sent: InFlightJobsRequest) -> None:
            if nonce in self.opened:
                self.opened[nonce].tick.on_timeout(sent.name, self.now)

        self._send_tick(ask.instance, JobRunsRedisRequest(job, ask.operation), hear, miss)

    def _send_tick(
        self,
        name: str,
        call: JobRunsRedisRequest,
        hear: Callable[[InFlightJobsRequest, str, RunOperationResult], None],
        miss: Callable[[InFlightJobsRequest], None],
    ) -> None:
        setup = self.setup
        as_of_ms = self._as_of(name)
        request = Request(setup.configuration, setup.node, (), ticks=(call,), as_of_ms=as_of_ms)
        expires_at = self._time.now + REQUEST_TIMEOUT_NS * 1000 // self.clock.rate
        losses = self._promises.servers[name].runs_lost
        sent = InFlightJobsRequest(self, name, request, (), expires_at, self._network.epoch)
        sent.hear, sent.miss, sent.losses = hear, miss, losses
        if isinstance(call.operation, ReadRuns) or as_of_ms:
            self._network.request(sent)
        else:  # the run would be dated by the request's execution, which can be arbitrarily late
            self._time.count("call about runs held back: the instance's clock is not known")
            self._network.expect_silence(sent)

    def _as_of(self, name: str) -> int:
        """Estimate an instance's wall clock from its last reply; return 0 if there was none for a lease."""
        if name not in self._walls:
            return 0
        wall_ms, at = self._walls[name]
        since_ms = (self.now - at) // NS_PER_MS
        return wall_ms + since_ms if since_ms <= self.setup.configuration.lease_ms else 0

    def receive(self, sent: InFlightRequest, executed: ScriptResult) -> None:
        """Handle a reply, dropping late replies from the jobs script."""
        if not isinstance(sent, InFlightJobsRequest):
            super().receive(sent, executed)
        elif not sent.answered:
            sent.answered = True
            self._whenever_awake(partial(self._take_ticks, sent, executed))
        else:
            self._time.count("answer about runs after patience ended")

    def _take_ticks(self, sent: InFlightJobsRequest, executed: ScriptResult) -> None:
        if executed.ticks is None:
            self._take_silence(sent)
            return
        self._silent.discard(sent.name)
        runs = executed.ticks.results[0].runs
        self.memory.on_reply(sent.name, runs, self.now)
        self._on_runs(runs)
        sent.hear(sent, executed.ticks.process, executed.ticks.results[0])
        self._serve()

    def _on_runs(self, runs: Sequence[RunRecord]) -> None:
        """Handle runs from a reply or notification, after they have been cached."""
        for run in runs:
            self.heard_of.setdefault(run.nonce, self._time.now)

    def _take_silence(self, sent: InFlightRequest) -> None:
        self._silent.add(sent.name)
        if isinstance(sent, InFlightJobsRequest):
            self._time.count("call about runs unanswered")
            sent.miss(sent)
            self._serve()
        else:
            super()._take_silence(sent)

    def _take_reply(self, sent: InFlightRequest, executed: ScriptResult) -> None:
        if executed.eligibility == "ok":
            self._silent.discard(sent.name)
            asked_at = sent.calls[0][1]
            if self.now - asked_at < REQUEST_TIMEOUT_NS:  # else the clock may have been read long ago
                self._walls[sent.name] = (executed.reply.wall_ms, asked_at)
        for entry in executed.registry or ():
            self._alive[entry.node] = self._time.now - entry.age_ms * NS_PER_MS
        super()._take_reply(sent, executed)

    def _hear(self, nonce: str, sent: InFlightJobsRequest, process: str, answer: RunOperationResult) -> None:
        opened = self.opened.get(nonce)
        if opened is None:
            self._hear_late(nonce, sent, process, answer)
            return
        opened.seen[sent.name] = answer.runs
        opened.voters.pop(sent.name, None)
        is_standing = any(run.nonce == nonce and run.state is RunState.RUNNING for run in answer.runs)
        if answer.verdict is RunOperationVerdict.GRANTED:
            opened.voters[sent.name] = sent.losses
        elif answer.verdict in (RunOperationVerdict.YOURS, RunOperationVerdict.SEEN) and is_standing:
            opened.voters[sent.name] = WRITTEN_BEFORE
        opened.tick.on_reply(sent.name, process, answer, self.now)

    def _hear_late(
        self, nonce: str, sent: InFlightJobsRequest, process: str, answer: RunOperationResult
    ) -> None:
        """Report a claim as interrupted if it was stored after its request was decided otherwise."""
        tick = self._given_up.get(nonce)
        if tick is not None:
            tick.on_reply(sent.name, process, answer, self.now)
            self._report_not_started(tick)

    def notice(self, name: str, notices: Notifications) -> None:
        """Handle the runs or lease records that an instance published."""
        runs = [run for run in notices if isinstance(run, RunRecord)]
        if not runs:
            super().notice(name, notices)
        else:
            self._whenever_awake(partial(self._notice_runs, runs))

    def _notice_runs(self, runs: list[RunRecord]) -> None:
        for run in runs:
            self.memory.on_published(run, self.now)
        self._on_runs(runs)
        for opened in self.opened.values():
            for run in runs:
                if run.job == opened.tick.request.job:
                    opened.tick.on_published(run, self.now)
        self._serve()

    # Repair of lost run records.

    def _care(self) -> None:
        """Read all runs periodically, and from any instance whose lease record has just become `fresh`."""
        if self.dead:
            return
        self._time.after(DATA_LOSS_CHECK_INTERVAL_NS, self._care)
        if self.frozen:
            return
        self._interrupt_forgotten()
        witnesses = [
            w for elector in self.electors.values() for w in elector.election_state.trackers.values()
        ]
        records = [(w.name, w.record) for w in witnesses if w.record is not None]
        renewed = {(name, record.version) for name, record in records if record.state is LeaseState.FRESH}
        self._cared_for &= renewed
        wanted = {name for name, _ in renewed - self._cared_for}
        if self.now > self._look_at and any(s.model.ledger.jobs for s in self._promises.servers.values()):
            self._unlooked, self._look_at = {*self.names}, self.now + FULL_READ_INTERVAL_NS
            self._shown.clear()
        for name in sorted(wanted | self._unlooked):
            hear = partial(self._write_again, {one for one in renewed if one[0] == name})
            self._send_tick(name, JobRunsRedisRequest("", ReadRuns()), hear, lambda _: None)

    def _interrupt_forgotten(self) -> None:
        """Report as interrupted this node's runs from a previous agent that no client holds."""
        if self._time.now - self.began < RECONNECT_GRACE_NS:
            return
        known = self.opened.keys() | self.stood_for
        for lost in self.memory.orphaned_runs(self.setup.node, known, self.now - RECONNECT_GRACE_NS):
            age_ms = (self.now - lost.since) // NS_PER_MS
            self._interrupt(replace(lost.run, state=RunState.INTERRUPTED, age_ms=age_ms))

    def _interrupt(self, run: RunRecord) -> None:
        self._report(ReportRunOutcome(run))

    def _write_again(
        self,
        renewed: set[tuple[str, LeaseRecordVersion]],
        sent: InFlightJobsRequest,
        _process: str,
        answer: RunOperationResult,
    ) -> None:
        """Rewrite this node's runs that an instance has lost."""
        self._cared_for |= renewed
        self._unlooked.discard(sent.name)
        self._shown[sent.name] = answer.runs
        news = [
            known
            for runs in self._shown.values()
            for known in self.memory.runs_to_rewrite(self.setup.node, runs)
        ]
        for known in news:
            self._time.count("a lost start is written again")
            age_ms = (self.now - known.since) // NS_PER_MS
            self._write_report(ReportRunOutcome(replace(known.run, age_ms=age_ms)))

    # Reports.

    def _tell_all(self, telling: PendingReport) -> None:
        """Send a report to every instance that lacks it, unless a newer report has replaced it."""
        if self.dead or self.tellings.get(telling.report.run.nonce) is not telling:
            return
        run = replace(telling.report.run, age_ms=(self.now - telling.since) // NS_PER_MS)
        report = replace(telling.report, run=run)
        for name in self.names:
            if name not in telling.taken | telling.asked:
                telling.asked.add(name)
                call = JobRunsRedisRequest(run.job, report)
                self._send_tick(name, call, partial(self._told, telling), partial(self._untold, telling))

    def _told(
        self, telling: PendingReport, sent: InFlightJobsRequest, _: str, __: RunOperationResult
    ) -> None:
        telling.asked.discard(sent.name)
        telling.taken.add(sent.name)
        if self.voters.spare_votes(telling.taken) >= 0 and not telling.is_written:
            self._time.count(f"report: {telling.report.run.state}")
            telling.is_written = True
            telling.done()
        if telling.taken >= {*self.names}:
            self._drop(telling)

    def _untold(self, telling: PendingReport, sent: InFlightJobsRequest) -> None:
        if telling.is_written and self.now - telling.told_at > MAX_REPORT_RETRY_NS:
            self._drop(telling)
        else:
            telling.asked.discard(sent.name)
            self._time.after(HEARTBEAT_NS, self._whenever_awake, partial(self._tell_all, telling))

    def _drop(self, telling: PendingReport) -> None:
        nonce = telling.report.run.nonce
        if self.tellings.get(nonce) is telling:
            del self.tellings[nonce]

    # Handing over.

    def _jobs_ended(self, election: str, term: int) -> None:
        """Delay a hand-over briefly while claims are in flight."""
        began = self._yielding_since.setdefault((election, term), self._time.now)
        at_stake = any(opened.tick.is_in_flight for opened in self.opened.values())
        if at_stake and not self.dead and self._time.now - began < MAX_CLAIM_WAIT_NS:
            self._time.count("a hand-over waits for a claim")
            self._time.after(LEASE_NS // 500, self._jobs_ended, election, term)
        else:
            super()._jobs_ended(election, term)
