"""Build the inventory from the crontabs that this machine's cron loads.

Any user can write a crontab. Those of users who may not claim jobs are therefore read last, with lower limits
and a shared timeout, and never make the inventory incomplete.
"""

import contextlib
import os
import pwd
import signal
import stat
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePath

from leader.base.capacity import MAX_LINES
from leader.base.clock import MILLISECOND_NS
from leader.base.paths import CRON_D, CRON_SPOOLS, SYSTEM_CRONTAB
from leader.cron.crontab_file import decode_crontab, load_crontab, system_uids
from leader.cron.dialects import DEBIAN, CronDialect
from leader.cron.host import MAX_CRONTAB_BYTES
from leader.cron.inventory_lines import UnresolvableCronLineError, inventory_lines, refused_lines, to_schedule
from leader.cron.links import link_problem
from leader.cron.ownership import crontab_user
from leader.cron.parser import CronHostEnvironment, ParsedCrontab
from leader.cron.spool_header import strip_spool_header
from leader.model.inventory import (
    MAX_ISSUES,
    CrontabInventory,
    CrontabIssue,
    GuardedCrontabLine,
    IncompleteScanReason,
)
from leader.model.schedule import EVERY_MINUTE, TimeZone

MAX_CPU_S, MAX_UNPRIVILEGED_CPU_S = 15.0, 1.0
EXTRA_CPU_LIMITS_S = (3.0, 3.0)
"""After a file has used up the CPU time, the remaining files get the next of these limits."""
MAX_UNPRIVILEGED_BYTES, MAX_UNPRIVILEGED_LINES = 65_536, 200
SPOOL_MODE = 0o600
USER_REFUSED = "crontab-user-refused"
"""The only finding that is published for the crontab of a user who may not claim jobs."""


class _ScanCpuLimitError(Exception):
    """The crontab scan exceeded its CPU time limit."""


@dataclass
class CrontabScanner:
    """A scanner that finds the leader-only jobs in the crontabs below `root`.

    It lists only jobs that use the agent at `host.socket`, and it must run on the main thread.
    """

    root: Path
    host: CronHostEnvironment
    elections: Collection[str]
    zone: TimeZone
    critical_problems: Callable[[ParsedCrontab, bytes], Iterable[tuple[int, str]]]
    """Returns the line number and code of the doctor's critical findings."""
    errors: list[CrontabIssue] = field(default_factory=list)
    changed_ms: int = 0
    """The latest change of a file with guarded lines."""
    _lines: list[GuardedCrontabLine] = field(default_factory=list)
    _refused_lines: list[GuardedCrontabLine] = field(default_factory=list)
    _findings: list[CrontabIssue] = field(default_factory=list)
    _launcher_users: set[str] = field(default_factory=set)

    def scan(self) -> CrontabInventory:
        """Read all crontabs and return the leader-only jobs and the problems found in them."""
        names = list(self._crontab_names())
        privileged = [name for name in names if self._is_privileged(name)]
        self._scan_files(privileged, (MAX_CPU_S, *EXTRA_CPU_LIMITS_S))
        self._drop_excess_lines()
        max_lines = min(MAX_LINES, len(self._lines) + MAX_UNPRIVILEGED_LINES)
        self._scan_files([name for name in names if not self._is_privileged(name)], [MAX_UNPRIVILEGED_CPU_S])
        lines = self._lines[:max_lines]
        # Both kinds of lines share the lists of schedules and files, whose length readers limit.
        max_refused = min(MAX_ISSUES, MAX_LINES - len(lines))
        return CrontabInventory(
            tuple(map(self._with_launcher, lines)),
            self.zone,
            tuple(self.errors[:MAX_ISSUES]),
            tuple(self._findings[:MAX_ISSUES]),
            skips_running_lines=self.host.cron.wraps_ranges,
            refused_lines=tuple(self._refused_lines[:max_refused]),
        )

    def _with_launcher(self, line: GuardedCrontabLine) -> GuardedCrontabLine:
        has_launcher = line.catch_up_ms and not self._launcher_users.isdisjoint(("root", line.user))
        return replace(line, has_launcher=True) if has_launcher else line

    def _crontab_names(self) -> Iterator[str]:
        yield SYSTEM_CRONTAB
        yield from self._list(CRON_D)
        spools = spool_directories(self.host.cron)
        for spool in {os.path.realpath(self._path(spool)): spool for spool in spools}.values():
            yield from (name for name in self._list(spool) if self.host.is_user(crontab_user(name)))

    def _list(self, directory: str) -> list[str]:
        try:
            return sorted(f"{directory}/{file.name}" for file in self._path(directory).iterdir())
        except (FileNotFoundError, NotADirectoryError):
            return []
        except OSError:
            self.errors.append(CrontabIssue(IncompleteScanReason.UNREADABLE, directory))
            return []

    def _scan_files(self, names: Iterable[str], cpu_limits_s: Sequence[float]) -> None:
        name, remaining = "", iter(names)
        for limit_s in cpu_limits_s:
            try:
                with _cpu_limit(limit_s):
                    for name in remaining:
                        self._try_file(name)
            except _ScanCpuLimitError:
                self._add_error(IncompleteScanReason.TOO_LARGE, name)

    def _drop_excess_lines(self) -> None:
        """Keep `MAX_LINES` lines. The longest files are cut, so that they cannot displace the others."""
        counts, positions = Counter[str](), []
        for line in self._lines:
            counts[line.file] += 1
            positions.append(counts[line.file])
        excess = set(sorted(range(len(positions)), key=positions.__getitem__)[MAX_LINES:])
        if excess:
            first = self._lines[min(excess)]
            self._add_error(IncompleteScanReason.TOO_LARGE, first.file, first.number)
            self._lines = [line for index, line in enumerate(self._lines) if index not in excess]

    def _try_file(self, name: str) -> None:
        try:
            self._scan_file(name)
        except (FileNotFoundError, NotADirectoryError):
            return
        except OSError:
            self._add_error(IncompleteScanReason.UNREADABLE, name)
        except (ValueError, RecursionError, MemoryError):
            self._add_error(IncompleteScanReason.MALFORMED, name)

    def _scan_file(self, name: str) -> None:
        status = self._path(name).stat()
        if not stat.S_ISREG(status.st_mode):
            return  # cron ignores it, and opening a device can have effects
        max_bytes = MAX_CRONTAB_BYTES if self._is_privileged(name) else MAX_UNPRIVILEGED_BYTES
        with os.fdopen(os.open(self._path(name), os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
            content = file.read(max_bytes + 1) or b""
        is_too_large = len(content) > max_bytes
        content = strip_spool_header(name, content, self.host.cron)
        if is_too_large:
            self._add_error(IncompleteScanReason.TOO_LARGE, name, content.count(b"\n") + 1)
        elif "leader" in (text := decode_crontab(content)):
            crontab = load_crontab(name, text, self.host, self.elections, status)
            if crontab.uses_leader:
                self._add_crontab(crontab, content, status)
            cron = self.host.cron
            if has_valid_name(name, cron) and has_valid_permissions(name, status, cron, self.root):
                self._launcher_users.update(launcher_users(crontab, content))

    def _add_crontab(self, crontab: ParsedCrontab, content: bytes, status: os.stat_result) -> None:
        lines, unresolved, of_other_agents = self._resolve(crontab)
        if of_other_agents and not (lines or unresolved):
            return
        cron = self.host.cron
        if has_valid_name(crontab.name, cron) and has_valid_permissions(
            crontab.name, status, cron, self.root
        ):
            malformed = sorted(set(malformed_lines(crontab, content)))
            for code, numbers in (
                (IncompleteScanReason.MALFORMED, malformed),
                (IncompleteScanReason.UNRESOLVED, unresolved),
            ):
                for number in numbers[:1]:
                    self._add_error(code, crontab.name, number)
            self._lines += without_malformed(lines, malformed, crontab)
            if self._is_privileged(crontab.name):
                for line in crontab.guarded:
                    self._refused_lines += refused_lines(crontab, line, self.zone)
                changed_ns = max(status.st_ctime_ns, self._path(crontab.name).lstat().st_ctime_ns)
                self.changed_ms = max(self.changed_ms, changed_ns // MILLISECOND_NS)
        self._findings += [
            CrontabIssue(code, crontab.name, number)
            for number, code in self.critical_problems(crontab, content)
            if number not in of_other_agents and (self._is_privileged(crontab.name) or code == USER_REFUSED)
        ]

    def _resolve(self, crontab: ParsedCrontab) -> tuple[list[GuardedCrontabLine], list[int], set[int]]:
        """Group a crontab's leader-only lines by the agent that they connect to.

        Return the lines that use this agent, the line numbers that could not be analyzed, and the line
        numbers that use another agent on this machine.
        """
        lines, unresolved, of_other_agents = [], [], set()
        own_socket = os.path.realpath(self.host.socket)
        for line in crontab.guarded:
            try:
                for socket, guarded in inventory_lines(crontab, line, self.zone):
                    if socket == self.host.socket or os.path.realpath(socket) == own_socket:
                        lines.append(guarded)
                    elif os.path.lexists(socket):
                        of_other_agents.add(guarded.number)
            except (UnresolvableCronLineError, ValueError):
                if self.host.may_claim(line.entry.user or crontab.owner):
                    unresolved.append(line.entry.number)
        return [line for line in lines if line.election in self.elections], unresolved, of_other_agents

    def _add_error(self, code: IncompleteScanReason, name: str, number: int = 0) -> None:
        if self._is_privileged(name) and has_valid_name(name, self.host.cron):
            self.errors.append(CrontabIssue(code, name, number))

    def _is_privileged(self, name: str) -> bool:
        return not crontab_user(name) or self.host.may_claim(crontab_user(name))

    def _path(self, name: str) -> Path:
        return self.root / name.lstrip("/")


def spool_directories(cron: CronDialect) -> Sequence[str]:
    """Return the directories in which this cron may look for users' crontabs."""
    return CRON_SPOOLS[:1] if cron.name == DEBIAN.name else CRON_SPOOLS


def has_valid_name(name: str, cron: CronDialect) -> bool:
    """Return whether cron accepts the file's name."""
    return bool(crontab_user(name) or cron.files.fullmatch(PurePath(name).name))


def has_valid_permissions(name: str, status: os.stat_result, cron: CronDialect, root: Path) -> bool:
    """Return whether cron accepts the owner, mode and links of a file below `root`."""
    if link_problem(name, status, cron, root):
        return False
    owners = system_uids(root)
    if user := crontab_user(name):
        if cron.name == DEBIAN.name and stat.S_IMODE(status.st_mode) != SPOOL_MODE:
            return False
        if not cron.wraps_ranges:  # BusyBox accepts only root's files
            with contextlib.suppress(KeyError):
                owners.add(pwd.getpwnam(user).pw_uid)
    return status.st_uid in owners and not status.st_mode & cron.forbidden_mode


def launcher_users(crontab: ParsedCrontab, content: bytes) -> Iterator[str]:
    """Yield the users for whom a crontab that cron loads runs `leader job catch-up` every minute."""
    cron = crontab.host.cron
    if "catch-up" not in crontab.text:
        return
    if cron.ignored_on_error == DEBIAN.ignored_on_error and any(malformed_lines(crontab, content)):
        return
    for line in crontab.lines:
        if (
            line.is_launcher
            and replace(to_schedule(line.entry, cron), text=EVERY_MINUTE.text) == EVERY_MINUTE
        ):
            yield line.entry.user or crontab.owner


def malformed_lines(crontab: ParsedCrontab, content: bytes) -> Iterator[int]:
    """Yield the numbers of the lines that cron rejects or misreads."""
    cron, texts = crontab.host.cron, crontab.text.split("\n")
    saved = content.decode(errors="surrogateescape").split("\n")
    for number, (text, raw) in enumerate(zip(texts, saved, strict=False), 1):
        if (text != raw or "\0" in raw) and not raw.startswith("#"):
            yield number
    yield from (line.number for line in crontab.crontab.invalid)
    if cron.needs_final_newline and texts[-1].strip(" \t")[:1] not in ("", "#"):
        yield len(texts)
    if 0 < cron.max_lines < len(texts) - 1:
        yield cron.max_lines + 1
    for entry in crontab.crontab.entries:
        is_too_long = 0 < cron.max_command_bytes < len(os.fsencode(entry.line[entry.start :]))
        if is_too_long or (crontab.has_users and not crontab.host.is_user(entry.user)):
            yield entry.number


def without_malformed(
    lines: Iterable[GuardedCrontabLine], malformed: Collection[int], crontab: ParsedCrontab
) -> Iterator[GuardedCrontabLine]:
    """Yield the well-formed lines. Those below a malformed variable setting are marked as unpredictable."""
    if not malformed:
        yield from lines
        return
    if crontab.host.cron.ignored_on_error == DEBIAN.ignored_on_error:
        return  # this cron ignores the whole file
    texts, entries = crontab.text.split("\n"), {entry.number for entry in crontab.crontab.entries}
    settings = (number for number in malformed if number not in entries and "=" in texts[number - 1])
    first_setting = min(settings, default=len(texts))
    for line in lines:
        if line.number not in malformed:
            # Cron may read another time zone, shell or election from the setting than the scanner does.
            yield (
                replace(line, is_predictable=False, can_start_late=False)
                if line.number > first_setting
                else line
            )


@contextlib.contextmanager
def _cpu_limit(seconds: float) -> Iterator[None]:
    """Raise `_ScanCpuLimitError` in the `with` block once it has used `seconds` of CPU time.

    Unlike a limit on elapsed time, this limit does not depend on how busy the machine is.
    """

    def interrupt(*_: object) -> None:
        raise _ScanCpuLimitError

    signal.signal(signal.SIGPROF, interrupt)
    signal.setitimer(signal.ITIMER_PROF, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
