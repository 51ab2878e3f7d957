"""Split a crontab into entries, settings and invalid lines, as cron does.

Sources: load_env and load_entry of Debian's cron and cronie, load_crontab and config_read of BusyBox.
"""

import re
from collections.abc import Iterator, Mapping

from leader.base.immutable import immutable
from leader.jobs.crontab.dialects import FIELDS, CronDialect, CronSchedule, CronSyntaxError, parse_schedule

ONCE_SHELL = "leader-once"
"""The program that, as SHELL, guards all lines below it."""

SPACE = r"[ \t\r\f\v]"
SETTING = re.compile(
    rf"""
    (?: "(?P<name1>[^"=]*)" | '(?P<name2>[^'=]*)' | (?P<name3>(?!["'])[^\s=]*) )
    {SPACE}*+ = {SPACE}*+
    (?: "(?P<value1>[^"]*)" | '(?P<value2>[^']*)' | (?P<value3>(?!["']).*) )
    {SPACE}*
    """,
    re.VERBOSE | re.ASCII,
)
PLAIN_SETTING = re.compile(r"(?P<name3>[^ \t=#]+)=(?P<value3>[^ \t#]*).*")
"""BusyBox's syntax, which allows neither spaces before the = nor quotes."""
WORD = re.compile(r"[^ \t]+[ \t]*")
MAIL_OPTION = re.compile(r"-n[ \t]+")
"""cronie's only command option."""


class _BadOptionError(CronSyntaxError):
    """A line has an option that cronie rejects."""


@immutable
class CrontabVariable:
    """A crontab line that sets a variable for the entries below it."""

    number: int
    line: str
    name: str
    value: str


@immutable
class CronEntry:
    """A crontab line that schedules a command.

    The command is `line[start:end]`. The user name, if any, starts at index `user_at`.
    `schedule` is None for `@reboot`.
    """

    number: int
    line: str
    schedule: CronSchedule | None
    user: str
    user_at: int
    start: int
    end: int
    settings: Mapping[str, str]
    mails_only_failures: bool = False
    """Whether cronie's `-n` precedes the command."""

    def variables(self, cron: CronDialect) -> Mapping[str, str]:
        """Return the settings that cron passes to the command."""
        return self.settings if cron.supports_variables else {}

    def zone_name(self, cron: CronDialect) -> str:
        """Return the entry's CRON_TZ, or "" if cron uses the machine's time zone for it."""
        return self.settings.get("CRON_TZ", "") if cron.supports_time_zone else ""


@immutable
class InvalidCrontabLine:
    """A line that cron cannot read."""

    number: int
    line: str
    reason: str
    is_schedule: bool
    """Whether the line looks like an entry with an invalid schedule."""
    has_bad_option: bool = False


@immutable
class CrontabContents:
    """The entries, variables and invalid lines of one crontab."""

    entries: tuple[CronEntry, ...]
    settings: tuple[CrontabVariable, ...]
    invalid: tuple[InvalidCrontabLine, ...]


def encode(text: str) -> bytes:
    """Encode crontab text back to its original bytes, regardless of the current locale."""
    return text.encode(errors="surrogateescape")


def parse_crontab(
    text: str, cron: CronDialect, *, has_users: bool, inherited: Mapping[str, str] = frozendict()
) -> CrontabContents:
    """Classify the lines of a crontab, skipping blank lines and comments.

    The variables in `inherited` apply before the first line.
    """
    lines = list(_lines(text, cron, inherited, has_users=has_users))
    return CrontabContents(
        tuple(line for line in lines if isinstance(line, CronEntry)),
        tuple(line for line in lines if isinstance(line, CrontabVariable)),
        tuple(line for line in lines if isinstance(line, InvalidCrontabLine)),
    )


def _lines(
    text: str, cron: CronDialect, variables: Mapping[str, str], *, has_users: bool
) -> Iterator[CronEntry | CrontabVariable | InvalidCrontabLine]:
    for number, line in _numbered(text, cron):
        indent = len(line) - len(line.lstrip(" \t"))
        if indent == len(line) or line[indent] == "#":
            continue
        if setting := _setting(number, line, indent, cron):
            if cron.guards_every_line and setting.name == "SHELL":
                if setting.value.rpartition("/")[2] == ONCE_SHELL:
                    continue  # a machine's crontab may name a path that this image lacks
                setting = CrontabVariable(number, line, "LEADER_SHELL", setting.value)
            variables = {**variables, setting.name: setting.value}
            yield setting
            continue
        try:
            yield _entry(number, line, indent, variables, cron, has_user=has_users)
        except CronSyntaxError as error:
            is_schedule = line[indent] in "@*0123456789"
            yield InvalidCrontabLine(
                number, line, str(error), is_schedule, isinstance(error, _BadOptionError)
            )


def _numbered(text: str, cron: CronDialect) -> Iterator[tuple[int, str]]:
    """Yield numbered lines; for BusyBox, join lines that end with a backslash to the next."""
    continued, first = "", 0
    for number, line in enumerate(text.split("\n"), 1):
        if cron.wraps_ranges and line.endswith("\\"):
            continued, first = continued + line[:-1], first or number
            continue
        yield first or number, continued + line
        continued, first = "", 0


def _setting(number: int, line: str, indent: int, cron: CronDialect) -> CrontabVariable | None:
    """Parse a variable assignment; return None if the line is not one."""
    pattern = SETTING if cron.supports_variables else PLAIN_SETTING
    match = pattern.fullmatch(line, indent)
    if match is None:
        return None
    groups = match.groupdict()
    name = groups.get("name1") or groups.get("name2") or groups["name3"] or ""
    value = groups.get("value1") or groups.get("value2") or (groups["value3"] or "").rstrip(" \t\r\f\v")
    is_quoted = groups["value3"] is None
    return (
        CrontabVariable(number, line, name, value) if value or is_quoted or cron.allows_empty_values else None
    )


def _entry(
    number: int, line: str, indent: int, settings: Mapping[str, str], cron: CronDialect, *, has_user: bool
) -> CronEntry:
    """Parse a line as a schedule, an optional user and a command.

    Raises:
        CronSyntaxError: the line is not a valid entry.
    """
    is_unlogged = cron.supports_random and line[indent] == "-"  # cronie's mark
    schedule_start = indent + is_unlogged
    words = 1 if line.startswith("@", schedule_start) else len(FIELDS)
    start = schedule_start
    for _ in range(words):
        start = match.end() if (match := WORD.match(line, start)) else start
    schedule = parse_schedule(line[schedule_start:start].rstrip(" \t"), cron)
    user_at = start
    user = WORD.match(line, start) if has_user else None
    start = user.end() if user else start
    mail_option = MAIL_OPTION.match(line, start) if cron.supports_mail_option else None
    start = mail_option.end() if mail_option else start
    if cron.supports_mail_option and line.startswith("-", start):
        raise _BadOptionError("an unknown or repeated option precedes the command")
    end = len(line) if cron.percent_ends_command or "#" not in line[start:] else line.index("#", start)
    allows_empty = cron.allows_empty_commands and (line[-1] in " \t" if user else not has_user)
    if start >= end and not allows_empty:
        raise CronSyntaxError("the command is missing")
    if line[user_at : user_at + 1] == "*":
        raise CronSyntaxError("a sixth * follows the schedule")
    user_name = user[0].rstrip(" \t") if user else ""
    return CronEntry(
        number, line, schedule, user_name, user_at, start, end, settings, mail_option is not None
    )
