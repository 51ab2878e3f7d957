"""A simulated agent that also keeps the job history, and lets the real `check_claim` veto its claims.

It calls the history where `leader/claims/coordinator.py`, `run_tracker.py` and the job service do.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from leader.claims.claim_checks import check_claim
from leader.claims.gap import MANUAL_NONCE_PREFIX
from leader.claims.runs import (
    DISABLED,
    FINISHED_STATES,
    SKIPPED,
    ClaimScheduledRun,
    JobKey,
    ReportRunOutcome,
    RunOperationResult,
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
from leader.election.rules.calls import LeaseRecordVersion
from leader.election.rules.events import NS_PER_MS, LeadershipEnded, LeadershipGained, LeaseClaimFailed
from leader.election.shutdown import ShutdownPlan
from leader.job_history.history import JobHistory
from leader.job_history.maintenance import JobHistoryMaintainer, JobRunLivenessEvidence
from leader.job_history.records import record_key
from leader.job_history.status import JobDisableRecord
from leader.job_history.store import FIRST_SYNC_TIMEOUT_S
from leader.records.model import SharedRecord
from tests.simulation.instance import ScriptResult
from tests.simulation.jobs_agent import FULL_READ_INTERVAL_NS, JobAgent
from tests.simulation.jobs_calls import ClaimResponse, InFlightJobsRequest, PendingClaim
from tests.simulation.jobs_shared_records import (
    InFlightRecordsRequest,
    SimulatedHistoryStore,
    SimulatedHost,
    SimulatedRecordStore,
)
from tests.simulation.machine import AgentSettings, Disk
from tests.simulation.network import InFlightRequest, Network, Notifications
from tests.simulation.promises import InvariantChecker

SKIP_STATES = {JobClaimDecision.OVERLAPS: SKIPPED, JobClaimDecision.DISABLED: DISABLED}
OPERATOR_SYNC_TIMEOUT_S = 2.0
POLL_S = 0.02
MAX_SAVE_DELAY_NS = 7000 * NS_PER_MS
"""An agent that runs for this long after it has learned of a start must have saved it."""


@dataclass(frozen=True, slots=True)
class AgentKnowledge:
    """An agent's information at the moment of a claim or a veto; for the checkers."""

    records: frozenset[SharedRecord]
    """Every version of a shared record that the agent has loaded, received or written."""
    must_remember: frozenset[str]
    """The nonces of the starts that this machine has had time to save."""
    history: JobHistory
    context: JobClaimClusterState
    has_unanswered_claim: bool
    at: int


class JobHistoryAgent(JobAgent):
    """One incarnation of one node's agent, which serves jobs and keeps their history."""

    host_type = SimulatedHost

    def __init__(
        self, setup: AgentSettings, place: str, network: Network, promises: InvariantChecker, disk: Disk
    ) -> None:
        super().__init__(setup, place, network, promises, disk)
        self.first_claims: dict[str, AgentKnowledge] = {}
        """By nonce, the agent's knowledge when it first sent the claim."""
        self.vetoes: dict[str, AgentKnowledge] = {}
        """By nonce, the agent's knowledge when `check_claim` rejected the call."""
        self.known_records: set[SharedRecord] = set()
        self.loaded_records = frozenset(disk.shared.values())
        self._unanswered_claims: set[tuple[str, str]] = set()
        """The nonce and instance of each claim request that has neither a reply nor a timeout."""
        self._known_starts: set[str] = set()
        self._frozen_at = -1
        self._connected: dict[str, RunRecord] = {}
        """The runs whose `once` process is connected, by nonce."""
        self._sync_at = self.now + FULL_READ_INTERVAL_NS
        self._host = self.host_type(self, network, self._whenever_awake)
        with self._host.installed():
            self._records = SimulatedRecordStore(
                self._host, lambda: set(self.names) - self._silent, self.known_records.add
            )
            self.history = SimulatedHistoryStore(self._host, self._records)
            self._open_tables()
            self._records.load()
            self._maintainer = JobHistoryMaintainer(self.history, setup.node, self._leads)

    def _open_tables(self) -> None:
        """Create further tables of shared records, before they are loaded."""

    # Lifecycle.

    def start(self) -> None:
        """Start the replication and the elections."""
        self._records.start()
        super().start()

    def freeze(self) -> None:
        """Pause as if by SIGSTOP."""
        self._frozen_at = self._time.now
        super().freeze()

    def leave(self, leaving: ShutdownPlan, gone: Callable[[], None]) -> None:
        """Shut down gracefully, saving the history last."""

        def save_and_exit() -> None:
            with self._host.installed():
                self.history.write_due(everything=True)
            self._records.file.save()
            gone()

        super().leave(leaving, save_and_exit)

    def _leads(self, election: str) -> bool:
        return self.electors[election].leads(self.now)

    def _count_role(self, effect: LeadershipGained | LeadershipEnded | LeaseClaimFailed) -> None:
        super()._count_role(effect)
        if isinstance(effect, LeadershipGained):
            self.history.request_sync()

    def _poll(self, is_ready: Callable[[], bool], timeout_s: float, then: Callable[[], None]) -> None:
        """Call `then` once the condition holds or the timeout has expired."""
        if is_ready() or timeout_s <= 0:
            then()
        else:
            self._host.call_later(POLL_S, partial(self._poll, is_ready, timeout_s - POLL_S, then))

    # Claims.

    def _open(self, wish: JobClaimRequest, answer: Callable[[ClaimResponse], None]) -> None:
        timeout_s = FIRST_SYNC_TIMEOUT_S if self._leads(wish.election) else 0
        self._poll(lambda: self.history.has_synced, timeout_s, partial(super()._open, wish, answer))

    def _advance(self, opened: PendingClaim, context: JobClaimClusterState) -> list[PerServerRunOperation]:
        tick, nonce = opened.tick, opened.tick.request.nonce
        with self._host.installed():
            checked = check_claim(tick, context, self.history, self.memory, self.now)
            if tick.decision is not None:
                self._time.count(f"veto: {tick.decision}")
                self._time.tell(f"{self.place} vetoes {nonce}: {tick.decision}")
                self.vetoes[nonce] = self._knowledge(tick.request, context)
            elif checked != context:
                self._time.count("claim delayed by a run loaded from disk")
            requests = super()._advance(opened, checked)
            claimed = {
                (nonce, one.instance) for one in requests if isinstance(one.operation, ClaimScheduledRun)
            }
            if claimed and nonce not in self.first_claims:
                self.first_claims[nonce] = self._knowledge(tick.request, context)
        self._unanswered_claims |= claimed
        return requests

    def _knowledge(self, request: JobClaimRequest, context: JobClaimClusterState) -> AgentKnowledge:
        return AgentKnowledge(
            frozenset(self.known_records),
            frozenset(self.disk.must_remember),
            self.history.get(request.job_key),
            context,
            any(nonce == request.nonce for nonce, _ in self._unanswered_claims),
            self._time.now,
        )

    def _forget_claim(self, sent: InFlightRequest) -> None:
        for call in sent.request.ticks:
            if isinstance(call.operation, ClaimScheduledRun):
                self._unanswered_claims.discard((call.operation.run.nonce, sent.name))

    def _take_ticks(self, sent: InFlightJobsRequest, executed: ScriptResult) -> None:
        self._forget_claim(sent)
        super()._take_ticks(sent, executed)

    def _finish_claim(self, tick: ScheduledRunClaimer) -> None:
        super()._finish_claim(tick)
        request = tick.request
        with self._host.installed():
            if tick.decision is JobClaimDecision.YOURS:
                self.history.record(request.run(RunState.RUNNING, tick.term), request.gap_ms)
                self._expect_saved(request.nonce)
            elif tick.decision in SKIP_STATES and not request.is_late:
                self.history.record_skip(
                    request, SKIP_STATES[tick.decision], leads=self._leads(request.election)
                )

    # Runs.

    def tell_run(self, report: ReportRunOutcome, done: Callable[[], None] = lambda: None) -> None:
        """Record and send a run report from a `once` process."""
        self._host.call(partial(self._on_client_report, report, done))

    def _on_client_report(self, report: ReportRunOutcome, done: Callable[[], None]) -> None:
        run = report.run
        is_manual = run.nonce.startswith(MANUAL_NONCE_PREFIX)
        known = self.history.get((run.job, run.election)).find(run.nonce)
        if run.state.is_end:
            self._connected.pop(run.nonce, None)
        elif known is not None and known.state in FINISHED_STATES:
            return  # the result has overtaken this report
        else:
            self._connected[run.nonce] = run
        self.history.record(run, 0 if is_manual and known is None else None)
        if is_manual:  # if cached, it would suppress the next tick
            self.history.write_due()
            done()
        else:
            self._write_report(report, done)

    def _report(self, report: ReportRunOutcome) -> None:
        # Only the report of a claim carries a gap.
        self._host.call(partial(self.history.record, report.run, report.gap_ms or None))
        super()._report(report)

    def _interrupt(self, run: RunRecord) -> None:
        lasted_ms = run.age_ms - (self._time.now - self.began) // NS_PER_MS
        self._host.call(partial(self.history.interrupt, (run.job, run.election), run.nonce, lasted_ms))
        super()._interrupt(run)

    def _on_runs(self, runs: Sequence[RunRecord]) -> None:
        super()._on_runs(runs)
        observed = [run for run in runs if not self._is_recorded_locally(run)]
        with self._host.installed():
            self.history.observe(observed)
        for run in observed:
            if run.state.is_start:
                self._expect_saved(run.nonce)

    def _is_recorded_locally(self, run: RunRecord) -> bool:
        if run.nonce in self.opened:
            return self.opened[run.nonce].tick.is_in_flight
        known = self.memory.find(run)
        return known is not None and known.is_own

    def _expect_saved(self, nonce: str) -> None:
        """Make the checkers require that this machine remembers a start, once it has had time to save it."""

        def require(since: int) -> None:
            if not self.dead and self._frozen_at < since:
                self.disk.must_remember.add(nonce)

        if nonce not in self._known_starts:
            self._known_starts.add(nonce)
            self._time.after(MAX_SAVE_DELAY_NS, require, self._time.now)

    # Maintenance.

    def _care(self) -> None:
        super()._care()
        if self.dead or self.frozen:
            return
        if self.now >= self._sync_at:
            self._sync_at = self.now + FULL_READ_INTERVAL_NS
            self.history.request_sync()
        with self._host.installed():
            self._maintainer.maintain(tuple(self._connected.values()), self._liveness)

    def _liveness(self) -> JobRunLivenessEvidence:
        context = self._full_environment(self.setup.elections[0], may_claim=False)
        return JobRunLivenessEvidence(
            self._connected.keys() | self.opened.keys(),
            context.alive,
            context.recently_seen,
            lambda run: self.memory.find(run) is not None,
        )

    def _write_again(
        self,
        renewed: set[tuple[str, LeaseRecordVersion]],
        sent: InFlightJobsRequest,
        process: str,
        answer: RunOperationResult,
    ) -> None:
        if not renewed <= self._cared_for:  # the instance has lost its shared records, too
            self.history.request_sync()
        super()._write_again(renewed, sent, process, answer)

    # Shared records.

    def receive(self, sent: InFlightRequest, executed: ScriptResult) -> None:
        """Handle a reply, dropping late replies about shared records."""
        if not isinstance(sent, InFlightRecordsRequest):
            super().receive(sent, executed)
        elif not sent.answered:
            sent.answered = True
            sent.resume(executed)

    def _take_silence(self, sent: InFlightRequest) -> None:
        if isinstance(sent, InFlightRecordsRequest):
            sent.resume(None)
        else:
            self._forget_claim(sent)
            super()._take_silence(sent)

    def notice(self, name: str, notices: Notifications) -> None:
        """Handle the shared records, runs or lease records that an instance published."""
        if isinstance(notices[0], SharedRecord):
            self._host.call(partial(self._on_published_records, name, notices))
        else:
            super().notice(name, notices)

    def _on_published_records(self, name: str, records: tuple[SharedRecord, ...]) -> None:
        for record in records:
            self.known_records.add(record)
            self._records.on_message(name, " ".join(record))

    def set_disable(
        self,
        key: JobKey,
        disable: JobDisableRecord | None,
        on_written: Callable[[SharedRecord, frozenset[SharedRecord]], None],
    ) -> None:
        """Disable a job, or enable it if `disable` is None. The request is refused without a majority.

        `on_written` gets the new record and all records that the agent knew before.
        """

        def write(is_synced: Callable[[], bool]) -> None:
            if not is_synced():
                self._time.count("operator: refused without a majority")
                return
            known = frozenset(self.known_records)
            self.history.disables.put(record_key(key), disable)
            self.history.update_protection(key)
            self.history.write_due()
            self._records.file.save()
            on_written(self.history.disables.records[record_key(key)], known)

        def sync() -> None:
            self._records.request_sync()
            is_synced = self._records.replicated().is_set
            self._poll(is_synced, OPERATOR_SYNC_TIMEOUT_S, partial(write, is_synced))

        self._host.call(sync)
