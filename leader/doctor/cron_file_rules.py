"""Rules for crontab content that cron ignores or misreads."""

import re
import stat
from collections.abc import Iterator
from itertools import pairwise
from pathlib import PurePath

from leader.cron.dialects import FIELDS, WHITESPACE
from leader.cron.guarded_lines import ASSIGNMENT, ShellScript, simple_commands
from leader.cron.parser import ONCE_SHELL, PASTED_CHARACTER, PASTED_CHARACTERS, ParsedCrontab
from leader.cron.shell_parser import ShellToken, TextEdit
from leader.doctor import FindingSeverity
from leader.doctor.cron_problem import CrontabProblem
from leader.sanitize import NAME_CHARACTERS

CRITICAL, WARNING = FindingSeverity.CRITICAL, FindingSeverity.WARNING
USUAL_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PORTABLE_FIELD = re.compile(r"[\w*,/-]*")
"""The schedule field syntax that every cron supports."""

ONCE_VARIABLE = re.compile(r"LEADER_(?:JOB|OVERLAP|SHELL)=")
"""Variables that only leader-once reads."""

PER_MACHINE_PROGRAM = re.compile(
    r"(?<![\w.-])(?:run-parts|anacron|hostname|logrotate|apt-get|unattended-upgrade)(?![\w./=-])"
)
"""Matches programs that maintain the local machine, but not options or files with similar names."""


def check_file_name(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report a file in cron.d that cron ignores because of its name."""
    path, cron = PurePath(crontab.name), crontab.host.cron
    if path.parent.name == "cron.d" and not cron.files.fullmatch(path.name):
        good = "".join(character if character in NAME_CHARACTERS - {"."} else "-" for character in path.name)
        can_be_named = cron.files.fullmatch(good)
        remedy = f"rename it: {path.with_name(good)}" if can_be_named else "use the crontab of a user"
        summary = f"{cron.name} reads no file of this name in cron.d"
        yield CrontabProblem(
            CRITICAL, "crontab-ignored-name", 0, summary, "so no job in it ever starts", remedy
        )


def check_permissions(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report a file in cron.d that is not owned by root or is writable by others."""
    path, cron = PurePath(crontab.name), crontab.host.cron
    if crontab.file is None or path.parent.name != "cron.d" or not cron.forbidden_mode:
        return
    is_installed = path.parent == PurePath("/etc/cron.d")
    mode = stat.S_IMODE(crontab.file.st_mode)
    impact = f"{cron.name} ignores such a file in /etc/cron.d"
    if mode & cron.forbidden_mode:
        severity, remedy = CRITICAL if is_installed else WARNING, f"chmod 644 {crontab.name}"
        yield CrontabProblem(severity, "crontab-permissions", 0, f"its mode is {mode:o}", impact, remedy)
    elif crontab.file.st_uid != 0 and is_installed:
        yield CrontabProblem(
            CRITICAL, "crontab-permissions", 0, "root does not own it", impact, f"chown root {crontab.name}"
        )


def check_final_newline(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report a missing newline at the end of the file."""
    last = crontab.text.rpartition("\n")[2].strip(" \t")
    if last and last[0] != "#" and crontab.host.cron.needs_final_newline:
        summary, remedy = "the last line has no newline at its end", "add a newline at the end of the file"
        yield CrontabProblem(
            CRITICAL,
            "crontab-no-newline",
            crontab.text.count("\n") + 1,
            summary,
            f"{crontab.error_impact} for that",
            remedy,
        )


def check_length(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report files and commands that exceed cron's length limits."""
    cron, count = crontab.host.cron, crontab.text.count("\n")
    if 0 < cron.max_lines < count:
        summary = f"the file has {count} lines, more than {cron.max_lines}"
        remedy = "spread them over several files"
        yield CrontabProblem(
            CRITICAL, "crontab-too-long", cron.max_lines + 1, summary, crontab.error_impact, remedy
        )
    for line in crontab.lines:
        length = len(line.entry.line[line.entry.start :].encode(errors="replace"))
        if 0 < cron.max_command_bytes < length:
            summary = f"the command has {length} bytes, more than {cron.max_command_bytes}"
            remedy = "put the command into a script, and call that"
            yield CrontabProblem(
                CRITICAL, "crontab-too-long", line.entry.number, summary, crontab.error_impact, remedy
            )


def check_invalid_lines(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report lines that cron cannot parse."""
    for invalid in crontab.crontab.invalid if crontab.host.cron.ignored_on_error else ():
        pasted = tuple(
            TextEdit(one.start(), one.end(), PASTED_CHARACTERS[one.group()])
            for one in PASTED_CHARACTER.finditer(invalid.line)
        )
        code = (
            "crontab-character"
            if pasted
            else "crontab-schedule"
            if invalid.is_schedule
            else "crontab-unreadable"
        )
        summary = f"{crontab.host.cron.name} cannot read this line: {invalid.reason}"
        yield CrontabProblem(
            CRITICAL,
            code,
            invalid.number,
            summary,
            crontab.error_impact,
            "" if pasted else _syntax_hint(invalid.line),
            pasted,
        )


def _syntax_hint(line: str) -> str:
    text = line.strip()
    if re.match(r"export\s+\w+=", text):
        return "leave out the word export"
    if re.fullmatch(r"""["']?\w+["']?\s*=\s*""", text):
        return f'write the empty value in quotes: {text}""'
    if text.startswith("@"):
        return "use @hourly, @daily, @weekly, @monthly, @yearly or @reboot, or the five fields"
    if re.match(r"[*\d]", text):
        return f"write five fields, with no spaces in them: {', '.join(field.name for field in FIELDS)}"
    return "put a # in front of a comment, and join a continued command into one line"


def check_schedule(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report schedules that cron reads only in part, or that never fire."""
    for line in crontab.guarded:
        number, value = (
            line.entry.number,
            WHITESPACE.split(line.entry.line[: line.entry.user_at].strip(" \t")),
        )
        halves = [(word, PORTABLE_FIELD.match(word)) for word in value if not word.startswith("@")]
        part = next(((word, half.group()) for word, half in halves if half and half.group() != word), None)
        schedule = line.entry.schedule
        if schedule and schedule.is_empty:
            summary, remedy = (
                "its schedule never matches",
                "write the earlier day or hour first, as in mon-fri",
            )
            yield CrontabProblem(
                CRITICAL, "crontab-never", number, summary, "so the job never starts", remedy
            )
        elif part and "~" not in part[0]:
            summary = f"{crontab.host.cron.name} reads {part[1]!r} of {part[0]!r}"
            impact = "it ignores what follows"
            yield CrontabProblem(
                WARNING,
                "crontab-schedule",
                number,
                summary,
                impact,
                f"write {part[1]}, or use different syntax",
            )


def check_sixth_field(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report a sixth schedule field, which only other schedulers support."""
    for line in crontab.guarded:
        first = line.entry.line[line.entry.start :].partition(" ")[0]
        if re.fullmatch(r"\?|\d+(?:[,/-]\d+)*", first):
            summary = f"the command begins with {first!r}, as if a schedule had six fields"
            impact, remedy = "the shell looks for a program of that name", "leave out the seconds or the year"
            yield CrontabProblem(CRITICAL, "crontab-schedule", line.entry.number, summary, impact, remedy)


def check_characters(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report typographic characters and HTML entities in commands."""
    for line in crontab.guarded:
        if line.character_fixes:
            first = line.character_fixes[0]
            summary = f"{line.entry.line[first.start : first.end]!r} appears where {first.text!r} belongs"
            impact = "it comes from a web page or a word processor, and means something else to the shell"
            yield CrontabProblem(
                CRITICAL, "crontab-character", line.entry.number, summary, impact, edits=line.character_fixes
            )


def check_user(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report missing or unknown users in a system crontab."""
    for line in crontab.lines if crontab.has_users else ():
        entry = line.entry
        if line.lacks_user:
            summary, impact = (
                "the user field is missing",
                f"cron takes the next word for a user, and {crontab.error_impact}",
            )
            edit = TextEdit(entry.start, entry.start, "root ")
            yield CrontabProblem(
                CRITICAL, "crontab-user-missing", entry.number, summary, impact, edits=(edit,)
            )
        elif not crontab.host.is_user(entry.user):
            summary, impact = f"this machine has no user {entry.user!r}", crontab.error_impact
            edit = TextEdit(entry.user_at, entry.user_at + len(entry.user), "root")
            yield CrontabProblem(
                CRITICAL, "crontab-user-unknown", entry.number, summary, impact, "add the user, or ", (edit,)
            )


def check_extra_user(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report a user name before `leader` in a crontab that has no user column."""
    for line in crontab.calling if not crontab.has_users else ():
        script, call = line.calls[0]
        if [crontab.host.is_user(word.text) for word in call.before] == [True] and not call.is_executed:
            summary = f"the user {call.before[0].text} precedes the command"
            impact = "a user's own crontab has no user field, so the shell looks for a command of that name"
            edit = script.text.replace_range(call.before[0].start, call.program.start, "")
            yield CrontabProblem(
                CRITICAL, "crontab-user-extra", line.entry.number, summary, impact, edits=(edit,)
            )


def check_shell(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report a SHELL that does not exist, or a leader-once SHELL that will not run every line below it."""
    host = crontab.host
    for setting in crontab.crontab.settings:
        if setting.name != "SHELL":
            continue
        is_once = setting.value.rpartition("/")[2] == ONCE_SHELL
        if is_once and not host.cron.supports_shell:
            summary = f"{host.cron.name} does not start every line with the program that SHELL= names"
            impact, remedy = (
                "some lines would run on every node",
                "guard each line on its own: leader once JOB -c 'LINE'",
            )
            yield CrontabProblem(CRITICAL, "crontab-shell-unfit", setting.number, summary, impact, remedy)
        elif not setting.value.startswith("/") or not host.has_program(setting.value, ""):
            name = (setting.value.split() or [""])[0].rpartition("/")[2]
            paths = [f"{folder}/{name}" for folder in reversed(USUAL_PATH.split(":"))]
            paths += [host.once_shell] if name == ONCE_SHELL else []
            path = next((path for path in paths if name and host.has_program(path, "")), "")
            impact = (
                "cron treats everything after the = as a program's path, and runs no line if it is missing"
            )
            remedy = "" if path else "install it on every node first, or name another one by its full path"
            edits = (TextEdit(0, len(setting.line), f"SHELL={path}"),) if path else ()
            summary = f"there is no program {setting.value!r}"
            yield CrontabProblem(CRITICAL, "crontab-shell", setting.number, summary, impact, remedy, edits)


def check_per_machine_jobs(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report per-machine jobs below SHELL=leader-once."""
    for line in crontab.lines:
        is_meant = line.entry.schedule is None or PER_MACHINE_PROGRAM.search(
            line.entry.line, line.entry.start
        )
        if line.shell == ONCE_SHELL and (is_meant or crontab.name == "/etc/crontab"):
            summary = f"{'this line' if is_meant else 'everything in /etc/crontab'} is meant for every node"
            impact = "below SHELL=…/leader-once it runs on only one node, and the others skip it silently"
            remedy = (
                "keep lines for every node and lines for one node in two files, such as /etc/cron.d/cluster"
            )
            yield CrontabProblem(CRITICAL, "crontab-every-node", line.entry.number, summary, impact, remedy)


def check_variables(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report variables that cron ignores or misreads."""
    cron = crontab.host.cron
    for setting in crontab.crontab.settings:
        if setting.name == "PATH" and "$" in setting.value and cron.supports_variables:
            path = setting.value.replace("${PATH}", USUAL_PATH).replace("$PATH", USUAL_PATH)
            impact = "cron expands no variables there, so those directories are not searched"
            remedy = "list the directories in full" if "$" in path else ""
            edits = () if "$" in path else (TextEdit(0, len(setting.line), f"PATH={path}"),)
            yield CrontabProblem(
                WARNING, "crontab-path-unexpanded", setting.number, "PATH has a $", impact, remedy, edits
            )
        if setting.name == "CRON_TZ" and not cron.supports_time_zone:
            impact = f"{cron.name} keeps the machine's own time zone, so jobs may start at unintended times"
            remedy = f"delete line {setting.number}, and write the times in the zone of the machine"
            yield CrontabProblem(
                WARNING, "crontab-zone-ignored", setting.number, "CRON_TZ does nothing here", impact, remedy
            )


def check_once_variables(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report leader-once variables that never reach it or that belong on a single line."""
    cron = crontab.host.cron
    is_used = any(line.shell == ONCE_SHELL for line in crontab.lines)
    for setting in crontab.crontab.settings:
        if setting.name == "LEADER_JOB" and is_used:
            impact = "it names a single line: from here it would make all lines below one job"
            where = "the line that it names"
        elif setting.name.startswith("LEADER_") and not cron.supports_variables:
            impact, where = f"{cron.name} does not pass it on to the lines below", "each line"
        else:
            continue
        summary = f"{setting.name} does nothing here"
        remedy = f"write it at the start of {where}: {setting.name}={setting.value} COMMAND"
        yield CrontabProblem(WARNING, "crontab-setting-ignored", setting.number, summary, impact, remedy)


def check_variable_position(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report leader-once variables that are not at the start of their line."""
    for line in crontab.lines:
        found = _late_setting(line.script) if line.script and line.shell == ONCE_SHELL else None
        if line.script and found:
            setting, following = found
            summary = f"{setting.text.partition('=')[0]} comes after the line's first command"
            impact, start = "leader-once reads only variables set before it", line.entry.start
            edits = (
                TextEdit(start, start, f"{setting.raw}; "),
                line.script.text.replace_range(setting.start, following.start, ""),
            )
            yield CrontabProblem(
                WARNING, "crontab-setting-ignored", line.entry.number, summary, impact, edits=edits
            )


def _late_setting(script: ShellScript) -> tuple[ShellToken, ShellToken] | None:
    """Return the first leader-once variable set before a later command, and the word after it."""
    has_begun = False
    for simple, _ in simple_commands(script.tree):
        for word, following in pairwise(simple.words):
            if not ASSIGNMENT.match(word.raw):
                break
            if has_begun and ONCE_VARIABLE.match(word.raw):
                return word, following
        has_begun = has_begun or any(not ASSIGNMENT.match(word.raw) for word in simple.words)
    return None


RULES = (
    *(
        check_file_name,
        check_permissions,
        check_final_newline,
        check_length,
        check_invalid_lines,
        check_schedule,
        check_sixth_field,
        check_characters,
    ),
    *(
        check_user,
        check_extra_user,
        check_shell,
        check_per_machine_jobs,
        check_variables,
        check_once_variables,
        check_variable_position,
    ),
)
