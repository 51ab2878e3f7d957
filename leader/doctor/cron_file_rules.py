"""Rules for crontab content that cron ignores or misreads."""

import re
import stat
from collections.abc import Iterator
from itertools import pairwise
from pathlib import PurePath

from leader.cron.dialects import BLANKS, FIELDS
from leader.cron.guarded_lines import ASSIGNMENT, Script, simples
from leader.cron.parser import ODD, ODD_ONE, ONCE_SHELL, Sheet
from leader.cron.shell_parser import Edit, Word
from leader.doctor import Severity
from leader.doctor.cron_problem import Fault
from leader.sanitize import NAME_CHARACTERS

CRITICAL, WARNING = Severity.CRITICAL, Severity.WARNING
USUAL_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
READ_BY_ALL = re.compile(r"[\w*,/-]*")
"""The schedule field syntax that every cron supports."""

FOR_ONCE = re.compile(r"LEADER_(?:JOB|OVERLAP|SHELL)=")
"""Variables that only leader-once reads."""

FOR_EVERY_NODE = re.compile(
    r"(?<![\w.-])(?:run-parts|anacron|hostname|logrotate|apt-get|unattended-upgrade)(?![\w./=-])"
)
"""Matches programs that maintain the local machine, but not options or files with similar names."""


def ignored_name(sheet: Sheet) -> Iterator[Fault]:
    """Report a file in cron.d that cron ignores because of its name."""
    path, cron = PurePath(sheet.name), sheet.host.cron
    if path.parent.name == "cron.d" and not cron.files.fullmatch(path.name):
        good = "".join(sign if sign in NAME_CHARACTERS - {"."} else "-" for sign in path.name)
        can_be_named = cron.files.fullmatch(good)
        remedy = f"rename it: {path.with_name(good)}" if can_be_named else "use the crontab of a user"
        what = f"{cron.name} reads no file of this name in cron.d"
        yield Fault(CRITICAL, "crontab-ignored-name", 0, what, "so no job in it ever starts", remedy)


def permissions(sheet: Sheet) -> Iterator[Fault]:
    """Report a file in cron.d that is not owned by root or is writable by others."""
    path, cron = PurePath(sheet.name), sheet.host.cron
    if sheet.file is None or path.parent.name != "cron.d" or not cron.forbidden_mode:
        return
    is_installed = path.parent == PurePath("/etc/cron.d")
    mode = stat.S_IMODE(sheet.file.st_mode)
    why = f"{cron.name} ignores such a file in /etc/cron.d"
    if mode & cron.forbidden_mode:
        severity, remedy = CRITICAL if is_installed else WARNING, f"chmod 644 {sheet.name}"
        yield Fault(severity, "crontab-permissions", 0, f"its mode is {mode:o}", why, remedy)
    elif sheet.file.st_uid != 0 and is_installed:
        yield Fault(
            CRITICAL, "crontab-permissions", 0, "root does not own it", why, f"chown root {sheet.name}"
        )


def no_newline(sheet: Sheet) -> Iterator[Fault]:
    """Report a missing newline at the end of the file."""
    last = sheet.text.rpartition("\n")[2].strip(" \t")
    if last and last[0] != "#" and sheet.host.cron.wants_last_newline:
        what, remedy = "the last line has no newline at its end", "add a newline at the end of the file"
        yield Fault(
            CRITICAL, "crontab-no-newline", sheet.text.count("\n") + 1, what, f"{sheet.loss} for that", remedy
        )


def too_long(sheet: Sheet) -> Iterator[Fault]:
    """Report files and commands that exceed cron's length limits."""
    cron, count = sheet.host.cron, sheet.text.count("\n")
    if 0 < cron.longest_file < count:
        what = f"the file has {count} lines, more than {cron.longest_file}"
        remedy = "spread them over several files"
        yield Fault(CRITICAL, "crontab-too-long", cron.longest_file + 1, what, sheet.loss, remedy)
    for line in sheet.lines:
        length = len(line.entry.line[line.entry.start :].encode(errors="replace"))
        if 0 < cron.longest_command < length:
            what = f"the command has {length} bytes, more than {cron.longest_command}"
            remedy = "put the command into a script, and call that"
            yield Fault(CRITICAL, "crontab-too-long", line.entry.number, what, sheet.loss, remedy)


def unreadable(sheet: Sheet) -> Iterator[Fault]:
    """Report lines that cron cannot parse."""
    for lost in sheet.crontab.lost if sheet.host.cron.loses else ():
        odd = tuple(Edit(one.start(), one.end(), ODD[one.group()]) for one in ODD_ONE.finditer(lost.line))
        code = (
            "crontab-character" if odd else "crontab-schedule" if lost.is_schedule else "crontab-unreadable"
        )
        what = f"{sheet.host.cron.name} cannot read this line: {lost.why}"
        yield Fault(
            CRITICAL, code, lost.number, what, sheet.loss, "" if odd else _how_to_write(lost.line), odd
        )


def _how_to_write(line: str) -> str:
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


def half_read(sheet: Sheet) -> Iterator[Fault]:
    """Report schedules that cron reads only in part, or that never fire."""
    for line in sheet.guarded:
        number, said = line.entry.number, BLANKS.split(line.entry.line[: line.entry.user_at].strip(" \t"))
        halves = [(word, READ_BY_ALL.match(word)) for word in said if not word.startswith("@")]
        part = next(((word, half.group()) for word, half in halves if half and half.group() != word), None)
        schedule = line.entry.schedule
        if schedule and schedule.is_empty:
            what, remedy = "its schedule never matches", "write the earlier day or hour first, as in mon-fri"
            yield Fault(CRITICAL, "crontab-never", number, what, "so the job never starts", remedy)
        elif part and "~" not in part[0]:
            what = f"{sheet.host.cron.name} reads {part[1]!r} of {part[0]!r}"
            why = "it ignores what follows"
            yield Fault(
                WARNING, "crontab-schedule", number, what, why, f"write {part[1]}, or use different syntax"
            )


def sixth_field(sheet: Sheet) -> Iterator[Fault]:
    """Report a sixth schedule field, which only other schedulers support."""
    for line in sheet.guarded:
        first = line.entry.line[line.entry.start :].partition(" ")[0]
        if re.fullmatch(r"\?|\d+(?:[,/-]\d+)*", first):
            what = f"the command begins with {first!r}, as if a schedule had six fields"
            why, remedy = "the shell looks for a program of that name", "leave out the seconds or the year"
            yield Fault(CRITICAL, "crontab-schedule", line.entry.number, what, why, remedy)


def odd_character(sheet: Sheet) -> Iterator[Fault]:
    """Report typographic characters and HTML entities in commands."""
    for line in sheet.guarded:
        if line.odd:
            first = line.odd[0]
            what = f"{line.entry.line[first.start : first.end]!r} appears where {first.text!r} belongs"
            why = "it comes from a web page or a word processor, and means something else to the shell"
            yield Fault(CRITICAL, "crontab-character", line.entry.number, what, why, edits=line.odd)


def user_field(sheet: Sheet) -> Iterator[Fault]:
    """Report missing or unknown users in a system crontab."""
    for line in sheet.lines if sheet.has_users else ():
        entry = line.entry
        if line.lacks_user:
            what, why = (
                "the user field is missing",
                f"cron takes the next word for a user, and {sheet.loss}",
            )
            edit = Edit(entry.start, entry.start, "root ")
            yield Fault(CRITICAL, "crontab-user-missing", entry.number, what, why, edits=(edit,))
        elif not sheet.host.is_user(entry.user):
            what, why = f"this machine has no user {entry.user!r}", sheet.loss
            edit = Edit(entry.user_at, entry.user_at + len(entry.user), "root")
            yield Fault(
                CRITICAL, "crontab-user-unknown", entry.number, what, why, "add the user, or ", (edit,)
            )


def extra_user(sheet: Sheet) -> Iterator[Fault]:
    """Report a user name before `leader` in a crontab that has no user column."""
    for line in sheet.calling if not sheet.has_users else ():
        script, call = line.calls[0]
        if [sheet.host.is_user(word.text) for word in call.before] == [True] and not call.is_started:
            what = f"the user {call.before[0].text} precedes the command"
            why = "a user's own crontab has no user field, so the shell looks for a command of that name"
            edit = script.text.instead(call.before[0].start, call.program.start, "")
            yield Fault(CRITICAL, "crontab-user-extra", line.entry.number, what, why, edits=(edit,))


def shell_setting(sheet: Sheet) -> Iterator[Fault]:
    """Report a SHELL that does not exist, or a leader-once SHELL that will not run every line below it."""
    host = sheet.host
    for setting in sheet.crontab.settings:
        if setting.name != "SHELL":
            continue
        is_once = setting.value.rpartition("/")[2] == ONCE_SHELL
        if is_once and not host.cron.takes_shell:
            what = f"{host.cron.name} does not start every line with the program that SHELL= names"
            why, remedy = (
                "some lines would run on every node",
                "guard each line on its own: leader once JOB -c 'LINE'",
            )
            yield Fault(CRITICAL, "crontab-shell-unfit", setting.number, what, why, remedy)
        elif not setting.value.startswith("/") or not host.finds(setting.value, ""):
            name = (setting.value.split() or [""])[0].rpartition("/")[2]
            paths = [f"{folder}/{name}" for folder in reversed(USUAL_PATH.split(":"))]
            paths += [host.once_shell] if name == ONCE_SHELL else []
            path = next((path for path in paths if name and host.finds(path, "")), "")
            why = "cron treats everything after the = as a program's path, and runs no line if it is missing"
            remedy = "" if path else "install it on every node first, or name another one by its full path"
            edits = (Edit(0, len(setting.line), f"SHELL={path}"),) if path else ()
            what = f"there is no program {setting.value!r}"
            yield Fault(CRITICAL, "crontab-shell", setting.number, what, why, remedy, edits)


def for_every_node(sheet: Sheet) -> Iterator[Fault]:
    """Report per-machine jobs below SHELL=leader-once."""
    for line in sheet.lines:
        is_meant = line.entry.schedule is None or FOR_EVERY_NODE.search(line.entry.line, line.entry.start)
        if line.shell == ONCE_SHELL and (is_meant or sheet.name == "/etc/crontab"):
            what = f"{'this line' if is_meant else 'everything in /etc/crontab'} is meant for every node"
            why = "below SHELL=…/leader-once it runs on only one node, and the others skip it silently"
            remedy = (
                "keep lines for every node and lines for one node in two files, such as /etc/cron.d/cluster"
            )
            yield Fault(CRITICAL, "crontab-every-node", line.entry.number, what, why, remedy)


def ignored_setting(sheet: Sheet) -> Iterator[Fault]:
    """Report variables that cron ignores or misreads."""
    cron = sheet.host.cron
    for setting in sheet.crontab.settings:
        if setting.name == "PATH" and "$" in setting.value and cron.takes_settings:
            path = setting.value.replace("${PATH}", USUAL_PATH).replace("$PATH", USUAL_PATH)
            why = "cron expands no variables there, so those directories are not searched"
            remedy = "list the directories in full" if "$" in path else ""
            edits = () if "$" in path else (Edit(0, len(setting.line), f"PATH={path}"),)
            yield Fault(
                WARNING, "crontab-path-unexpanded", setting.number, "PATH has a $", why, remedy, edits
            )
        if setting.name == "CRON_TZ" and not cron.knows_zone:
            why = f"{cron.name} keeps the machine's own time zone, so jobs may start at unintended times"
            remedy = f"delete line {setting.number}, and write the times in the zone of the machine"
            yield Fault(
                WARNING, "crontab-zone-ignored", setting.number, "CRON_TZ does nothing here", why, remedy
            )


def unheard_setting(sheet: Sheet) -> Iterator[Fault]:
    """Report leader-once variables that never reach it or that belong on a single line."""
    cron = sheet.host.cron
    is_used = any(line.shell == ONCE_SHELL for line in sheet.lines)
    for setting in sheet.crontab.settings:
        if setting.name == "LEADER_JOB" and is_used:
            why = "it names a single line: from here it would make all lines below one job"
            where = "the line that it names"
        elif setting.name.startswith("LEADER_") and not cron.takes_settings:
            why, where = f"{cron.name} does not pass it on to the lines below", "each line"
        else:
            continue
        what = f"{setting.name} does nothing here"
        remedy = f"write it at the start of {where}: {setting.name}={setting.value} COMMAND"
        yield Fault(WARNING, "crontab-setting-ignored", setting.number, what, why, remedy)


def late_setting(sheet: Sheet) -> Iterator[Fault]:
    """Report leader-once variables that are not at the start of their line."""
    for line in sheet.lines:
        found = _late_setting(line.script) if line.script and line.shell == ONCE_SHELL else None
        if line.script and found:
            setting, following = found
            what = f"{setting.text.partition('=')[0]} comes after the line's first command"
            why, start = "leader-once reads only variables set before it", line.entry.start
            edits = (
                Edit(start, start, f"{setting.raw}; "),
                line.script.text.instead(setting.start, following.start, ""),
            )
            yield Fault(WARNING, "crontab-setting-ignored", line.entry.number, what, why, edits=edits)


def _late_setting(script: Script) -> tuple[Word, Word] | None:
    """Return the first leader-once variable set before a later command, and the word after it."""
    has_begun = False
    for simple, _ in simples(script.tree):
        for word, following in pairwise(simple.words):
            if not ASSIGNMENT.match(word.raw):
                break
            if has_begun and FOR_ONCE.match(word.raw):
                return word, following
        has_begun = has_begun or any(not ASSIGNMENT.match(word.raw) for word in simple.words)
    return None


RULES = (
    *(ignored_name, permissions, no_newline, too_long, unreadable, half_read, sixth_field, odd_character),
    *(user_field, extra_user, shell_setting, for_every_node, ignored_setting, unheard_setting, late_setting),
)
