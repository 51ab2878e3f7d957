"""The record of which `is-leader` runs really started, and the promises about the reports of lost runs.

| promise | meaning |
| --- | --- |
| reported | A run that no machine started is in an alert, within the limits of `leader/manual/history.md`. |
| calm | Without a fault, every run starts once and none is in an alert. |
| scheduled | An alert names only jobs that were in a crontab and due in its period. |
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime

from leader.base.event_bus import AgentEvent
from leader.election.rules.events import LeadershipEndCause
from leader.missed_runs.gaps import MAX_CALL_DELAY_MS
from leader.model.inventory import CronGuardCommand, GuardedCrontabLine
from tests.simulation.cron_agent import START_MS
from tests.simulation.is_leader_machine import Crontab, IsLeaderMachine
from tests.simulation.promises import InvariantViolation
from tests.simulation.timeline import Timeline


@dataclass(frozen=True)
class LostRunAlert:
    """One `runs-uncertain` event."""

    jobs: tuple[str, ...]
    since_ms: int
    until_ms: int

    def covers(self, job: str, due_ms: int) -> bool:
        """Return whether the alert is about this run. Cron may call a little after the due time."""
        return job in self.jobs and self.since_ms - MAX_CALL_DELAY_MS < due_ms <= self.until_ms


class LostRunChecker:
    """Compares the alerts with the starts."""

    def __init__(self, time: Timeline) -> None:
        self.starts: Counter[tuple[GuardedCrontabLine, int]] = Counter()
        """The number of starts of each line and due time."""
        self.alerts: list[LostRunAlert] = []
        self.installed_ms: dict[GuardedCrontabLine, int] = {}
        """When each line was first installed on any machine."""
        self._time = time
        self._undetected_hangs: dict[int, IsLeaderMachine | None] = {}
        """By due time, the leader whose cron hung, until it hands over for that reason."""
        self._repeated_times: list[range] = []

    # Observations.

    def on_hung_leader(self, machine: IsLeaderMachine, due_ms: int) -> None:
        """Note a minute in which the leader's cron hung."""
        self._undetected_hangs[due_ms] = machine

    def on_leadership_end(self, machine: IsLeaderMachine, cause: LeadershipEndCause) -> None:
        """Expect a report of the runs that a hung cron has lost, if the leader hands over because of it."""
        for due_ms in [due_ms for due_ms, hung in self._undetected_hangs.items() if hung is machine]:
            if cause == LeadershipEndCause.UNFIT and machine.is_hung and machine.evidence.silent_at:
                del self._undetected_hangs[due_ms]
                self._time.count("a hung leader hands over")
            else:
                self._undetected_hangs[due_ms] = None

    def on_clock_step(self, from_ms: int, to_ms: int) -> None:
        """Note the times that a step back repeats."""
        self._repeated_times.append(range(to_ms - MAX_CALL_DELAY_MS, from_ms))

    def on_event(self, event: AgentEvent) -> None:
        """Note an agent's alert, and check that its jobs were scheduled."""
        if event["event"] != "runs-uncertain":
            return
        self._time.tell(f"{event['node']} alerts: {event['reason']}")
        alert = LostRunAlert(tuple(event["jobs"].split(",")), _parse(event["since"]), _parse(event["until"]))
        self.alerts.append(alert)
        scheduled = {
            line.job
            for line, installed_ms in self.installed_ms.items()
            if any(line.due_times(max(installed_ms, alert.since_ms - MAX_CALL_DELAY_MS), alert.until_ms))
        }
        if invented := set(alert.jobs) - scheduled:
            raise InvariantViolation("scheduled", f"{sorted(invented)} had no run in {alert}")

    # Promises.

    def check_reported(self, lines: Crontab, after_ms: int, until_ms: int) -> None:
        """Check that each run of these lines in the period has started or is in an alert."""
        for line, due_ms in _runs(lines, after_ms, until_ms):
            if self.starts[line, due_ms]:
                continue
            if self._is_reported(line, due_ms):
                self._time.count("lost run: reported")
            elif due_ms in self._undetected_hangs:
                self._time.count("lost run: hung cron without a hand-over")
            elif any(due_ms in times for times in self._repeated_times):
                self._time.count("lost run: time repeated by a clock step")
            else:
                raise InvariantViolation("reported", f"{_describe(line, due_ms)} is lost and in no alert")

    def check_calm(self, lines: Crontab, after_ms: int, until_ms: int) -> None:
        """Check that each run of these lines in the period has started once and is in no alert."""
        for line, due_ms in _runs(lines, after_ms, until_ms):
            if self.starts[line, due_ms] != 1:
                starts = self.starts[line, due_ms]
                raise InvariantViolation("calm", f"{_describe(line, due_ms)} has started {starts} times")
            if self._is_reported(line, due_ms):
                raise InvariantViolation("calm", f"{_describe(line, due_ms)} is in an alert")
            self._time.count("calm run")

    def _is_reported(self, line: GuardedCrontabLine, due_ms: int) -> bool:
        return any(alert.covers(line.job, due_ms) for alert in self.alerts)


def _runs(lines: Crontab, after_ms: int, until_ms: int) -> Iterator[tuple[GuardedCrontabLine, int]]:
    for line in lines:
        if line.guard == CronGuardCommand.IS_LEADER:
            yield from ((line, due_ms) for due_ms in line.due_times(after_ms, until_ms))


def _describe(line: GuardedCrontabLine, due_ms: int) -> str:
    return f"the run of {line.job} at {(due_ms - START_MS) // 1000} s"


def _parse(iso: str) -> int:
    return int(datetime.fromisoformat(iso).timestamp()) * 1000
