"""Compare each statement about a job of `chain_workload.py` with the processes of that job.

A line that begins with no known statement counts as false, so a new wording needs an entry in `STATEMENTS`.
"""

import re
from collections.abc import Iterator

from leader.base.durations import MINUTE_MS
from tests.virtual.accidents.calls import GuardCall, guard_calls
from tests.virtual.accidents.chain_workload import LOCK_HOLDERS, SLOW_AFTER_MS, ChainWorkload
from tests.virtual.accidents.faults import FaultLog
from tests.virtual.accidents.notifications import ALERT_DELAY_MS, SLOW_RUN, reported_time_ms
from tests.virtual.accidents.run_logs import RESULT_DELAY_MS
from tests.virtual.accidents.violations import Rule, Violation


class JobAlarmFacts:
    """What had happened to the run of an alarm when a line about it was sent, such as its recovery."""

    def __init__(
        self, cluster, workload: ChainWorkload, faults: FaultLog, job: str, alarm: str, sent_ms: int
    ) -> None:
        self._cluster, self._workload, self._faults, self._job = cluster, workload, faults, job
        self._run_ms, self._sent_ms = reported_time_ms(alarm), sent_ms
        self._node = next(iter(re.findall(r" on (web\d)", alarm)), "")
        self._calls = [it for it in guard_calls(cluster, job) if it.guard.started_ms <= sent_ms]

    # The calls that the alarm may mean.

    def _calls_on_node(self) -> list[GuardCall]:
        latest_ms = self._run_ms + RESULT_DELAY_MS
        return [it for it in self._calls if it.node == self._node and it.guard.started_ms <= latest_ms]

    def _ended_calls(self) -> list[GuardCall]:
        return [it for it in self._calls_on_node() if abs(it.guard.ended_ms - self._run_ms) < RESULT_DELAY_MS]

    def _slow_calls(self) -> list[GuardCall]:
        called_ms = self._run_ms - SLOW_AFTER_MS
        calls = (it for it in self._calls_on_node() if abs(it.guard.started_ms - called_ms) < RESULT_DELAY_MS)
        return [it for it in calls if it.guard.ended_ms > self._run_ms]

    def _interrupted_calls(self) -> Iterator[GuardCall]:
        """Yield the calls that were recently killed, or whose node fell silent while they were active."""
        for call in self._calls_on_node():
            since_ms = max(call.guard.started_ms, self._sent_ms - ALERT_DELAY_MS)
            until_ms = min(call.guard.ended_ms, self._sent_ms)
            was_killed = call.was_interrupted and call.guard.ended_ms <= self._sent_ms
            if since_ms <= until_ms and (
                was_killed or self._faults.interrupts(call.node, since_ms, until_ms)
            ):
                yield call

    # Alarms.

    def has_failed(self, exit_code: str) -> bool:
        return any(it.start and it.guard.result == int(exit_code) for it in self._ended_calls())

    def was_missed(self) -> bool:
        minute = self._run_ms // MINUTE_MS
        has_started = any(it.start and it.guard.started_ms // MINUTE_MS == minute for it in self._calls)
        return self._workload.is_due(self._job, minute) and not has_started

    def was_stopped_by_parent(self, parent: str, state: str) -> bool:
        calls = [it for it in guard_calls(self._cluster, parent) if it.guard.started_ms <= self._sent_ms]
        has_state = {
            "had failed": any(it.start and it.start.exit_code for it in calls),
            "was interrupted": any(it.was_interrupted for it in calls),
            "was stopped": self._has_operator_run("stop", parent),
            "was disabled": self._has_operator_run("disable", parent),
            "was cancelled": self._has_operator_run("disable", parent),
        }.get(state, False)
        has_succeeded = any(it.succeeded_ms <= self._run_ms for it in calls)
        has_given_up = any(not it.start for it in self._ended_calls())
        return (
            parent in self._workload.ancestors(self._job) and has_state and has_given_up and not has_succeeded
        )

    def has_started_late(self, minutes: str) -> bool:
        starts = (it.start for it in self._calls_on_node() if it.start)
        return any(round((it.at_ms - it.tick_ms) / MINUTE_MS) == int(minutes) for it in starts)

    def was_interrupted(self) -> bool:
        return any(self._interrupted_calls())

    def was_interrupted_while_waiting(self) -> bool:
        return any(not it.start or it.start.at_ms > self._run_ms for it in self._interrupted_calls())

    def was_interrupted_while_running(self) -> bool:
        return any(it.start and it.start.at_ms <= self._sent_ms for it in self._interrupted_calls())

    def is_repeated_on(self, node: str) -> bool:
        later = (it for it in self._calls if it.node == node and it.guard.started_ms > self._run_ms)
        return any(it.guard.ended_ms > self._sent_ms - RESULT_DELAY_MS for it in later)

    def was_slow_while_running(self) -> bool:
        return any(it.start and it.start.at_ms <= self._sent_ms for it in self._slow_calls())

    def was_slow_while_waiting(self, awaited: str) -> bool:
        can_block = awaited in self._workload.parents.get(self._job, ()) or {awaited, self._job} <= set(
            LOCK_HOLDERS
        )
        return can_block and any(it.waited_until_ms > self._run_ms for it in self._slow_calls())

    # Recoveries.

    def has_succeeded(self) -> bool:
        """Return whether the run itself has succeeded after all, or a later one has."""
        called_ms = max((it.guard.started_ms for it in self._calls_on_node()), default=self._run_ms)
        return any(called_ms <= it.succeeded_ms <= self._sent_ms for it in self._calls)

    def has_slow_run_ended(self) -> bool:
        return any(it.guard.ended_ms <= self._sent_ms for it in self._slow_calls())

    def has_continued(self) -> bool:
        return any(it.guard.ended_ms > self._sent_ms - RESULT_DELAY_MS for it in self._calls_on_node())

    def was_cleared(self) -> bool:
        return self._has_operator_run("clear", self._job)

    def was_stopped(self) -> bool:
        return self._has_operator_run("stop", self._job)

    def _has_operator_run(self, action: str, job: str) -> bool:
        command, processes = ["leader", "job", action, job], self._cluster.loop.processes.values()
        return any(it.argv == command and it.started_ms <= self._sent_ms for it in processes)


STATEMENTS = {
    r"failed on \w+ with exit code (\d+)": (Rule.FALSE_ALARM, JobAlarmFacts.has_failed),
    "was missed": (Rule.FALSE_ALARM, JobAlarmFacts.was_missed),
    r"was not started on \w+ because (\w+) (.+?) at ": (
        Rule.FALSE_ALARM,
        JobAlarmFacts.was_stopped_by_parent,
    ),
    r"missed its scheduled run, and started (\d+)m late": (Rule.FALSE_ALARM, JobAlarmFacts.has_started_late),
    "was interrupted on": (Rule.FALSE_ALARM, JobAlarmFacts.was_interrupted),
    "had not started|may still start": (Rule.FALSE_ALARM, JobAlarmFacts.was_interrupted_while_waiting),
    "may still be running": (Rule.FALSE_ALARM, JobAlarmFacts.was_interrupted_while_running),
    r"is being repeated on (\w+)": (Rule.FALSE_ALARM, JobAlarmFacts.is_repeated_on),
    r"is slow on \w+: still running": (Rule.FALSE_ALARM, JobAlarmFacts.was_slow_while_running),
    r"is slow on \w+: still waiting for (\w+)": (Rule.FALSE_ALARM, JobAlarmFacts.was_slow_while_waiting),
    "was cleared": (Rule.FALSE_ALARM, JobAlarmFacts.was_cleared),
    "was stopped by an operator": (Rule.FALSE_ALARM, JobAlarmFacts.was_stopped),
    "was not interrupted after all": (Rule.EARLY_RECOVERY, JobAlarmFacts.has_continued),
    "has recovered|has succeeded since": (Rule.EARLY_RECOVERY, JobAlarmFacts.has_succeeded),
    "has ended its slow run": (Rule.EARLY_RECOVERY, JobAlarmFacts.has_slow_run_ended),
}
"""By the words of a statement, the rule that a false one breaks, and its check, which gets the groups."""


def untrue_job_statements(cluster, workload: ChainWorkload, faults: FaultLog) -> Iterator[Violation]:
    """Yield each statement about a job that was not true when it was sent."""
    alarms: dict[tuple[str, bool], str] = {}
    for sent in cluster.alerts.received:
        for line in sent.text.splitlines():
            job, _, text = line.partition(" ")
            if job not in workload.jobs:
                continue
            if not any(re.match(words, text) for words in STATEMENTS):
                yield Violation(Rule.FALSE_ALARM, line, sent.time)
            # A recovery names no run. It refers to the job's last alarm of the same kind.
            key = job, bool(SLOW_RUN.search(text))
            if reported_time_ms(text):
                alarms[key] = text
            facts = JobAlarmFacts(cluster, workload, faults, job, alarms.get(key, ""), sent.at_ms)
            for words, (rule, is_true) in STATEMENTS.items():
                if (match := re.search(words, text)) and not is_true(facts, *match.groups()):
                    yield Violation(rule, f"{job} {match[0]}", sent.time)
