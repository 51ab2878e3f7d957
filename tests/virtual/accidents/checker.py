"""The product's promise, judged from outside: by the jobs that started, the alerts, and the displays.

1. No guarded run starts twice.
2. Each due run starts once and succeeds, or an alert covers it. After the repair, jobs start again.
3. While jobs cannot start, alerts cannot be sent, or no node could take over, the verdict is not OK for
   longer than the documented delay, and no such job is shown as fine. A node is no spare if it is
   unhealthy, or paused without `--for`.
4. Each alarm whose problem has ended gets one recovery. Events have none.
5. An alarm is sent only if its problem exists, and a recovery only after the repair.
6. An accident sends no more notifications than its row states.
7. After the repair, the verdict returns to OK.
8. After the repair, each node lists exactly the guarded runs that started, with their results.

Every exception is a hole in the promise, so it quotes its line of `rare-cases.md`.
"""

import re
from collections import Counter
from collections.abc import Iterator
from enum import StrEnum
from math import inf

from leader.base.clock import utc_iso
from leader.base.durations import MINUTE_MS, SECOND_MS
from tests.virtual.accidents.displays import DisplayChecker
from tests.virtual.accidents.faults import Fault, FaultLog
from tests.virtual.accidents.notifications import ALERT_DELAY_MS, AlarmLog
from tests.virtual.accidents.run_logs import run_log_faults
from tests.virtual.accidents.truth import NotificationChecker
from tests.virtual.accidents.violations import Rule, Violation
from tests.virtual.accidents.workload import CANARY, IS_LEADER_JOB, JOBS, due_times_ms, last_due_ms

MISSED_DELAY_MS = 2 * MINUTE_MS + 30 * SECOND_MS
"""A run that no node called is missed after two minutes, at the next of four checks per minute."""
CANARY_ONLY = re.compile(rf"{CANARY} (failed|has recovered).*")


class Limit(StrEnum):
    """The exceptions, each with the words of its line in `rare-cases.md`."""

    NOT_CALLED = "A missed run that was not surely due is known only from the nodes' calls"
    IS_LEADER_NOT_CALLED = (
        "A lost `is-leader` run can go unnoticed if the leader's cron is running but calls it"
    )


class PromiseChecker:
    """Watches a cluster. Call `inspect_displays` once a minute, and `violations` at the end."""

    def __init__(self, cluster) -> None:
        self._cluster = cluster
        self.faults = FaultLog(cluster)
        self._began_ms = cluster.wall_ms()
        self._displays = DisplayChecker(cluster)

    # What has happened.

    def starts_by_run(self, job: str) -> Counter[int]:
        """Count the starts of each scheduled run, by its due time."""
        return Counter(last_due_ms(job, start.tick_ms or start.at_ms) for start in self._starts(job))

    def _starts(self, job: str):
        return self._cluster.job(job).starts

    def due_runs(self, job: str, age_ms: int = 30 * SECOND_MS) -> list[int]:
        return list(due_times_ms(job, self._began_ms, self._cluster.wall_ms() - age_ms))

    def jobs_with_lost_runs(self) -> list[str]:
        """Return the jobs with a run that did not start, or that an alert calls missed or interrupted.

        The `is-leader` job has a generated name, which is taken from its alert.
        """
        alerts = "\n".join(sent.text for sent in self._cluster.alerts.received)
        return [
            *(
                job
                for job in JOBS
                if re.search(rf"{job} was (missed|interrupted)", alerts)
                or not set(self.due_runs(job)).issubset(self.starts_by_run(job))
            ),
            *re.findall(rf"({IS_LEADER_JOB}-\w+) \S+ may not have run", alerts),
        ]

    def _is_stopped(self, job: str) -> bool:
        """Return whether the job has not started since a run was due, for longer than the delay."""
        overdue = [due_ms for due_ms in self.due_runs(job, MISSED_DELAY_MS) if not self._excuse(job, due_ms)]
        return bool(overdue) and overdue[-1] > max(self.starts_by_run(job), default=0)

    def _unreported_runs(self, job: str, alarms: AlarmLog) -> Iterator[int]:
        starts = self.starts_by_run(job)
        failed = {last_due_ms(job, start.at_ms) for start in self._starts(job) if start.exit_code}
        good = [due_ms for due_ms, count in starts.items() if count == 1 and due_ms not in failed]
        for due_ms in self.due_runs(job):
            is_excused = not starts[due_ms] and self._excuse(job, due_ms)
            next_good_ms = min((it for it in good if it > due_ms), default=inf)
            if not (due_ms in good or is_excused or alarms.names(job, due_ms, next_good_ms)):
                yield due_ms

    def _excuse(self, job: str, due_ms: int) -> Limit | None:
        """Return the exception that covers a lost run, if any."""
        # If any cron works, the leadership moves there, and the new leader reports the run.
        if job == IS_LEADER_JOB and self.faults.affects_all(Fault.HUNG_CRON, due_ms, due_ms):
            return Limit.IS_LEADER_NOT_CALLED
        # A line that is installed nowhere looks like a job that was retired.
        if self.faults.affects_all(Fault.NO_CRONTAB, due_ms, due_ms):
            return Limit.NOT_CALLED
        return None

    # Rule 3.

    def inspect_displays(self) -> None:
        """Compare what each responsive agent shows with what is really going on."""
        self.faults.observe()
        stopped = [job for job in JOBS if self._is_stopped(job)]
        self._displays.inspect(stopped, self._is_alert_overdue)

    def _is_alert_overdue(self) -> bool:
        failures_ms = [start.at_ms for start in self._starts(CANARY) if start.exit_code]
        is_due = failures_ms and self._cluster.wall_ms() - failures_ms[0] > ALERT_DELAY_MS
        return bool(is_due) and not AlarmLog(self._cluster.alerts.received).names(CANARY, failures_ms[0])

    # Rules 1, 2, 4, 5, 6 and 8.

    def violations(self, max_notifications: int) -> list[Violation]:
        """Judge all that has happened, given that the accident has been repaired."""
        log_faults = run_log_faults(self._cluster, self.faults)
        return [
            *self._repeated_runs(),
            *self._displays.violations,
            *self.outstanding(),
            *self._wrong_notifications(max_notifications),
            *(Violation(Rule.WRONG_RUN_LOG, fault) for fault in log_faults),
        ]

    def _wrong_notifications(self, max_notifications: int) -> Iterator[Violation]:
        truth = NotificationChecker(self._cluster, self.faults)
        yield from (Violation(Rule.FALSE_ALARM, line, _time(at)) for line, at in truth.false_alarms())
        yield from (Violation(Rule.EARLY_RECOVERY, line, _time(at)) for line, at in truth.early_recoveries())
        # The canary's failure and recovery are the test's own doing.
        count = sum(not CANARY_ONLY.fullmatch(sent.text) for sent in self._cluster.alerts.received)
        if count > max_notifications:
            yield Violation(Rule.TOO_MANY_NOTIFICATIONS, f"{count} instead of {max_notifications}")

    def _repeated_runs(self) -> Iterator[Violation]:
        for job in JOBS:
            guarded = [start for start in self._starts(job) if start.tick_ms or job == IS_LEADER_JOB]
            counts = Counter(last_due_ms(job, start.tick_ms or start.at_ms) for start in guarded)
            yield from (
                Violation(Rule.REPEATED, job, _time(due)) for due, count in counts.items() if count > 1
            )

    def outstanding(self) -> Iterator[Violation]:
        """Yield the violations that a later start or notification can still remove."""
        alarms = AlarmLog(self._cluster.alerts.received)
        for job in JOBS:
            yield from (
                Violation(Rule.UNREPORTED, job, _time(at)) for at in self._unreported_runs(job, alarms)
            )
        if self.due_runs("sync")[-1] not in self.starts_by_run("sync"):
            yield Violation(Rule.NOT_RESUMED, "sync")
        yield from (Violation(Rule.EXTRA_RECOVERY, line) for line in alarms.extra_recoveries)
        ended = [*alarms.open_alarms, *alarms.slow_jobs, *filter(self._has_recovered, alarms.open_jobs)]
        yield from (Violation(Rule.NO_RECOVERY, alarm) for alarm in ended)

    def _has_recovered(self, job: str) -> bool:
        """Return whether a job has started again, or late, since 02:00, when all jobs were due."""
        starts, due_ms = self._starts(job), self.due_runs(job)[-1]
        if len(self.due_runs(job)) == 1:
            return any(start.tick_ms and start.at_ms - start.tick_ms > MINUTE_MS for start in starts)
        return due_ms in self.starts_by_run(job) and not starts[-1].exit_code


def remaining_problems(cluster) -> Iterator[Violation]:
    """Yield a violation of rule 7 for each node on which `leader health` is not OK."""
    for machine in cluster.machines:
        health = machine.run("leader health")
        if health.result != 0:
            yield Violation(Rule.NOT_OK_AFTER_REPAIR, f"{machine}: {health.output.strip()}", cluster.time)


def _time(at_ms: int) -> str:
    return utc_iso(at_ms)[11:16]
