"""What is known about the last run of each `is-leader` job, for the displays.

Such a job records nothing, so the best result is "web1 led when it was due". The leadership history alone
cannot justify even that. Suppose that web1's cron dies at 01:59:58, and web1 hands over at 02:00:12. It led
all through the due time, and the run of 02:00 is lost. So "led" needs all of these:

- The leader's checkpoint has passed the due time, so any report about it has been made (`lease_check.py`).
- No report's period includes that time.
- One leadership spans all the seconds in which cron may have called the line.
- That leader already had the line, and so has the node that wrote the checkpoint. A node reports only
  the lines that it knows.
- The checkpoint has existed since before that time, and no leader of 0.8 has advanced it since. Such a
  leader reports only some lines.

A job without a result here is displayed as `unknown`.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import cache, cached_property

from leader.base import clock
from leader.base.durations import DAY_MS, MINUTE_MS, SECOND_MS
from leader.base.immutable import immutable
from leader.base.snapshot import LeadershipPeriodView
from leader.base.steps import Steps
from leader.jobs.missed_runs.gaps import MAX_CALL_DELAY_MS
from leader.jobs.missed_runs.lease_check import IsLeaderCheckpoint
from leader.jobs.missed_runs.schedule_check import SEARCH_SPANS_MS
from leader.jobs.missed_runs.unchecked_runs import CONFIRMATION_TIMEOUT_MS
from leader.model.cluster_state import parse_utc
from leader.model.handover import AFTER_DUE_MS, BEFORE_DUE_MS, is_leader_lines
from leader.model.inventory import GuardedCrontabLine
from leader.model.job_status import IsLeaderOutcome, IsLeaderResult
from leader.model.node_cron import NodeCronSnapshot
from leader.model.runs import JobKey
from leader.model.schedule import Schedule, TimeZone
from leader.model.uncertain_runs import ReportedPeriod
from leader.model.view import ClusterView
from leader.records.model import ReplicatedTable

ROUNDING_MS = SECOND_MS
"""How much later than its stated start a report's period may have begun.

Suppose that a leader confirms the runs of 02:00, and crashes at 02:00:40. The period then begins at about
02:00:02.9, just after cron's last possible call. The report rounds that down to 02:00:02, which would cast
doubt on the confirmed runs. So a run in that first second counts only if it is the reason for the report.
"""
MAX_MARKED_REPORTS = 50
"""Limits the cost of `possibly_lost_runs` after a day of constant failovers."""


@immutable
class IsLeaderEvidence:
    """The facts from which the results follow."""

    inventories: Mapping[str, NodeCronSnapshot]
    checkpoints: Mapping[str, IsLeaderCheckpoint | None]
    reports: Sequence[ReportedPeriod]

    @cached_property
    def lines(self) -> list[GuardedCrontabLine]:
        """The lines of all nodes, except those whose guard may be called at any time, as after `sleep`."""
        nodes = {id(node.inventory): node for node in self.inventories.values()}.values()
        return [line for node in nodes for line in is_leader_lines(node) if line.is_predictable]

    def was_due_on(self, node: str, key: JobKey, due_ms: int) -> bool:
        """Return whether a working cron on this node was certain to call the job at that time."""
        cron = self.inventories.get(node)
        return cron is not None and any(
            any(cron.surely_due_times(line, due_ms - 1, due_ms)) and not cron.unloaded_path(line)
            for line in cron.job_lines(*key)
        )


class IsLeaderResultCache:
    """Evaluates the results on request, and again only when a minute begins or the evidence changes."""

    def __init__(
        self,
        cluster: ClusterView,
        checkpoints: ReplicatedTable[IsLeaderCheckpoint | None],
        reports: Callable[[], Sequence[ReportedPeriod]],
        leaderships: Callable[[], Sequence[LeadershipPeriodView]],
    ) -> None:
        self._cluster = cluster
        self._checkpoints = checkpoints
        self._reports = reports
        self._leaderships = leaderships
        self._inputs: object = None
        self._results: tuple[IsLeaderResult, ...] = ()

    def results(self) -> Steps[tuple[IsLeaderResult, ...]]:
        """Return the results of all jobs that have one."""
        evidence, now_ms = self._evidence(), clock.wall_ms()
        inputs = now_ms // MINUTE_MS, now_ms % MINUTE_MS < CONFIRMATION_TIMEOUT_MS, evidence
        if inputs == self._inputs:
            return self._results
        results = (yield from evaluate(evidence, self._leaderships(), now_ms)) if evidence.lines else ()
        self._inputs, self._results = inputs, results
        return results

    def possibly_lost_runs(self) -> Steps[dict[JobKey, tuple[int, ...]]]:
        """Return the due times of each job's reported runs in the last 24 hours."""
        return possibly_lost_runs(self._evidence(), clock.wall_ms())

    def _evidence(self) -> IsLeaderEvidence:
        return IsLeaderEvidence(
            dict(self._cluster.inventories()),
            {election: self._checkpoints.get(election) for election in self._checkpoints},
            self._reports(),
        )


def evaluate(
    evidence: IsLeaderEvidence, leaderships: Sequence[LeadershipPeriodView], now_ms: int
) -> Steps[tuple[IsLeaderResult, ...]]:
    """Return the results. The jobs that were due together share one, so that the response stays small."""
    last_due_ms, due_times = cache(_last_due_ms), dict[JobKey, int]()
    for line in evidence.lines:
        due_ms = last_due_ms(line.schedule, line.zone, now_ms)
        due_times[line.job_key] = max(due_ms, due_times.get(line.job_key, 0))
        yield
    jobs_by_time = defaultdict[tuple[str, int], list[str]](list)
    for (job, election), due_ms in due_times.items():
        jobs_by_time[election, due_ms].append(job)

    results = defaultdict[tuple[str, int, str, str], list[str]](list)
    for (election, due_ms), jobs in jobs_by_time.items():
        reports = [each for each in evidence.reports if each.election == election and _covers(each, due_ms)]
        outcome, node = _outcome_without_report(evidence, leaderships, election, due_ms, now_ms)
        is_doubtful = any(_covers(report, due_ms, ROUNDING_MS) for report in reports)
        checkpoint = evidence.checkpoints.get(election)
        witnesses = {node, checkpoint.node} if checkpoint else {node}
        for job in jobs:
            if any(report.may_concern(job) for report in reports):
                results[election, due_ms, IsLeaderOutcome.MAY_BE_LOST, ""].append(job)
            elif (
                outcome
                and not is_doubtful
                and all(evidence.was_due_on(each, (job, election), due_ms) for each in witnesses if each)
            ):
                results[election, due_ms, outcome, node].append(job)
            yield
    return tuple(IsLeaderResult(*key, tuple(jobs)) for key, jobs in results.items())


def _last_due_ms(schedule: Schedule, zone: TimeZone, now_ms: int) -> int:
    """Return the latest scheduled time within a year, or 0."""
    times = (
        max(schedule.due_times(zone, now_ms - span_ms, now_ms), default=0) for span_ms in SEARCH_SPANS_MS
    )
    return next(filter(None, times), 0)


def _covers(report: ReportedPeriod, due_ms: int, late_ms: int = 0) -> bool:
    """Return whether cron may have called a run in a report's period, if that began `late_ms` later."""
    return report.since_ms + late_ms - MAX_CALL_DELAY_MS < due_ms <= report.until_ms


def _outcome_without_report(
    evidence: IsLeaderEvidence,
    leaderships: Sequence[LeadershipPeriodView],
    election: str,
    due_ms: int,
    now_ms: int,
) -> tuple[str, str]:
    """Return the outcome of a due time and the node that led then. Either is "" if it is not known."""
    checkpoint = evidence.checkpoints.get(election)
    if checkpoint is None or not 0 < checkpoint.covered_since_ms < due_ms:
        return "", ""
    # The leader ignores a checkpoint from a clock that was ahead, and makes no report for its period.
    if checkpoint.checked_ms > now_ms + MAX_CALL_DELAY_MS:
        return "", ""
    if checkpoint.checked_ms < due_ms:
        is_on_time = now_ms - due_ms < CONFIRMATION_TIMEOUT_MS and checkpoint.checked_ms >= due_ms - MINUTE_MS
        return IsLeaderOutcome.PENDING if is_on_time else "", ""
    # These times sort like text. A start is rounded down to a second, so an equal one is too late.
    window_start = clock.utc_iso(due_ms - BEFORE_DUE_MS)
    leader = next((it for it in leaderships if it.election == election and it.began < window_start), None)
    if leader is None:
        return "", ""
    # A node that is cut off has not seen the end of its last leadership. The checkpoint's term shows it.
    has_lasted = (
        parse_utc(leader.ended) >= due_ms + AFTER_DUE_MS if leader.ended else leader.term == checkpoint.term
    )
    return (IsLeaderOutcome.LED, leader.node) if has_lasted else ("", "")


def possibly_lost_runs(evidence: IsLeaderEvidence, now_ms: int) -> Steps[dict[JobKey, tuple[int, ...]]]:
    """Return the due times of each job's reported runs in the last 24 hours."""
    recent = (report for report in evidence.reports if report.since_ms and report.until_ms > now_ms - DAY_MS)
    reports = sorted(recent, key=lambda report: report.until_ms)[-MAX_MARKED_REPORTS:]

    @cache
    def due_times(
        schedule: Schedule, zone: TimeZone, periods: tuple[tuple[int, int], ...]
    ) -> tuple[int, ...]:
        times: set[int] = set()
        for since_ms, until_ms in periods:
            after_ms = max(since_ms - MAX_CALL_DELAY_MS, now_ms - DAY_MS)
            found = list(schedule.due_times(zone, after_ms, until_ms))
            times.update([at_ms for at_ms in found if at_ms > after_ms + ROUNDING_MS] or found)
        return tuple(times)

    lost: dict[JobKey, tuple[int, ...]] = {}
    for line in evidence.lines if reports else ():
        own = (it for it in reports if it.election == line.election and it.may_concern(line.job))
        if times := due_times(line.schedule, line.zone, tuple((it.since_ms, it.until_ms) for it in own)):
            lost[line.job_key] = lost.get(line.job_key, ()) + times
        yield
    return lost
