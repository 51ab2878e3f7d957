"""The inventory: the guarded lines in a node's crontabs, and the runs that they make due.

Unknown is never evidence: an incomplete or stale inventory, an unrecognised scheduler or an older agent
causes no hand-over and no alert. An inventory holds no command text, because commands can contain secrets.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property

from leader.protocol.schedule import EVERY_MINUTE, HOUR_MS, MAX_SEARCH_MS, MINUTE_MS, UTC, Schedule, TimeZone

CLOCK_CHANGE_MARGIN_MS = 3 * HOUR_MS
"""Cron makes up for or omits runs after a clock change of up to three hours. Source: cron(8)."""

MAX_LINES, MAX_ISSUES = 2000, 50
SCAN_TIMEOUT_S = 60

LineKey = tuple[str, str, str, str]


class CronGuardCommand(StrEnum):
    """The command that restricts a crontab line to one node."""

    IS_LEADER = "is-leader"
    ONCE = "once"
    LEADER_ONCE = "leader-once"


class IncompleteScanReason(StrEnum):
    """The reason why a crontab inventory is incomplete."""

    UNREADABLE = "unreadable"
    TOO_LARGE = "too-large"
    MALFORMED = "malformed"
    UNRESOLVED = "unresolved"
    UNKNOWN_SCHEDULER = "unknown-scheduler"
    FAILED = "scan-failed"


@dataclass(frozen=True, slots=True)
class CrontabScanSettings:
    """The agent's settings for a crontab scan.

    `socket` and `elections` select the relevant crontab lines. `users`, `group` and `agent_uid` determine
    which users may claim jobs.
    """

    socket: str
    elections: Sequence[str]
    users: Sequence[str]
    group: str
    agent_uid: int


@dataclass(frozen=True, slots=True)
class GuardedCrontabLine:
    """A crontab line's call of `leader-once`, `leader once` or `leader is-leader`.

    An `is-leader` call gets the job name that `leader-once` would give it.
    """

    job: str
    election: str = "default"
    guard: CronGuardCommand = CronGuardCommand.LEADER_ONCE
    schedule: Schedule = EVERY_MINUTE
    zone: TimeZone = UTC
    user: str = "root"
    file: str = ""
    number: int = 0
    may_claim: bool = True
    """Whether the user may claim jobs. Other users' lines are only displayed."""
    is_predictable: bool = True
    """Whether the guard is the unconditional first command, on a fixed schedule longer than the gap."""

    @property
    def key(self) -> LineKey:
        """The identity of the crontab line, regardless of where it is written."""
        return self.election, self.job, self.guard, self.schedule.text

    @property
    def location(self) -> str:
        """The file and line number, as in `/etc/cron.d/app:3`."""
        return f"{self.file}:{self.number}"

    def due_times(self, after_ms: int, until_ms: int) -> Iterator[int]:
        """Yield the scheduled times in (`after_ms`, `until_ms`], in order."""
        return self.schedule.due_times(self.zone, after_ms, until_ms)

    def next_run_ms(self, now_ms: int) -> int | None:
        """Return the next scheduled time, or None if the schedule has no fixed times."""
        return next(self.due_times(now_ms, now_ms + MAX_SEARCH_MS), None)


@dataclass(frozen=True, slots=True)
class CrontabIssue:
    """The code and location of a problem in a crontab. `number` is 0 for the whole file."""

    code: str
    file: str = ""
    number: int = 0

    @property
    def location(self) -> str:
        """The file, with the line number if there is one."""
        return f"{self.file}:{self.number}" if self.number else self.file


@dataclass(frozen=True)
class CrontabInventory:
    """The result of scanning one machine's crontabs. Machines with the same crontabs share one."""

    lines: tuple[GuardedCrontabLine, ...] = ()
    zone: TimeZone = UTC
    scan_errors: tuple[CrontabIssue, ...] = ()
    """The reasons why lines may be missing."""
    findings: tuple[CrontabIssue, ...] = ()
    """The doctor's critical findings."""
    skips_running_lines: bool = False
    """Whether this cron does not start a line whose previous run has not ended."""

    @property
    def is_complete(self) -> bool:
        """Whether all crontabs were scanned without errors, so that no job can be missing."""
        return not self.scan_errors

    @property
    def has_failed(self) -> bool:
        """Whether the last scan failed, so that all other fields are older or defaults."""
        return CrontabIssue(IncompleteScanReason.FAILED) in self.scan_errors

    @cached_property
    def elections(self) -> frozenset[str]:
        """The elections that have a crontab line of a user who may claim jobs."""
        return frozenset(line.election for line in self.lines if line.may_claim)


@dataclass(frozen=True, slots=True)
class NodeCronStatus:
    """The part of a node's registration that describes its cron. Times are by its wall clock."""

    digest: str = ""
    """The digest of its inventory; empty before the first scan."""
    changed_ms: int = 0
    """When its crontabs last changed."""
    is_stale: bool = False
    """Whether a crontab has changed since the last scan."""
    cron_running: bool | None = None
    """None if the node cannot tell, or has no guarded lines and so does not look."""
    clock_stepped_ms: int | None = None
    settings_digest: str = ""
    """The digest of its `[jobs]` settings."""


@dataclass(frozen=True, slots=True)
class NodeCrontabInventory:
    """A node's cron status and crontab inventory. The inventory is None if the node has published none."""

    node: str
    status: NodeCronStatus = field(default_factory=NodeCronStatus)
    inventory: CrontabInventory | None = None
    installed_ms: Mapping[LineKey, int] = field(default_factory=dict)
    """When each line that predates `status.changed_ms` was installed."""

    @property
    def is_known(self) -> bool:
        """Whether the node's crontab scan is complete and up to date, so decisions may rely on it."""
        return self.inventory is not None and self.inventory.is_complete and not self.status.is_stale

    def lines(self, election: str | None = None) -> list[GuardedCrontabLine]:
        """Return the crontab lines of users who may claim jobs, for one election or for all."""
        lines = self.inventory.lines if self.inventory else ()
        return [line for line in lines if line.may_claim and election in (None, line.election)]

    def has_lines(self, election: str) -> bool | None:
        """Return whether the node has a crontab line for an election, or None if that is unknown."""
        if self.inventory is not None and election in self.inventory.elections:
            return True
        return False if self.is_known else None

    def surely_due_times(
        self, line: GuardedCrontabLine, after_ms: int, until_ms: int, *, is_running: bool = False
    ) -> Iterator[int]:
        """Yield the times in (`after_ms`, `until_ms`] at which a working cron must run a crontab line.

        `is_running` means that an earlier run of the line may still have been running on this node.
        """
        if self.inventory is None or not (self.is_known and line.may_claim and line.is_predictable):
            return
        if is_running and self.inventory.skips_running_lines:
            return
        if self.status.clock_stepped_ms is not None:  # any earlier time may have been skipped
            after_ms = max(after_ms, self.status.clock_stepped_ms + CLOCK_CHANGE_MARGIN_MS)
        for due_ms in line.due_times(max(after_ms, self._installed_ms(line) + MINUTE_MS - 1), until_ms):
            if all(abs(due_ms - at) > CLOCK_CHANGE_MARGIN_MS for at, _ in line.zone.changes):
                yield due_ms

    def updated(self, status: NodeCronStatus, inventory: CrontabInventory) -> "NodeCrontabInventory":
        """Return the node's next state, in which unchanged crontab lines keep their installation times."""
        if inventory is self.inventory and status.changed_ms == self.status.changed_ms:
            return NodeCrontabInventory(self.node, status, inventory, self.installed_ms)
        current = {(line.key, line.zone.name) for line in inventory.lines}
        kept = [
            line for line in self.lines() if line.is_predictable and (line.key, line.zone.name) in current
        ]
        return NodeCrontabInventory(
            self.node, status, inventory, {line.key: self._installed_ms(line) for line in kept}
        )

    def _installed_ms(self, line: GuardedCrontabLine) -> int:
        return self.installed_ms.get(line.key, self.status.changed_ms)
