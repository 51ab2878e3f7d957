"""Rules for crontab content that cron ignores or misreads."""

import codecs
import re
import shlex
import stat
from collections.abc import Iterator
from pathlib import PurePath

from leader.base.sanitize import NAME_CHARACTERS
from leader.base.shell_parser import TextEdit
from leader.doctor.cron.finding import CRITICAL, WARNING, CrontabFinding, missing_program_severity
from leader.doctor.cron.shell_rules import BASH_BUILTINS
from leader.doctor.schedule_spelling import spelling_hint
from leader.guards.start import BUILT_IN
from leader.jobs.crontab.acceptance import has_valid_name, has_valid_owner_and_mode, link_problem
from leader.jobs.crontab.crontab_file import UTF16_MARKS, has_cr_line_endings
from leader.jobs.crontab.dialects import (
    ANACRON,
    FIELDS,
    SYSTEMD,
    WHITESPACE,
    CronDialect,
    empty_ranges,
    parse_schedule,
)
from leader.jobs.crontab.guard_coverage import HARMLESS
from leader.jobs.crontab.guarded_lines import WRAPPERS
from leader.jobs.crontab.inventory_lines import schedule_text
from leader.jobs.crontab.ownership import SYSTEM, crontab_owner, crontab_user
from leader.jobs.crontab.parser import (
    ARGUMENT_START,
    PASTED_CHARACTER,
    PASTED_CHARACTERS,
    USER,
    CrontabLine,
    ParsedCrontab,
)
from leader.jobs.crontab.syntax import BAD_OPTION, CronEntry, InvalidCrontabLine

COMMAND_OPTION = re.compile(r"(-\S*)[ \t]+")
PORTABLE_FIELD = re.compile(r"[\w*,/-]*")
"""The schedule field syntax that every cron supports."""
KNOWN_COMMANDS = {
    *BUILT_IN,
    *BASH_BUILTINS,
    *HARMLESS,
    *WRAPPERS,
    "hash",
    "kill",
    "leader",
    "read",
    "type",
    "wait",
}
"""First words that are no user names, even if no program has that name."""
ENCODING_REMEDY = "save it as UTF-8 without a byte-order mark, with LF at line ends"


def check_encoding(content: bytes, cron: CronDialect, name: str) -> Iterator[CrontabFinding]:
    """Report encodings and line endings that cron misreads."""
    if content.startswith(UTF16_MARKS):
        yield _encoding_finding(0, "it is saved as UTF-16", f"{cron.name} cannot read that")
        return
    if content.startswith(codecs.BOM_UTF8):
        yield _encoding_finding(
            1, "it starts with a byte-order mark", f"{cron.name} treats it as part of the line"
        )
    if has_cr_line_endings(content):
        remedy = rf"{ENCODING_REMEDY}: sed -i 's/\r/\n/g' {shlex.quote(name)}"
        yield _encoding_finding(0, "its lines end with CR", "cron reads the whole file as one line", remedy)
    elif b"\r\n" in content:
        number = content[: content.index(b"\r\n")].count(b"\n") + 1
        impact = "cron keeps the CR in each command and blank line"
        remedy = rf"{ENCODING_REMEDY}: sed -i 's/\r$//' {shlex.quote(name)}"
        yield _encoding_finding(number, "its lines end with CR LF", impact, remedy)


def _encoding_finding(
    number: int, summary: str, impact: str, remedy: str = ENCODING_REMEDY
) -> CrontabFinding:
    return CrontabFinding(CRITICAL, "crontab-encoding", number, summary, impact, remedy)


def check_daemon(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report that the cron daemon is not running although the crontab has leader-only jobs."""
    if crontab.host.is_cron_stopped and crontab.guarded and crontab.host.cron not in (ANACRON, SYSTEMD):
        summary, impact = "no cron daemon is running", "its jobs run nowhere while this node leads"
        remedy = "install and start cron: systemctl enable --now cron (or crond, or cronie)"
        yield CrontabFinding(CRITICAL, "crontab-no-cron", 0, summary, impact, remedy)


def check_file_name(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report a crontab that cron ignores because of its name, or because it is in another cron's spool."""
    path, cron = PurePath(crontab.name), crontab.host.cron
    impact = "so no job in it ever starts"
    if crontab_user(crontab.name) and not has_valid_name(crontab.name, crontab.host):
        summary = f"{cron.name} does not read {path.parent}"
        remedy = f"install it with crontab(1): {shlex.join(['crontab', '-u', path.name, crontab.name])}"
        yield CrontabFinding(CRITICAL, "crontab-ignored-name", 0, summary, impact, remedy)
    elif path.parent.name == "cron.d" and not cron.files.fullmatch(path.name):
        valid_name = "".join(
            character if character in NAME_CHARACTERS - {"."} else "-" for character in path.name
        )
        can_rename = cron.files.fullmatch(valid_name)
        remedy = f"rename it: {path.with_name(valid_name)}" if can_rename else "use the crontab of a user"
        summary = f"{cron.name} reads no file of this name in cron.d"
        yield CrontabFinding(CRITICAL, "crontab-ignored-name", 0, summary, impact, remedy)


def check_permissions(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report a system crontab that is not owned by root or is writable by others."""
    path, cron = PurePath(crontab.name), crontab.host.cron
    is_installed = crontab_owner(crontab.name) is SYSTEM
    if crontab.file is None or not (is_installed or path.parent.name == "cron.d") or not cron.forbidden_mode:
        return
    mode = stat.S_IMODE(crontab.file.st_mode)
    impact = f"{cron.name} ignores such a system crontab"
    if mode & cron.forbidden_mode:
        severity, remedy = CRITICAL if is_installed else WARNING, f"chmod 644 {shlex.quote(crontab.name)}"
        yield CrontabFinding(severity, "crontab-permissions", 0, f"its mode is {mode:o}", impact, remedy)
    elif crontab.file.st_uid != 0 and is_installed:
        remedy = f"chown root {shlex.quote(crontab.name)}"
        yield CrontabFinding(CRITICAL, "crontab-permissions", 0, "root does not own it", impact, remedy)


def check_spool_permissions(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report a user's crontab that was copied into the spool directory with the wrong mode or owner."""
    cron = crontab.host.cron
    if crontab.file is None or not crontab_user(crontab.name):
        return
    mode = stat.S_IMODE(crontab.file.st_mode)
    command = shlex.join(["crontab", "-u", PurePath(crontab.name).name, crontab.name])
    remedy = f"install it with crontab(1): {command}"
    if cron.spool_mode and mode != cron.spool_mode:
        impact = f"{cron.name} ignores a user's crontab unless its mode is {cron.spool_mode:o}"
        yield CrontabFinding(CRITICAL, "crontab-permissions", 0, f"its mode is {mode:o}", impact, remedy)
    elif not has_valid_owner_and_mode(crontab.name, crontab.file, cron, crontab.host.root):
        summary = f"it belongs to uid {crontab.file.st_uid}, and its mode is {mode:o}"
        impact = f"{cron.name} ignores such a crontab"
        yield CrontabFinding(CRITICAL, "crontab-permissions", 0, summary, impact, remedy)


def check_links(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report an installed crontab that cron ignores because of a symbolic or hard link."""
    cron = crontab.host.cron
    if crontab.file and (summary := link_problem(crontab.name, crontab.file, cron, crontab.host.root)):
        impact = f"{cron.name} ignores such a crontab"
        remedy = "replace it with a copy that has the same owner and mode"
        yield CrontabFinding(CRITICAL, "crontab-permissions", 0, summary, impact, remedy)


def check_final_newline(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report a missing newline at the end of the file."""
    last = crontab.text.rpartition("\n")[2].strip(" \t")
    if last and last[0] != "#" and crontab.host.cron.needs_final_newline:
        summary, remedy = "the last line has no newline at its end", "add a newline at the end of the file"
        yield CrontabFinding(
            CRITICAL,
            "crontab-no-newline",
            crontab.text.count("\n") + 1,
            summary,
            crontab.error_impact,
            remedy,
        )


def check_length(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report files and commands that exceed cron's length limits."""
    cron, count = crontab.host.cron, crontab.text.count("\n")
    if 0 < cron.max_lines < count:
        summary = f"the file has {count} lines, more than {cron.max_lines}"
        remedy = "spread them over several files"
        yield CrontabFinding(
            CRITICAL, "crontab-too-long", cron.max_lines + 1, summary, crontab.error_impact, remedy
        )
    for line in crontab.lines:
        if crontab.is_too_long(line.entry):
            summary = f"the command has more than {cron.max_command_bytes} bytes"
            remedy = "put the command into a script, and call that"
            yield CrontabFinding(
                CRITICAL, "crontab-too-long", line.entry.number, summary, crontab.error_impact, remedy
            )


def check_invalid_lines(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report lines that cron cannot parse."""
    for invalid in crontab.crontab.invalid if crontab.host.cron.ignored_on_error else ():
        pasted = tuple(
            TextEdit(match.start(), match.end(), PASTED_CHARACTERS[match.group()])
            for match in PASTED_CHARACTER.finditer(invalid.line)
        )
        code = (
            "crontab-character"
            if pasted
            else "crontab-schedule"
            if invalid.is_schedule
            else "crontab-unreadable"
        )
        summary = f"{crontab.host.cron.name} cannot read this line: {invalid.reason}"
        yield CrontabFinding(
            CRITICAL,
            code,
            invalid.number,
            summary,
            crontab.error_impact,
            "" if pasted else _syntax_hint(invalid, crontab),
            pasted,
        )


def _syntax_hint(invalid: InvalidCrontabLine, crontab: ParsedCrontab) -> str:
    text = invalid.line.strip()
    if invalid.reason == BAD_OPTION:
        return "write at most one -n before the command; a system crontab needs a user name before both"
    if re.match(r"export\s+\w+=", text):
        return "leave out the word export"
    if re.fullmatch(r"""["']?\w+["']?\s*=\s*""", text):
        return f'write the empty value in quotes: {text}""'
    if text.startswith("@"):
        last_names = "@monthly or @yearly" if crontab.host.scheduler else "@monthly, @yearly or @reboot"
        return f"use @hourly, @daily, @weekly, {last_names}, or the five fields"
    if re.match(r"[*?\d]", text):
        names = ", ".join(field.name for field in FIELDS)
        return spelling_hint(text) or f"write five fields, with no spaces in them: {names}"
    return "put a # in front of a comment, and join a continued command into one line"


def check_schedule(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report schedules that never fire, or that lose some times to a reversed range such as `sat-sun`."""
    cron = crontab.host.cron
    for entry in (line.entry for line in crontab.checked_lines):
        ranges = dict(empty_ranges(schedule_text(entry).split(), cron))
        cause = f"{cron.name} reads {' and '.join(ranges)} as empty"
        remedy = "; ".join(
            f"write {text} as {working}, since Sunday at the end of a range must be 7"
            if working
            else f"put the lower value of {text} first, or split it into two ranges"
            for text, working in ranges.items()
        )
        uncertain = [text for text, working in ranges.items() if working and cron.may_run_ranges_to_sunday]
        if uncertain and _matches_once_repaired(entry, ranges, cron):
            summary = f"some builds of {cron.name} read {' and '.join(uncertain)} as empty"
            impact = "the job may not start on those days, and leader does not report that as a missed run"
            yield CrontabFinding(WARNING, "crontab-schedule", entry.number, summary, impact, remedy)
        elif entry.schedule and entry.schedule.is_empty:
            summary = "its schedule never matches" + (f", because {cause}" if ranges else "")
            remedy = remedy or "name a day of the month from 1 to 31"  # BusyBox accepts day 0
            yield CrontabFinding(
                CRITICAL, "crontab-never", entry.number, summary, "so the job never starts", remedy
            )
        elif ranges:
            impact = "the job starts only at the schedule's other times"
            yield CrontabFinding(CRITICAL, "crontab-schedule", entry.number, cause, impact, remedy)


def _matches_once_repaired(entry: CronEntry, ranges: dict[str, str], cron: CronDialect) -> bool:
    """Return whether a schedule ever fires if its weekday ranges are replaced by their working forms."""
    *others, weekdays = schedule_text(entry).split()
    repaired = ",".join(ranges.get(part) or part for part in weekdays.split(","))
    schedule = parse_schedule(" ".join([*others, repaired]), cron)
    return schedule is not None and not schedule.is_empty


def check_field_suffix(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report schedule fields with a suffix that cron ignores."""
    for line in crontab.checked_lines:
        words = WHITESPACE.split(line.entry.line[: line.entry.user_at].strip(" \t"))
        prefixes = [(word, PORTABLE_FIELD.match(word)) for word in words if not word.startswith("@")]
        truncated = next(
            ((word, prefix.group()) for word, prefix in prefixes if prefix and prefix.group() != word), None
        )
        if truncated and "~" not in truncated[0]:
            summary = f"{crontab.host.cron.name} reads {truncated[1]!r} of {truncated[0]!r}"
            impact = "it ignores the rest of the field"
            remedy = f"write {truncated[1]}, or use different syntax"
            yield CrontabFinding(WARNING, "crontab-schedule", line.entry.number, summary, impact, remedy)


def check_sixth_field(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report a sixth schedule field, which only other schedulers support."""
    for line in crontab.checked_lines:
        first = line.entry.line[line.entry.start :].partition(" ")[0]
        if re.fullmatch(r"\?|\d+(?:[,/-]\d+)*", first):
            summary = f"the command begins with {first!r}, as if a schedule had six fields"
            impact, remedy = "the shell looks for a program of that name", "leave out the seconds or the year"
            yield CrontabFinding(CRITICAL, "crontab-schedule", line.entry.number, summary, impact, remedy)


def check_command_option(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report an option before the command, such as cronie's `-n`, that this cron passes to the shell."""
    cron = crontab.host.cron
    for line in crontab.checked_lines if cron.ignored_on_error else ():
        option = COMMAND_OPTION.match(line.entry.line, line.entry.start)
        # Without a user, the option may be valid once the user is added.
        if option and not line.lacks_user:
            summary = f"{cron.name} has no option {option[1]}"
            impact = "it passes the option to the shell, so the job does not run"
            edit = TextEdit(*option.span(), "")
            yield CrontabFinding(
                CRITICAL, "crontab-syntax", line.entry.number, summary, impact, edits=(edit,)
            )


def check_characters(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report typographic characters and HTML entities in commands."""
    for line in crontab.checked_lines:
        if line.character_fixes:
            first = line.character_fixes[0]
            summary = f"{line.entry.line[first.start : first.end]!r} appears where {first.text!r} belongs"
            impact = "it comes from a web page or a word processor, and means something else to the shell"
            yield CrontabFinding(
                CRITICAL, "crontab-character", line.entry.number, summary, impact, edits=line.character_fixes
            )


def check_user(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report missing or unknown users in a system crontab."""
    for line in crontab.lines if crontab.has_users else ():
        entry = line.entry
        if line.lacks_user:
            summary, impact = (
                "the user field is missing",
                f"cron takes the next word for a user, and {crontab.error_impact}",
            )
            edit = TextEdit(entry.start, entry.start, "root ")
            yield CrontabFinding(
                CRITICAL, "crontab-user-missing", entry.number, summary, impact, edits=(edit,)
            )
        elif not crontab.host.is_user(entry.user):
            summary, impact = f"this machine has no user {entry.user!r}", crontab.error_impact
            edit = TextEdit(entry.user_at, entry.user_at + len(entry.user), "root")
            touch = f"touch {shlex.quote(crontab.name)}"
            reload = f" and then run {touch}" if crontab.host.cron.caches_unknown_users else ""
            remedy = f"add the user{reload}, or "
            yield CrontabFinding(
                CRITICAL, "crontab-user-unknown", entry.number, summary, impact, remedy, (edit,)
            )


def check_guessed_format(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report a draft that was read without a user column, but may name a user who is unknown here."""
    if not crontab.is_format_guessed or crontab.has_users or crontab.host.cron is ANACRON:
        return
    lines = ((line, possible_user(line)) for line in crontab.checked_lines)
    unknown: dict[str, int] = {}
    for line, word in lines:
        if word and not (
            crontab.host.is_user(word) or crontab.host.has_program(word, crontab.path(line.entry))
        ):
            unknown.setdefault(word, line.entry.number)
    for word, number in unknown.items():
        summary = f"the file was read as a user's crontab, and {word!r} is neither a user nor a program here"
        impact = f"the command fails on a node that lacks it; in /etc/cron.d, {crontab.error_impact}"
        remedy = (
            "add the user or the program; to check a system crontab, put it into a directory named cron.d"
        )
        yield CrontabFinding(
            missing_program_severity(crontab), "crontab-user-unknown", number, summary, impact, remedy
        )


def possible_user(line: CrontabLine) -> str:
    """Return the first word of a command if the rest could be a command too, else ""."""
    word, rest, *_ = *line.entry.line[line.entry.start :].split(maxsplit=1), "", ""
    is_name = USER.fullmatch(word) and word not in KNOWN_COMMANDS
    return word if is_name and rest and not ARGUMENT_START.match(rest) else ""


def check_late_user(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report users who were created after cron had rejected their lines."""
    for entry in crontab.late_user_entries:
        summary = f"the user {entry.user!r} was created after cron had read this file"
        # Only a warning: if the user was deleted and created again, cron still runs the file.
        impact = f"unless the user existed before, {crontab.error_impact} until the file changes"
        remedy = f"touch {shlex.quote(crontab.name)}"
        yield CrontabFinding(WARNING, "crontab-user-unknown", entry.number, summary, impact, remedy)


def check_extra_user(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report a user name before `leader` in a crontab that has no user column."""
    for line in crontab.calling if not crontab.has_users else ():
        script, call = line.calls[0]
        if [crontab.host.is_user(word.text) for word in call.before] == [True] and not call.is_executed:
            summary = f"the user {call.before[0].text} precedes the command"
            impact = "a user's own crontab has no user field, so the shell looks for a command of that name"
            edit = script.text.replace_range(call.before[0].start, call.program.start, "")
            yield CrontabFinding(
                CRITICAL, "crontab-user-extra", line.entry.number, summary, impact, edits=(edit,)
            )


RULES = (
    check_daemon,
    check_file_name,
    check_permissions,
    check_spool_permissions,
    check_links,
    check_final_newline,
    check_length,
    check_invalid_lines,
    check_schedule,
    check_field_suffix,
    check_sixth_field,
    check_command_option,
    check_characters,
    check_user,
    check_guessed_format,
    check_late_user,
    check_extra_user,
)
