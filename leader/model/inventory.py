"""The inventory: the guarded lines in a node's crontabs, and the runs that they make due.

Doubt is local: a line that was understood is usable, whatever else the scan could not read. Only conclusions
from the absence of a line need a complete scan. A stale or failed scan, an unrecognised scheduler or an older
agent causes no hand-over and no alert. An inventory holds no command text, because it can contain secrets.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field, replace
from enum import StrEnum
from functools import cached_property
from typing import NamedTuple

from leader.base.immutable import immutable
from leader.model.runs import JobKey
from leader.model.schedule import (
    EVERY_MINUTE,
    HOUR_MS,
    MAX_SEARCH_MS,
    MINUTE_MS,
    UTC,
    Schedule,
    TimeZone,
)

CLOCK_CHANGE_MARGIN_MS = 3 * HOUR_MS
"""Cron makes up for or omits runs after a clock change of up to three hours. Source: cron(8)."""
BEFORE_CLOCK_STEP_MS = 5 * MINUTE_MS
"""A step cannot affect earlier runs. This only covers calls that were still under way."""
MIN_LARGE_STEP_MS = 45_000
"""Smaller steps skip no minute of cron's, and leave a call within the gap of its scheduled time."""

MAX_ISSUES = 50
MAX_COMMAND_DIGEST = 255
"""A longer digest could help to guess a password in the command."""
SCAN_TIMEOUT_S = 60

LineKey = tuple[str, str, str, str]
CRONTAB_POLL_MS = 4_000
"""How long a crontab may be gone before the inventory shows it."""
DRIFT_MINUTES = 10

NOT_RELOADED = "crontab-not-reloaded"
"""The finding for a file of which cron may still use an earlier version."""
USER_REFUSED = "crontab-user-refused"
"""The only finding that is published for the crontab of a user who may not claim jobs."""
SHELL_OVERRIDDEN = "crontab-shell-overridden"
"""The finding for a second `SHELL=`, which takes the guard from the lines below it."""
LOCALTIME = "/etc/localtime"
MAX_SCAN_DELAY_MS = 10_000
"""How long cron may have used a changed crontab before a scan shows it."""


class CronGuardCommand(StrEnum):
    """The command that restricts a crontab line to one node."""

    IS_LEADER = "is-leader"
    ONCE = "once"
    LEADER_ONCE = "leader-once"


class IncompleteScanReason(StrEnum):
    """The reason why a scan of the crontabs may have missed some lines."""

    UNREADABLE = "unreadable"
    TOO_LARGE = "too-large"
    MALFORMED = "malformed"
    UNRESOLVED = "unresolved"
    UNKNOWN_SCHEDULER = "unknown-scheduler"
    FAILED = "scan-failed"


LOCAL_SCAN_ERRORS = (
    IncompleteScanReason.UNREADABLE,
    IncompleteScanReason.TOO_LARGE,
    IncompleteScanReason.MALFORMED,
    IncompleteScanReason.UNRESOLVED,
)
"""These affect one file or line. Any other error, even one from a later version, may affect all lines."""


@immutable
class CrontabScanSettings:
    """The parameters for scanning the crontabs for jobs that use this agent.

    `users`, `group` and `agent_uid` determine which users are authorized to run cluster jobs.
    """

    socket: str
    elections: Sequence[str]
    users: Sequence[str]
    group: str
    agent_uid: int
    lists_versions: bool = False
    """Whether the reply ends with the versions of the files. An older agent could not parse them."""


@immutable
class GuardedCrontabLine:
    """A crontab line that is restricted to one node by `leader once`, `leader-once` or `leader is-leader`.

    An `is-leader` line has no job name of its own, so it gets the one that `leader-once` would derive.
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
    catch_up_ms: int = 0
    """How late a missed run may start: LEADER_CATCH_UP or `--catch-up`. 0 means never."""
    can_start_late: bool = False
    """Whether a line with `catch_up_ms` is predictable, and wholly under one guard."""
    has_launcher: bool = False
    """Whether cron runs `leader job catch-up` for a line with `catch_up_ms`, as root or as its user."""
    command_digest: int | None = field(default=None, compare=False)
    """Eight bits of a digest of a named line's command and settings. None if the node's version lacks it.

    It is only displayed. Commands may differ on purpose, so no decision and no comparison of lines uses it.
    """

    @property
    def key(self) -> LineKey:
        """The key for comparing crontab lines across files: election, job, guard command and schedule."""
        return self.election, self.job, self.guard, self.schedule.text

    @property
    def job_key(self) -> JobKey:
        """The job's name and election."""
        return self.job, self.election

    @property
    def location(self) -> str:
        """The file and line number, as in `/etc/cron.d/app:3`."""
        return f"{self.file}:{self.number}"

    def due_times(self, after_ms: int, until_ms: int) -> Iterator[int]:
        """Yield the scheduled times in (`after_ms`, `until_ms`], in order."""
        return self.schedule.due_times(self.zone, after_ms, until_ms)

    def is_near_offset_change(self, at_ms: int) -> bool:
        """Return whether a change of the UTC offset may make cron add or omit a run at this time."""
        return any(abs(at_ms - change_ms) <= CLOCK_CHANGE_MARGIN_MS for change_ms, _ in self.zone.changes)

    def first_pass_ms(self, at_ms: int) -> int | None:
        """Return the first occurrence of a repeated local time at which the line is not due again, or None.

        Cron omits a fixed-time line in the hour that the end of summer time repeats, unless it was restarted.
        """
        for change_ms, offset_ms in self.zone.changes if self.schedule.adjusts_for_dst else ():
            repeated_ms = self.zone.offset_at(change_ms - 1) - offset_ms
            if change_ms <= at_ms < change_ms + repeated_ms:
                return at_ms - repeated_ms
        return None

    def next_run_ms(self, now_ms: int) -> int | None:
        """Return the next scheduled time, or None if the schedule has no fixed times."""
        return next(self.due_times(now_ms, now_ms + MAX_SEARCH_MS), None)


@immutable
class CrontabIssue:
    """The code and location of a problem in a crontab. `number` is 0 for the whole file."""

    code: str
    file: str = ""
    number: int = 0

    @property
    def location(self) -> str:
        """The file, with the line number if there is one."""
        return f"{self.file}:{self.number}" if self.number else self.file


@immutable
class CrontabInventory:
    """The result of scanning one machine's crontabs. Nodes with equal results share one copy in Redis."""

    lines: tuple[GuardedCrontabLine, ...] = ()
    zone: TimeZone = UTC
    scan_errors: tuple[CrontabIssue, ...] = ()
    """The reasons why lines may be missing."""
    findings: tuple[CrontabIssue, ...] = ()
    """The doctor's critical findings, and the files that cron may not have reloaded."""
    skips_running_lines: bool = False
    """Whether this cron does not start a line whose previous run has not ended."""
    refused_lines: tuple[GuardedCrontabLine, ...] = ()
    """The lines whose guard rejects a setting or option. They are only displayed, and never due."""
    ignored_files: tuple[CrontabIssue, ...] = ()
    """For each crontab that cron ignores as a whole, the one of the `findings` that says why."""
    ignored_lines: tuple[GuardedCrontabLine, ...] = ()
    """The lines of those files. They make no node cron-ready, and never start late."""
    unguarded_lines: tuple[GuardedCrontabLine, ...] = ()
    """The lines below a second `SHELL=`, as they would be with their guard. Cron runs them without it."""

    @property
    def is_complete(self) -> bool:
        """Whether the crontabs were scanned without errors, so that no job can have been overlooked."""
        return not self.scan_errors

    @cached_property
    def are_lines_reliable(self) -> bool:
        """Whether cron runs the listed lines as they are described. There may be further lines."""
        return all(error.code in LOCAL_SCAN_ERRORS for error in self.scan_errors)

    @property
    def has_failed(self) -> bool:
        """Whether the last crontab scan failed. If so, the fields hold earlier results or default values."""
        return CrontabIssue(IncompleteScanReason.FAILED) in self.scan_errors

    @cached_property
    def ignored_paths(self) -> frozenset[str]:
        """The paths of the crontabs that cron ignores."""
        return frozenset(cause.file for cause in self.ignored_files)

    @cached_property
    def _unloaded_paths(self) -> frozenset[str]:
        return frozenset(finding.file for finding in self.findings if finding.code == NOT_RELOADED)

    def unloaded_path(self, line: GuardedCrontabLine) -> str:
        """Return the path because of which cron may run an earlier version of the line, or "" if none."""
        if not self._unloaded_paths:
            return ""
        paths = line.file, line.file.rpartition("/")[0], *((LOCALTIME,) if line.zone == self.zone else ())
        return next((path for path in paths if path in self._unloaded_paths), "")

    @cached_property
    def elections(self) -> frozenset[str]:
        """The names of the elections in the crontabs, ignoring lines of users who may not run jobs."""
        return frozenset(line.election for line in self.lines if line.may_claim)

    @cached_property
    def once_lines(self) -> Mapping[TimeZone, list[GuardedCrontabLine]]:
        """The authorized lines that call the agent, by time zone. `is-leader` only reads a file."""
        by_zone: dict[TimeZone, list[GuardedCrontabLine]] = {}
        for line in self.lines:
            if line.may_claim and line.guard != CronGuardCommand.IS_LEADER:
                by_zone.setdefault(line.zone, []).append(line)
        return by_zone

    @cached_property
    def lines_by_job(self) -> Mapping[tuple[str, str], list[GuardedCrontabLine]]:
        """The authorized lines, by job name and election."""
        by_job: dict[tuple[str, str], list[GuardedCrontabLine]] = {}
        for line in self.lines:
            if line.may_claim:
                by_job.setdefault((line.job, line.election), []).append(line)
        return by_job

    @cached_property
    def command_digests(self) -> Mapping[tuple[str, str], frozenset[int]]:
        """The command digests of the authorized lines, by job name and election, if they have any."""
        by_job: dict[tuple[str, str], frozenset[int]] = {}
        for line in self.lines:
            if line.may_claim and line.command_digest is not None:
                key = line.job, line.election
                by_job[key] = by_job.get(key, frozenset()) | {line.command_digest}
        return by_job

    @cached_property
    def catch_up_jobs(self) -> frozenset[tuple[str, str]]:
        """The name and election of each job that has an authorized line with `LEADER_CATCH_UP`."""
        return frozenset(
            (line.job, line.election) for line in self.lines if line.may_claim and line.catch_up_ms
        )

    @cached_property
    def uses_is_leader(self) -> bool:
        """Whether any crontab line is guarded by `leader is-leader`."""
        return any(line.guard == CronGuardCommand.IS_LEADER for line in self.lines)


@immutable
class NodeCronStatus:
    """The status of a node's cron daemon and crontabs, as published to other nodes.

    Timestamps come from the clock of the publishing node.
    """

    digest: str = ""
    """The digest of its inventory; empty before the first scan."""
    changed_ms: int = 0
    """When its crontabs last changed."""
    is_stale: bool = False
    """Whether a crontab has changed since the last scan."""
    cron_running: bool | None = None
    """None if unknown, or not checked because the node has no guarded lines."""
    clock_stepped_ms: int | None = None
    """When its clock steps last added up to `MIN_LARGE_STEP_MS`. Older agents count every step."""
    settings_digest: str = ""
    """The digest of its `[jobs]` settings."""
    clock_step_start_ms: int = 0
    """The earliest time that the latest clock steps jumped from or to. Older agents omit it, so it is 0."""
    any_step_ms: int | None = None
    """When its clock was last stepped, by any amount. Other nodes do not read this field or the next."""
    small_steps_ms: int = 0
    """The total size of the recent steps that `clock_stepped_ms` does not count yet."""

    def with_clock_step(self, from_ms: int, to_ms: int, suspended_ms: int = 0) -> "NodeCronStatus":
        """Return a copy that records a step of the wall clock, or a suspend that ended at `from_ms`."""
        total_ms = abs(to_ms - from_ms) + suspended_ms
        if self.any_step_ms is not None and from_ms - self.any_step_ms < CLOCK_CHANGE_MARGIN_MS:
            total_ms += self.small_steps_ms
        if total_ms < MIN_LARGE_STEP_MS:
            return replace(self, any_step_ms=to_ms, small_steps_ms=total_ms)
        start_ms = min(from_ms, to_ms)
        if self.clock_stepped_ms is not None and start_ms <= self.clock_stepped_ms + CLOCK_CHANGE_MARGIN_MS:
            start_ms = min(start_ms, self.clock_step_start_ms)  # the previous step still casts doubt
        return replace(
            self, clock_stepped_ms=to_ms, clock_step_start_ms=start_ms, any_step_ms=to_ms, small_steps_ms=0
        )

    def periods_without_clock_step(self, after_ms: int, until_ms: int) -> list[tuple[int, int]]:
        """Return the parts of (`after_ms`, `until_ms`] in which no clock step may have disturbed cron."""
        if self.clock_stepped_ms is None:
            return [(after_ms, until_ms)]
        # The time that a step jumped over is left out too: if the new time is wrong, it has not passed yet.
        before = after_ms, min(until_ms, self.clock_step_start_ms - BEFORE_CLOCK_STEP_MS)
        after = max(after_ms, self.clock_stepped_ms + CLOCK_CHANGE_MARGIN_MS), until_ms
        return [(start_ms, end_ms) for start_ms, end_ms in (before, after) if start_ms < end_ms]


class UnguardedPeriod(NamedTuple):
    """The time in which a second `SHELL=` cancelled a job's guard on one node."""

    since_ms: int
    until_ms: int | None = None


@immutable
class NodeCronSnapshot:
    """A node's cron status and crontab inventory. The inventory is None if the node has published none."""

    node: str
    status: NodeCronStatus = field(default_factory=NodeCronStatus)
    inventory: CrontabInventory | None = None
    installed_ms: Mapping[LineKey, int] = field(default_factory=dict)
    """When each line that predates `status.changed_ms` was installed."""
    interrupted_lines: Mapping[GuardedCrontabLine, int] = field(default_factory=dict)
    """The lines that cron ran until it ignored their file, with their install times."""
    unguarded_periods: Mapping[JobKey, UnguardedPeriod] = field(default_factory=dict)
    """The latest period of each job that has lacked its guard recently."""

    @property
    def is_known(self) -> bool:
        """Whether the scan is complete and up to date, so that a job without a line is in no crontab."""
        inventory = self.inventory
        if inventory is None or inventory.ignored_lines or inventory.unguarded_lines:
            return False
        return inventory.is_complete and not self.status.is_stale

    @property
    def are_lines_reliable(self) -> bool:
        """Whether the listed lines are up to date and correct, even if the scan is incomplete."""
        return self.inventory is not None and self.inventory.are_lines_reliable and not self.status.is_stale

    def lines(self, election: str | None = None) -> list[GuardedCrontabLine]:
        """Return the crontab lines of users authorized to run cluster jobs, for one election or for all."""
        lines = self.inventory.lines if self.inventory else ()
        return [line for line in lines if line.may_claim and election in (None, line.election)]

    def job_lines(self, job: str, election: str) -> list[GuardedCrontabLine]:
        """Return one job's authorized lines, without searching all lines."""
        return self.inventory.lines_by_job.get((job, election), []) if self.inventory else []

    def unloaded_path(self, line: GuardedCrontabLine) -> str:
        """Return the path because of which cron may run an earlier version of the line, or "" if none."""
        return self.inventory.unloaded_path(line) if self.inventory else ""

    def possibly_due_lines(self, election: str, after_ms: int, until_ms: int) -> Iterator[GuardedCrontabLine]:
        """Yield the election's `once` lines whose minute and hour occur in (`after_ms`, `until_ms`]."""
        for zone, lines in self.inventory.once_lines.items() if self.inventory else ():
            minutes, hours = zone.field_masks(after_ms, until_ms)
            for line in lines:
                if (
                    line.schedule.hours & hours
                    and line.schedule.minutes & minutes
                    and line.election == election
                ):
                    yield line

    def has_lines(self, election: str) -> bool | None:
        """Return whether the node has a crontab line for an election, or None if that is unknown."""
        if self.inventory is None:
            return None
        if election in self.inventory.elections:
            return True
        # Cron runs unguarded lines here whoever leads, so a hand-over would start their jobs a second time.
        unguarded = self.inventory.unguarded_lines if self.status.cron_running else ()
        if any(line.election == election for line in unguarded):
            return None
        return False if self.inventory.is_complete and not self.status.is_stale else None

    @cached_property
    def vanished_lines(self) -> tuple[GuardedCrontabLine, ...]:
        """The earlier lines of the jobs that an ignored file no longer shows, as after a typo in them."""
        if self.inventory is None or not self.inventory.ignored_files:
            return ()
        listed = {line.job_key for line in (*self.inventory.lines, *self.inventory.ignored_lines)}
        return tuple(line for line in self.interrupted_lines if line.job_key not in listed)

    @property
    def stopped_lines(self) -> tuple[GuardedCrontabLine, ...]:
        """The lines of all jobs that do not start here because cron ignores their file."""
        return self.inventory.ignored_lines + self.vanished_lines if self.inventory else ()

    def ran_unguarded(self, key: JobKey, at_ms: int) -> bool:
        """Return whether this node's cron would have run a job without its guard at a time."""
        period = self.unguarded_periods.get(key)
        if period is None or self.status.cron_running is False:
            return False
        return period.since_ms <= at_ms and (period.until_ms is None or at_ms <= period.until_ms)

    def surely_due_times(
        self, line: GuardedCrontabLine, after_ms: int, until_ms: int, *, is_running: bool = False
    ) -> Iterator[int]:
        """Yield the times in (`after_ms`, `until_ms`] at which a working cron is certain to run `line`.

        Times that cron might skip are omitted, such as those near a clock change. `is_running` means that
        the job's previous run may still be active. Some cron daemons skip the line in that case.
        """
        if self.inventory is None or not (self.are_lines_reliable and line.may_claim and line.is_predictable):
            return
        if is_running and self.inventory.skips_running_lines:
            return
        after_ms = max(after_ms, self.line_installed_ms(line) + MINUTE_MS - 1)
        for period in self.status.periods_without_clock_step(after_ms, until_ms):
            yield from (
                due_ms for due_ms in line.due_times(*period) if not line.is_near_offset_change(due_ms)
            )

    def updated(self, status: NodeCronStatus, inventory: CrontabInventory) -> "NodeCronSnapshot":
        """Return a copy with a new cron status and crontab scan; unchanged lines keep their install times."""
        if inventory is self.inventory and status.changed_ms == self.status.changed_ms:
            return replace(self, status=status)
        current = {(line.key, line.zone.name) for line in inventory.lines}
        kept = [
            line
            for line in self.lines()
            if line.is_predictable and (line.key, line.zone.name) in current
            # For cron, a line is new when it is reloaded. The job may have just run at its old time.
            if inventory.unloaded_path(line) or not self.unloaded_path(line)
        ]
        return NodeCronSnapshot(
            self.node,
            status,
            inventory,
            {line.key: self.line_installed_ms(line) for line in kept},
            self._next_interrupted_lines(inventory),
            self._next_unguarded_periods(inventory, status.changed_ms),
        )

    def _next_interrupted_lines(self, inventory: CrontabInventory) -> dict[GuardedCrontabLine, int]:
        ignored = inventory.ignored_paths
        was_ignored = self.inventory.ignored_paths if self.inventory else frozenset()
        dates = {line: at_ms for line, at_ms in self.interrupted_lines.items() if line.file in was_ignored}
        dates |= {line: self.line_installed_ms(line) for line in self.lines() if line.file in ignored}
        # A repaired line stays until the next change, because its last lost runs are still to be checked.
        repaired = {(line.key, line.zone.name) for line in inventory.lines} if dates else set()
        return {
            line: at_ms
            for line, at_ms in dates.items()
            if line.file in ignored or (line.key, line.zone.name) in repaired
        }

    def _next_unguarded_periods(
        self, inventory: CrontabInventory, changed_ms: int
    ) -> dict[JobKey, UnguardedPeriod]:
        periods = {
            key: UnguardedPeriod(since_ms, until_ms or changed_ms)
            for key, (since_ms, until_ms) in self.unguarded_periods.items()
            if until_ms is None or changed_ms - until_ms < HOUR_MS
        }
        for line in inventory.unguarded_lines:
            last = self.unguarded_periods.get(line.job_key)
            since_ms = last.since_ms if last and last.until_ms is None else changed_ms - MAX_SCAN_DELAY_MS
            periods[line.job_key] = UnguardedPeriod(since_ms)
        return periods

    def line_installed_ms(self, line: GuardedCrontabLine) -> int:
        """Return since when this node is known to have had the line."""
        return self.installed_ms.get(line.key, self.status.changed_ms)


@immutable
class CronDaemonObservation:
    """A running cron daemon, with the times of its start and of the latest check."""

    pid: int
    started_ms: int
    seen_ms: int
    start_ticks: int = 0
    """Its start time as the kernel counts it. Unlike `started_ms`, it is the same at every check."""
