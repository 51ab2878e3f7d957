"""The checker of late starts during deploys, which knows the true crontabs.

An ideal cron follows the table that the current leader's cron has loaded, or else the last leader's. Each
late start must match one of its starts that no other start matches. The only excuses are the limits of R12 in
DESIGN.md's rare cases.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from leader.base.durations import MINUTE_MS
from tests.simulation.deploy_machine import Crontab, CrontabEntry, Machine
from tests.simulation.promises import InvariantViolation
from tests.simulation.timeline import Timeline

SHARING_S = 15
"""The time in which an agent with a majority has scanned an edit, and the others have saved its record."""
CALL_PERIOD_MS = -10_000, 45_000
"""The period around a scheduled time in which some node's call of it can start the job."""


class JobStart(NamedTuple):
    """A start of a command."""

    entry: CrontabEntry
    node: str
    is_late: bool
    at_ms: int


@dataclass
class LeadingCrontab:
    """A period in which the ideal cron follows one crontab of one agent."""

    machine: Machine
    agent: object
    """None if the crontab was edited while nobody led."""
    crontab: Crontab
    since_ms: int
    until_ms: int
    copies: set[Machine] = field(default_factory=set)
    """The machines that have had time to save the record of its scan."""
    connected_s: int = 0

    @property
    def is_shared(self) -> bool:
        """Whether its scan has had time to reach the servers, since they last lost their data."""
        return self.connected_s >= SHARING_S

    def observe(self, connected: Collection[Machine]) -> None:
        """Count a second in which these machines could reach a majority."""
        if self.is_shared:
            return
        is_unchanged = self.machine.node.agent is self.agent and self.machine.loaded_crontab == self.crontab
        senders = self.copies or ({self.machine} if is_unchanged else set())
        self.connected_s = 0 if senders.isdisjoint(connected) else self.connected_s + 1
        if self.is_shared and not self.copies:
            self.copies = {self.machine}


class IdealCron:
    """Follows the leaders' crontabs, and checks each start against them."""

    def __init__(self, time: Timeline) -> None:
        self.starts: list[JobStart] = []
        self._time = time
        self._periods: list[LeadingCrontab] = []
        self._ideal_starts: set[tuple[str, int]] = set()

    def observe(self, leader: Machine | None, connected: Collection[Machine], now_ms: int) -> None:
        """Follow the cluster. Call this at each whole second."""
        self.follow(leader, now_ms)
        for period in self._periods:
            period.observe(connected)
        if self._periods and now_ms % MINUTE_MS == 0:
            due = (entry for entry in self._periods[-1].crontab if entry.due_ms == now_ms)
            self._ideal_starts.update((entry.job, now_ms) for entry in due)

    def follow(self, leader: Machine | None, now_ms: int) -> None:
        """Begin a new period if the leader or its crontab has changed."""
        last = self._periods[-1] if self._periods else None
        if last is not None:
            last.until_ms = now_ms
        if leader is not None:
            if last is None or (last.agent, last.crontab) != (leader.node.agent, leader.loaded_crontab):
                self._periods.append(
                    LeadingCrontab(leader, leader.node.agent, leader.loaded_crontab, now_ms, now_ms)
                )
        elif last is not None and last.crontab != last.machine.loaded_crontab:
            self._periods.append(
                LeadingCrontab(last.machine, None, last.machine.loaded_crontab, now_ms, now_ms)
            )

    def on_data_loss(self) -> None:
        """Note that all servers have lost their data, so that only the machines' copies are left."""
        for period in self._periods:
            period.connected_s = 0

    def on_start(self, start: JobStart) -> None:
        """Check a start. Two starts on schedule are the subject of the job simulation."""
        entry = start.entry
        others = [s for s in self.starts if (s.entry.job, s.entry.due_ms) == (entry.job, entry.due_ms)]
        self.starts.append(start)
        self._time.count("start: late" if start.is_late else "start: on schedule")
        self._time.tell(f"{start.node} starts {entry}{' late' * start.is_late}")
        if any(other.is_late for other in others):
            raise InvariantViolation("once", f"{entry.job} started again after its late start")
        if not start.is_late or (not others and (entry.job, entry.due_ms) in self._ideal_starts):
            return
        if excuse := self._excuse(entry):
            self._time.count(f"excused: {excuse}")
        elif others:
            raise InvariantViolation("once", f"{entry.job} started on {others[0].node}, and again late")
        else:
            raise InvariantViolation("owed", f"{entry.job} started late for a time at which it was not due")

    def _excuse(self, entry: CrontabEntry) -> str:
        """Return the limit of R12 that allows a wrong late start of the line, or an empty string."""
        first_ms, last_ms = (entry.due_ms + offset_ms for offset_ms in CALL_PERIOD_MS)
        without_line = [
            period
            for period in self._periods
            if period.until_ms >= first_ms and all(other.line != entry.line for other in period.crontab)
        ]
        causes = [period for period in without_line if period.since_ms <= last_ms]
        if not causes or any(period.is_shared for period in without_line):
            return ""
        return "an unshared scan" if any(period.agent for period in causes) else "an edit while nobody led"
