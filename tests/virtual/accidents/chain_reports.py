"""Rules 3 to 8 of `checker.py` for the jobs of `chain_workload.py`: the displays, alerts and run logs."""

from collections.abc import Iterator

from leader.base.durations import MILLISECOND_NS, SECOND_MS
from tests.virtual.accidents.calls import guard_calls
from tests.virtual.accidents.chain_truth import untrue_job_statements
from tests.virtual.accidents.chain_workload import SLOW_AFTER_MS, ChainWorkload
from tests.virtual.accidents.checker import MISSED_DELAY_MS
from tests.virtual.accidents.displays import DisplayChecker
from tests.virtual.accidents.faults import FaultLog
from tests.virtual.accidents.notifications import AlarmLog
from tests.virtual.accidents.run_logs import run_log_faults
from tests.virtual.accidents.truth import NotificationChecker
from tests.virtual.accidents.violations import Rule, Violation

MAX_UNLISTED_WAIT_MS = SLOW_AFTER_MS + 30 * SECOND_MS


class ChainReportChecker:
    """Watches a cluster. Call `inspect_displays` once a minute, and `violations` at the end."""

    def __init__(self, cluster, workload: ChainWorkload, cancelled_jobs: tuple[str, ...]) -> None:
        self._cluster, self._workload = cluster, workload
        self._wanted_jobs = [job for job in self._workload.jobs if job not in cancelled_jobs]
        self._displays = DisplayChecker(cluster)
        self.faults = FaultLog(cluster)

    # What has happened.

    def _has_succeeded(self, job: str) -> bool:
        return any(call.succeeded_ms <= self._cluster.wall_ms() for call in guard_calls(self._cluster, job))

    def _is_stopped(self, job: str) -> bool:
        """Return whether a job has waited for too long, or its daily run is overdue and not under way."""
        now_ms = self._cluster.wall_ms()
        if job in self._workload.times and self._has_succeeded(job):
            return False
        calls = guard_calls(self._cluster, job)
        # A call on a node that is cut off keeps waiting, even after a later one has succeeded on another.
        served_ms = max((call.guard.started_ms for call in calls if call.succeeded_ms <= now_ms), default=0)
        if active := [call for call in calls if call.guard.is_running and call.guard.started_ms > served_ms]:
            return all(not it.start and now_ms - it.guard.started_ms > MAX_UNLISTED_WAIT_MS for it in active)
        time = self._workload.times.get(job)
        return bool(time) and now_ms - self._cluster.wall_ns_at(time) // MILLISECOND_NS > MISSED_DELAY_MS

    def jobs_with_lost_runs(self) -> list[str]:
        """Return the jobs that never succeeded, or had a run that was killed or reported as missed."""
        alerts = "\n".join(sent.text for sent in self._cluster.alerts.received)
        return [
            job
            for job in self._wanted_jobs
            if not self._has_succeeded(job)
            or any(call.was_interrupted for call in guard_calls(self._cluster, job))
            or f"{job} was missed" in alerts
        ]

    # The rules.

    def inspect_displays(self) -> None:
        self.faults.observe()
        self._displays.inspect([job for job in self._wanted_jobs if self._is_stopped(job)])

    def missing_recoveries(self) -> list[str]:
        """Return the open alarms whose problem has ended, given that the jobs have come to rest."""
        alarms = AlarmLog(self._cluster.alerts.received, self._workload.jobs)
        slow = (f"{job} is slow" for job in alarms.slow_jobs)
        return sorted([*alarms.open_alarms, *slow, *filter(self._has_succeeded, alarms.open_jobs)])

    def violations(self, max_notifications: int) -> Iterator[Violation]:
        """Judge all that has happened, given that the accident has been repaired."""
        cluster, received = self._cluster, self._cluster.alerts.received
        yield from self._displays.violations
        yield from (Violation(Rule.NO_RECOVERY, alarm) for alarm in self.missing_recoveries())
        yield from (
            Violation(Rule.EXTRA_RECOVERY, it)
            for it in AlarmLog(received, self._workload.jobs).extra_recoveries
        )
        yield from untrue_job_statements(cluster, self._workload, self.faults)
        truth = NotificationChecker(cluster, self.faults, other_jobs=self._workload.jobs)
        yield from (Violation(Rule.FALSE_ALARM, line) for line, _ in truth.false_alarms())
        yield from (Violation(Rule.EARLY_RECOVERY, line) for line, _ in truth.early_recoveries())
        if len(received) > max_notifications:
            yield Violation(Rule.TOO_MANY_NOTIFICATIONS, f"{len(received)} instead of {max_notifications}")
        yield from (
            Violation(Rule.WRONG_RUN_LOG, it)
            for it in run_log_faults(cluster, self.faults, self._workload.jobs)
        )
