"""The rules of each cron implementation, and the parsing of schedules by those rules.

Sources: the code of Debian's cron 3.0pl1-162, cronie 1.7 and 1.8, and BusyBox 1.35.
"""

import math
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import pairwise, repeat
from pathlib import Path

from leader.base.durations import MINUTE_MS
from leader.base.files import read_limited
from leader.base.immutable import immutable
from leader.jobs.crontab.ownership import CRON_SPOOLS

ANY_NAME, NO_NAME = re.compile(r".+", re.DOTALL), re.compile(r"(?!)")
QUOTED_PRINTABLE = "quoted-printable"
MAX_OPTIONS_BYTES = 100_000
"""The size limit for cron's options file."""
LSB_OPTION = re.compile(rb"""^[ \t]*EXTRA_OPTS=(?:.*[ \t"'])?-[a-z]*l""", re.MULTILINE)


@immutable
class CronDialect:
    """The parsing rules and limits of one cron implementation; `name` is used in messages."""

    name: str
    ignored_on_error: str = "the line"
    """The part of a crontab that is ignored after an invalid line; empty if unknown."""
    files: re.Pattern[str] = ANY_NAME
    """The file names that are read in /etc/cron.d."""
    max_command_bytes: int = 131_071
    """By default, the longest argument that Linux passes to the shell. Source: execve(2)."""
    max_lines: int = 0
    """In lines; 0 if there is no practical limit."""
    forbidden_mode: int = 0
    """Permission bits that a file in /etc/cron.d must not have."""
    path: str = "/usr/bin:/bin"
    """The default PATH."""
    needs_final_newline: bool = True
    percent_ends_command: bool = True
    """Whether a bare % ends the command."""
    escaped_characters: str = "%"
    """The characters before which cron removes a backslash."""
    supports_variables: bool = True
    """Whether variables other than SHELL and MAILTO are supported."""
    allows_empty_values: bool = True
    allows_empty_commands: bool = False
    supports_time_zone: bool = True
    """Whether `CRON_TZ=` moves the schedules below it."""
    schedules_ignore_tz: bool = False
    """Whether `TZ=` is known to move no schedule. Debian 13's systemd-cron treats it like `CRON_TZ=`."""
    supports_random: bool = False
    """Whether `0~59` means a random minute, chosen at startup."""
    ignores_field_suffix: bool = False
    """Whether text after a number in a field is ignored, so that `5#3` means 5."""
    wraps_ranges: bool = False
    """Whether ranges such as `fri-mon` wrap around, and a single number may have a step."""
    has_strict_fields: bool = False
    """Whether fields follow the grammar of cronie 1.6 and later.

    It rejects text after `*`. Before 1.8, it accepts a reversed range, which matches nothing.
    """
    may_run_ranges_to_sunday: bool = False
    """Whether only some builds run a range such as `sat-sun`, which is reversed because Sunday is day 0.

    cronie's releases from 1.6.0 to 1.7.2 read it as empty, but Fedora's 1.7.2 has a patch. Schedules omit
    those days, since a wrong due time would be reported as missed, and could start a job late. From 1.8 on,
    `rejects_reversed_ranges` leaves no range empty.
    """
    supports_shell: bool = True
    """Whether each line is started by the program that SHELL= names above it."""
    starts_overlapping_runs: bool = True
    """Whether a line is started while its previous run is still running."""
    catches_up_summer_time: bool = False
    """Whether fixed-time runs in the hour that summer time skips are all started after the change."""
    spools: tuple[str, ...] = CRON_SPOOLS
    """The names of the directory of users' crontabs; all usual ones if it is unknown."""
    has_spool_option: bool = False
    """Whether the daemon's option -c replaces that directory."""
    spool_mode: int = 0
    """The permissions that a user's crontab must have; 0 if they are not checked."""
    spool_header_lines: int = 0
    """The max number of comment lines that crontab(1) hides at the top of a user's crontab."""
    supports_mail_option: bool = False
    """Whether `-n` before the command means that output is mailed only after a failure."""
    mail_encoding: str = "8bit"
    """The transfer encoding that it applies to a job's output, unless the crontab declares one."""
    pam_services: tuple[str, ...] = ("cron", "crond")
    """The names that this cron's file in /etc/pam.d can have; none if it never uses PAM."""
    skips_pam_for_root: bool = False
    """Whether root's lines in system crontabs run without PAM, and so without /etc/environment."""
    inherited_variables: re.Pattern[str] = NO_NAME
    """The variables that jobs inherit from the daemon."""
    requires_home: bool = False
    """Whether a job is refused if its user cannot enter HOME."""
    checks_system_links: bool = False
    """Whether a system crontab must have one hard link, and a symbolic link to it must belong to root."""
    checks_spool_hard_links: bool = False
    """Whether a user's crontab must have one hard link."""
    follows_spool_symlinks: bool = True
    caches_unknown_users: bool = False
    """Whether a line that was rejected for its unknown user stays rejected until the file changes."""
    rejects_reversed_ranges: bool = False
    """Whether a range such as `22-2` is an error, despite `has_strict_fields`. `sat-sun` then means `6-7`."""
    guards_every_line: bool = False
    """Whether `leader-once` starts every line, so that `SHELL=` means `LEADER_SHELL=`."""
    adjusts_named_zones: bool = False
    """Whether fixed-time lines are adjusted for the summer time of their CRON_TZ. cronie's are not."""


DEBIAN = CronDialect(
    "Debian's cron",
    ignored_on_error="the whole file",
    files=re.compile(r"[A-Za-z0-9_-]+"),
    max_command_bytes=998,
    max_lines=10_003,  # three for a header that crontab(1) once wrote
    forbidden_mode=0o022,
    allows_empty_values=False,
    allows_empty_commands=True,
    supports_time_zone=False,
    schedules_ignore_tz=True,
    ignores_field_suffix=True,
    escaped_characters="%\\",
    catches_up_summer_time=True,
    spools=CRON_SPOOLS[:1],
    spool_mode=0o600,
    spool_header_lines=3,
    checks_system_links=True,
    checks_spool_hard_links=True,
    follows_spool_symlinks=False,
    caches_unknown_users=True,
)
LSB_DEBIAN = replace(
    DEBIAN,
    files=re.compile(r"(?!\.|.*dpkg-(?:old|dist)$)_?(?:[a-z0-9_.]+-)+[a-z0-9]+|[a-z0-9][a-z0-9-]*"),
)
"""Debian's cron with the option -l, which selects Linux Standard Base file names."""
CRONIE = CronDialect(
    "cronie",
    files=re.compile(r"(?![.#]).*(?<!~)(?<!\.rpmsave)(?<!\.rpmorig)(?<!\.rpmnew)"),
    forbidden_mode=0o7133,
    schedules_ignore_tz=True,
    supports_random=True,
    may_run_ranges_to_sunday=True,
    # New in 1.7, but distributions backport features. Without it, such a line fails and is rightly missed.
    supports_mail_option=True,
    pam_services=("crond", "cronie"),
    skips_pam_for_root=True,
    inherited_variables=re.compile(r"LANG|LANGUAGE|LC_[A-Z]+|MAILFROM"),
    requires_home=True,
    checks_spool_hard_links=True,
    catches_up_summer_time=True,
)
BUSYBOX = CronDialect(
    "BusyBox's crond",
    files=NO_NAME,
    path="/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    needs_final_newline=False,
    percent_ends_command=False,
    supports_variables=False,
    supports_time_zone=False,
    schedules_ignore_tz=True,
    wraps_ranges=True,
    starts_overlapping_runs=False,
    has_spool_option=True,
    pam_services=(),
    inherited_variables=ANY_NAME,
)
OLD_BUSYBOX = replace(BUSYBOX, name="BusyBox's crond before 1.23", supports_shell=False)
SYSTEMD = CronDialect("systemd-cron", ignored_on_error="", needs_final_newline=False, supports_shell=False)
ANACRON = CronDialect("anacron", ignored_on_error="", needs_final_newline=False, supports_shell=False)
"""Anacron reads /etc/anacrontab, which shares only its variable syntax with crontabs."""
LEADER_CRON = CronDialect(
    "leader cron",
    ignored_on_error="the whole file",
    needs_final_newline=False,
    spools=(),
    pam_services=(),
    schedules_ignore_tz=True,
    has_strict_fields=True,
    rejects_reversed_ranges=True,
    guards_every_line=True,
    adjusts_named_zones=True,
)

OTHER = CronDialect("this machine's cron", ignored_on_error="", needs_final_newline=False)


def uses_lsb_names(options: Path) -> bool:
    """Return whether Debian's cron is configured with -l, which changes the file names valid in cron.d."""
    try:
        return LSB_OPTION.search(read_limited(options, MAX_OPTIONS_BYTES)) is not None
    except OSError:
        return False


HOUR = 60
DAY = 24 * HOUR
WEEK_DAYS = 7
MONTH_DAYS = (28, 29, 30, 31)
MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")


@immutable
class CronScheduleField:
    """One of the five schedule fields: its name, range and symbolic values."""

    name: str
    low: int
    high: int
    names: tuple[str, ...] = ()


FIELDS = (
    CronScheduleField("minute", 0, 59),
    CronScheduleField("hour", 0, 23),
    CronScheduleField("day of the month", 1, 31),
    CronScheduleField("month", 1, 12, MONTHS),
    CronScheduleField("day of the week", 0, 7, DAYS),
)
BUSYBOX_FIELDS = (*FIELDS[:2], replace(FIELDS[2], low=0), FIELDS[3], replace(FIELDS[4], high=6))
"""BusyBox counts day steps from 0 and accepts only 0 for Sunday."""

NAMED = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
REBOOT = "@reboot"
PART = re.compile(
    r"(?:(?P<all>\*)|(?P<first>[0-9A-Za-z]+)(?:(?P<dash>-)(?P<last>[0-9A-Za-z]*))?)"
    r"(?:(?P<slash>/)(?P<step>[0-9A-Za-z]*))?"
)
RANDOM_PART = re.compile(r"([0-9A-Za-z]*)~([0-9A-Za-z]*)")
WHITESPACE = re.compile(r"[ \t]+")
MAX_DIGITS = 9
"""No schedule needs more digits, and long numbers are slow to convert."""


class CronSyntaxError(Exception):
    """Cron cannot parse a line; the message gives a short reason."""


@immutable
class CronSchedule:
    """A parsed schedule: the sorted minutes of the day and the days on which it fires."""

    minutes: tuple[int, ...]
    days_of_month: frozenset[int]
    months: frozenset[int]
    days_of_week: frozenset[int]
    matches_either_day: bool
    """Whether matching either day field is enough, which is so when neither begins with `*`."""
    is_random: bool = False
    """Whether each node picks its own random times."""

    @property
    def is_empty(self) -> bool:
        """Whether the schedule never fires."""
        day_fields = self.days_of_month, self.days_of_week
        has_days = any(day_fields) if self.matches_either_day else all(day_fields)
        return not (self.minutes and self.months and has_days)


@lru_cache(maxsize=4096)
def parse_schedule(text: str, cron: CronDialect) -> CronSchedule | None:
    """Parse five schedule fields or a name such as `@daily`; return None for `@reboot`.

    Raises:
        CronSyntaxError: this cron rejects the schedule.
    """
    if text == REBOOT:
        return None
    if text.startswith("@") and text not in NAMED:
        raise CronSyntaxError(f"there is no schedule {text!r}")
    words = WHITESPACE.split(NAMED.get(text, text))
    words += [""] * (len(FIELDS) - len(words))
    fields = BUSYBOX_FIELDS if cron.wraps_ranges else FIELDS
    minutes, hours, of_month, months, of_week = map(_values, words, fields, repeat(cron))
    return CronSchedule(
        tuple(sorted(hour * HOUR + minute for hour in hours for minute in minutes)),
        of_month - {0},
        months,
        frozenset(day % WEEK_DAYS for day in of_week),
        matches_either_day=not (words[2].startswith("*") or words[4].startswith("*")),
        is_random=cron.supports_random and "~" in text,
    )


def empty_ranges(words: Iterable[str], cron: CronDialect) -> Iterator[tuple[str, str]]:
    """Yield each range in a schedule's fields that this cron accepts, although it matches nothing.

    Each comes with its working form if it ends on Sunday, such as `6-7` for `sat-sun`, and else with "".
    """
    for word, field in zip(words, FIELDS, strict=False):
        for part in filter(None, map(PART.match, word.split(","))):
            values = _part(part, field, cron)
            if values is not None and not values:
                ends_on_sunday = field.names == DAYS and _number(part["last"], field) == 0
                step = f"/{part['step']}" if part["slash"] else ""
                yield part[0], f"{_number(part['first'], field)}-{WEEK_DAYS}{step}" if ends_on_sunday else ""


def shortest_period_ms(schedule: CronSchedule | None) -> int | None:
    """Return a lower bound on the time between two runs of a cron schedule.

    Return None if the schedule is `@reboot` (None), uses random times or never fires.
    """
    if schedule is None or schedule.is_empty or schedule.is_random:
        return None
    times = schedule.minutes
    within = [later - earlier for earlier, later in pairwise(times)]
    overnight = _days_between(schedule) * DAY + times[0] - times[-1]
    return min([*within, overnight]) * MINUTE_MS


def schedules_overlap(schedule: CronSchedule | None, other: CronSchedule | None, gap_ms: int) -> bool:
    """Return whether two cron schedules can fire less than `gap_ms` apart on the same day."""
    return fires_within(schedule, other, 1 - gap_ms, gap_ms - 1)


def fires_within(schedule: CronSchedule | None, other: CronSchedule | None, min_ms: int, max_ms: int) -> bool:
    """Return whether `other` can fire from `min_ms` to `max_ms` after `schedule`, on the same day.

    Both limits are inclusive. A negative one is a time before `schedule`.
    """
    if schedule is None or other is None or schedule.is_random or other.is_random:
        return False
    is_any_day = schedule.matches_either_day or other.matches_either_day
    if not is_any_day and not (
        schedule.days_of_month & other.days_of_month and schedule.days_of_week & other.days_of_week
    ):
        return False
    mask, window = _minute_mask(schedule), 0
    for minutes in range(max(math.ceil(min_ms / MINUTE_MS), -DAY), min(max_ms // MINUTE_MS, DAY) + 1):
        window |= mask << minutes if minutes >= 0 else mask >> -minutes
    return bool(schedule.months & other.months and window & _minute_mask(other))


@lru_cache(maxsize=4096)
def _minute_mask(schedule: CronSchedule) -> int:
    """Return a bit mask of the minutes of the day at which the schedule fires."""
    return sum(1 << minute for minute in schedule.minutes)


def _days_between(schedule: CronSchedule) -> int:
    """Return a lower bound on the interval between the schedule's run dates, such as 7 days if weekly."""
    if schedule.matches_either_day:
        return 1
    of_week, of_month = sorted(schedule.days_of_week), sorted(schedule.days_of_month)
    in_week = [later - earlier for earlier, later in pairwise([*of_week, of_week[0] + WEEK_DAYS])]
    in_month = [later - earlier for earlier, later in pairwise(of_month)]
    for length in MONTH_DAYS:
        last = max((day for day in of_month if day <= length), default=0)
        in_month.append(of_month[0] + length - last)
    return max(min(in_week), min(in_month))


def _values(word: str, field: CronScheduleField, cron: CronDialect) -> frozenset[int]:
    """Expand a schedule field to its values.

    Raises:
        CronSyntaxError: this cron does not support the field's syntax.
    """
    if cron.supports_random and "~" in word:
        if cron.has_strict_fields and not all(
            _is_random_range(part, field) for part in word.split(",") if "~" in part
        ):
            raise CronSyntaxError(f"{word!r} is not a valid {field.name}")
        return frozenset(range(field.low, field.high + 1))
    selected: set[int] = set()
    offset = 0
    while part := PART.match(word, offset):
        values = _part(part, field, cron)
        if values is None:
            break
        selected.update(values)
        offset = part.end() + 1
        if word[offset - 1 : offset] != ",":
            after_star = part["all"] and not part["slash"] and not cron.has_strict_fields
            if offset > len(word) or cron.ignores_field_suffix or (after_star and not cron.wraps_ranges):
                return frozenset(selected)
            break
    raise CronSyntaxError(f"{word!r} is not a valid {field.name}" if word else f"the {field.name} is missing")


def _is_random_range(text: str, field: CronScheduleField) -> bool:
    """Return whether the text is a range such as `0~30` or `~`, from which every choice is valid."""
    match = RANDOM_PART.fullmatch(text)
    if match is None:
        return False
    first = _number(match[1], field) if match[1] else field.low
    last = _number(match[2], field) if match[2] else field.high
    return first is not None and last is not None and field.low <= first <= last <= field.high


def _part(part: re.Match[str], field: CronScheduleField, cron: CronDialect) -> Sequence[int] | None:
    """Expand `*`, a number or a range, with an optional step; return None if it is invalid."""
    first = field.low if part["all"] else _number(part["first"], field)
    last = field.high if part["all"] else _number(part["last"], field) if part["dash"] else first
    step = _number(part["step"] or "0") if part["slash"] else 1
    is_single = not part["all"] and not part["dash"]
    has_invalid_step = is_single and part["slash"] and not cron.wraps_ranges
    if first is None or last is None or step is None or has_invalid_step:
        return None
    if not (field.low <= first <= field.high and field.low <= last <= field.high):
        return None
    if cron.wraps_ranges:
        return _wrapped_range(first, last, step, field)
    if cron.rejects_reversed_ranges and first > last:
        ends_on_sunday = field.names == DAYS and last == 0 and not part["slash"]
        return range(first, WEEK_DAYS + 1) if ends_on_sunday else None
    allows_reversed = cron.ignores_field_suffix or cron.has_strict_fields
    return None if step == 0 or (first > last and not allows_reversed) else range(first, last + 1, step)


def _wrapped_range(first: int, last: int, step: int, field: CronScheduleField) -> Sequence[int]:
    """Expand a range in a cron schedule field by the rules of BusyBox's cron.

    Ranges wrap around: the hours `22-1` are 22, 23, 0 and 1. A step of 0 gives only the first value.
    """
    size = field.high - field.low + 1
    count = (last - first) % size + 1
    return [(first - field.low + distance) % size + field.low for distance in range(0, count, step or count)]


def _number(text: str, field: CronScheduleField | None = None) -> int | None:
    if field and text.lower() in field.names:
        return field.names.index(text.lower()) + field.low
    return int(text) if text.isdecimal() and len(text) <= MAX_DIGITS else None
