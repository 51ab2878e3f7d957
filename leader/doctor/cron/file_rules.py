"""Rules for crontab content that cron ignores or misreads.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import codecs
import re
import shlex
import stat
from functools import partial
from pathlib import PurePath

from leader.base.shell_parser import TextEdit
from leader.doctor import (
    CRITICAL,
    THIS_NODE,
    WARNING,
    DoctorFinding,
    Findings,
    ProblemKey,
)
from leader.doctor.cron.rule import (
    Scope,
    missing_program_severity,
    rule,
)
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
from leader.jobs.crontab.syntax import CronEntry, InvalidCrontabLine
from leader.problems.kinds import ProblemKind

COMMAND_OPTION = re.compile(r"(-\S*)[ \t]+")
SUFFIX = re.compile(r"[^\w*,/-].*")
"""The rest of a schedule field, from the first character that not every cron supports."""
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


def check_encoding(content: bytes, cron: CronDialect, name: str) -> Findings:
    """Report encodings and line endings that cron misreads.

    Finding `crontab-encoding`: The file is UTF-16, or has a byte-order mark or CR line endings. Cron misreads
    it, so its jobs may fail or never start.
    """
    finding, remedy = partial(DoctorFinding, CRITICAL, "crontab-encoding"), ENCODING_REMEDY
    if content.startswith(UTF16_MARKS):
        yield finding("it is saved as UTF-16", f"{cron.name} cannot read that", remedy)
        return
    if content.startswith(codecs.BOM_UTF8):
        impact = f"{cron.name} treats it as part of the line"
        yield finding("it starts with a byte-order mark", impact, remedy, number=1)
    if has_cr_line_endings(content):
        remedy += rf": sed -i 's/\r/\n/g' {shlex.quote(name)}"
        yield finding("its lines end with CR", "cron reads the whole file as one line", remedy)
    elif b"\r\n" in content:
        number = content[: content.index(b"\r\n")].count(b"\n") + 1
        impact = "cron keeps the CR in each command and blank line"
        remedy += rf": sed -i 's/\r$//' {shlex.quote(name)}"
        yield finding("its lines end with CR LF", impact, remedy, number=number)


@rule(Scope.FILE)
def check_daemon(crontab: ParsedCrontab) -> Findings:
    """Report that the cron daemon is not running although the crontab has leader-only jobs.

    Finding `crontab-no-cron`: This machine has guarded lines, but no cron daemon is running. It starts no
    scheduled jobs, even while it leads.
    """
    if crontab.host.is_cron_stopped and crontab.guarded and crontab.host.cron not in (ANACRON, SYSTEMD):
        summary, impact = "no cron daemon is running", "its jobs run nowhere while this node leads"
        remedy = "install and start cron: systemctl enable --now cron (or crond, or cronie)"
        cron_down = ProblemKey(ProblemKind.CRON_DOWN, node=THIS_NODE)
        yield DoctorFinding(CRITICAL, "crontab-no-cron", summary, impact, remedy, restates=[cron_down])


@rule(Scope.FILE, needs_system_cron=True)
def check_file_name(crontab: ParsedCrontab) -> Findings:
    """Report a crontab that cron ignores because of its name, or because it is in another cron's spool.

    Finding `crontab-ignored-name`: Cron ignores the file because of its directory or its name, such as
    `app.cron` in Debian's `/etc/cron.d`. None of its jobs start on this node.
    """
    path, cron = PurePath(crontab.name), crontab.host.cron
    impact = "so no job in it ever starts"
    if crontab_user(crontab.name) and not has_valid_name(crontab.name, crontab.host):
        summary = f"{cron.name} does not read {path.parent}"
        yield DoctorFinding(CRITICAL, "crontab-ignored-name", summary, impact, _install_remedy(crontab))
    elif path.parent.name == "cron.d" and not cron.files.fullmatch(path.name):
        valid_name = re.sub(r"[^\w-]", "-", path.name, flags=re.ASCII)  # app.cron becomes app-cron
        can_rename = cron.files.fullmatch(valid_name)
        remedy = f"rename it: {path.with_name(valid_name)}" if can_rename else "use the crontab of a user"
        summary = f"{cron.name} reads no file of this name in cron.d"
        yield DoctorFinding(CRITICAL, "crontab-ignored-name", summary, impact, remedy)


@rule(Scope.FILE, needs_system_cron=True)
def check_permissions(crontab: ParsedCrontab) -> Findings:
    """Report a system crontab that is not owned by root or is writable by others.

    A draft in a directory named cron.d, as in a checkout, only gets a warning about its mode: a deploy may
    copy that mode, but sets the owner.

    Finding `crontab-permissions`: Cron ignores the file because of its owner or mode, or because it is a kind
    of link that cron rejects. None of its jobs start on this node.
    """
    path, cron = PurePath(crontab.name), crontab.host.cron
    is_installed = crontab_owner(crontab.name) is SYSTEM
    # Text from standard input has no file. `forbidden_mode` is 0 for a cron that is not known to check files.
    if crontab.file is None or not (is_installed or path.parent.name == "cron.d") or not cron.forbidden_mode:
        return
    mode = stat.S_IMODE(crontab.file.st_mode)
    impact = f"{cron.name} ignores such a system crontab"
    if mode & cron.forbidden_mode:
        severity, remedy = CRITICAL if is_installed else WARNING, f"chmod 644 {shlex.quote(crontab.name)}"
        yield DoctorFinding(severity, "crontab-permissions", f"its mode is {mode:o}", impact, remedy)
    elif crontab.file.st_uid != 0 and is_installed:
        remedy = f"chown root {shlex.quote(crontab.name)}"
        yield DoctorFinding(CRITICAL, "crontab-permissions", "root does not own it", impact, remedy)


@rule(Scope.FILE, needs_system_cron=True)
def check_spool_permissions(crontab: ParsedCrontab) -> Findings:
    """Report a user's crontab that was copied into the spool directory with the wrong mode or owner."""
    cron = crontab.host.cron
    if crontab.file is None or not crontab_user(crontab.name):
        return
    mode, remedy = stat.S_IMODE(crontab.file.st_mode), _install_remedy(crontab)
    if cron.spool_mode and mode != cron.spool_mode:
        impact = f"{cron.name} ignores a user's crontab unless its mode is {cron.spool_mode:o}"
        yield DoctorFinding(CRITICAL, "crontab-permissions", f"its mode is {mode:o}", impact, remedy)
    elif not has_valid_owner_and_mode(crontab.name, crontab.file, cron, crontab.host.root):
        summary = f"it belongs to uid {crontab.file.st_uid}, and its mode is {mode:o}"
        impact = f"{cron.name} ignores such a crontab"
        yield DoctorFinding(CRITICAL, "crontab-permissions", summary, impact, remedy)


def _install_remedy(crontab: ParsedCrontab) -> str:
    command = shlex.join(["crontab", "-u", PurePath(crontab.name).name, crontab.name])
    return f"install it with crontab(1): {command}"


@rule(Scope.FILE)
def check_links(crontab: ParsedCrontab) -> Findings:
    """Report an installed crontab that cron ignores because of a symbolic or hard link."""
    cron = crontab.host.cron
    if crontab.file and (summary := link_problem(crontab.name, crontab.file, cron, crontab.host.root)):
        impact = f"{cron.name} ignores such a crontab"
        remedy = "replace it with a copy that has the same owner and mode"
        yield DoctorFinding(CRITICAL, "crontab-permissions", summary, impact, remedy)


@rule(Scope.FILE)
def check_final_newline(crontab: ParsedCrontab) -> Findings:
    """Report a missing newline at the end of the file.

    Finding `crontab-no-newline`: The last line has no newline at its end. Cron ignores that line, and
    Debian's cron the whole file, so those jobs do not start.
    """
    last, number = crontab.text.rpartition("\n")[2].strip(" \t"), crontab.text.count("\n") + 1
    if last and last[0] != "#" and crontab.host.cron.needs_final_newline:
        summary, impact = "the last line has no newline at its end", crontab.error_impact
        remedy = "add a newline at the end of the file"
        yield DoctorFinding(CRITICAL, "crontab-no-newline", summary, impact, remedy, number=number)


@rule(Scope.FILE)
def check_file_length(crontab: ParsedCrontab) -> Findings:
    """Report a file with more lines than cron reads.

    Finding `crontab-too-long`: The file has more lines, or a command has more bytes, than this cron accepts.
    Cron ignores the line, and Debian's cron the whole file, so those jobs do not start.
    """
    limit, count = crontab.host.cron.max_lines, crontab.text.count("\n")
    if 0 < limit < count:
        summary, impact = f"the file has {count} lines, more than {limit}", crontab.error_impact
        remedy = "spread them over several files"
        yield DoctorFinding(CRITICAL, "crontab-too-long", summary, impact, remedy, number=limit + 1)


@rule(Scope.LINES)
def check_command_length(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report a command that is longer than cron accepts."""
    if crontab.is_too_long(line.entry):
        summary = f"the command has more than {crontab.host.cron.max_command_bytes} bytes"
        remedy = "put the command into a script, and call that"
        yield DoctorFinding(CRITICAL, "crontab-too-long", summary, crontab.error_impact, remedy)


@rule(Scope.FILE)
def check_invalid_lines(crontab: ParsedCrontab) -> Findings:
    """Report lines that cron cannot parse.

    Finding `crontab-unreadable`: Cron cannot parse a line, such as `export NAME=value`, and ignores it;
    Debian's cron ignores the whole file. As a warning, it only means that the doctor could not read or check
    the file.
    """
    cron = crontab.host.cron
    for invalid in crontab.crontab.invalid if cron.ignored_on_error else ():
        pasted = PASTED_CHARACTER.finditer(invalid.line)
        if edits := [TextEdit(*match.span(), PASTED_CHARACTERS[match[0]]) for match in pasted]:
            code, remedy = "crontab-character", ""
        else:
            code = "crontab-schedule" if invalid.is_schedule else "crontab-unreadable"
            remedy = _syntax_hint(invalid, crontab)
        summary, impact = f"{cron.name} cannot read this line: {invalid.reason}", crontab.error_impact
        yield DoctorFinding(CRITICAL, code, summary, impact, remedy, edits, number=invalid.number)


def _syntax_hint(invalid: InvalidCrontabLine, crontab: ParsedCrontab) -> str:
    """Guess from its beginning what a line was meant to be, and say how cron wants that written."""
    text = invalid.line.strip()
    if invalid.has_bad_option:
        return "write at most one -n before the command; a system crontab needs a user name before both"
    if re.match(r"export\s+\w+=", text):  # export PATH=/bin
        return "leave out the word export"
    if re.fullmatch(r"""["']?\w+["']?\s*=\s*""", text):  # MAILTO=
        return f'write the empty value in quotes: {text}""'
    if text.startswith("@"):  # @dayly; `leader cron` (`host.scheduler`) has no @reboot
        last_names = "@monthly or @yearly" if crontab.host.scheduler else "@monthly, @yearly or @reboot"
        return f"use @hourly, @daily, @weekly, {last_names}, or the five fields"
    if re.match(r"[*?\d]", text):  # a schedule, such as 0/15 * * * ?
        names = ", ".join(field.name for field in FIELDS)
        return spelling_hint(text) or f"write five fields, with no spaces in them: {names}"
    return "put a # in front of a comment, and join a continued command into one line"


@rule(Scope.CHECKED)
def check_schedule(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report schedules that never fire, or that lose some times to a reversed range such as `sat-sun`.

    `ranges` maps each reversed range to its working form, if any: `sat-sun` to `6-7`, but `22-2` to "".
    Some builds of cron accept a range to Sunday, so that is only a warning, unless the line can never fire.

    Finding `crontab-schedule`: Cron rejects the schedule or reads it differently than it looks, as with six
    fields, `5#2` or the range `22-2`. The job misses some or all of its intended times.
    Finding `crontab-never`: The schedule matches no time at all, so the job never starts.
    """
    cron, entry = crontab.host.cron, line.entry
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
        yield DoctorFinding(WARNING, "crontab-schedule", summary, impact, remedy)
    elif entry.schedule and entry.schedule.is_empty:  # as in `0 22-2 * * *`; `@reboot` has no schedule
        summary = "its schedule never matches" + (f", because {cause}" if ranges else "")
        remedy = remedy or "name a day of the month from 1 to 31"  # BusyBox accepts day 0
        yield DoctorFinding(CRITICAL, "crontab-never", summary, "so the job never starts", remedy)
    elif ranges:  # `0 12,22-2 * * *` still runs at 12
        impact = "the job starts only at the schedule's other times"
        yield DoctorFinding(CRITICAL, "crontab-schedule", cause, impact, remedy)


def _matches_once_repaired(entry: CronEntry, ranges: dict[str, str], cron: CronDialect) -> bool:
    """Return whether a schedule ever fires if its weekday ranges are replaced by their working forms."""
    *others, weekdays = schedule_text(entry).split()
    repaired = ",".join(ranges.get(part) or part for part in weekdays.split(","))
    schedule = parse_schedule(" ".join([*others, repaired]), cron)
    return schedule is not None and not schedule.is_empty


@rule(Scope.CHECKED)
def check_field_suffix(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report the first schedule field with a suffix that cron ignores, such as the `#2` of `5#2`."""
    words = WHITESPACE.split(line.entry.line[: line.entry.user_at].strip(" \t"))
    word = next((word for word in words if word[:1] != "@" and SUFFIX.search(word)), "")
    if word and "~" not in word:  # `check_random_minutes` reports that
        prefix = SUFFIX.sub("", word)
        summary = f"{crontab.host.cron.name} reads {prefix!r} of {word!r}"
        impact, remedy = "it ignores the rest of the field", f"write {prefix}, or use different syntax"
        yield DoctorFinding(WARNING, "crontab-schedule", summary, impact, remedy)


@rule(Scope.CHECKED)
def check_sixth_field(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report a sixth schedule field, which only other schedulers support."""
    first = line.entry.line[line.entry.start :].partition(" ")[0]
    if re.fullmatch(r"\?|\d+(?:[,/-]\d+)*", first):
        summary = f"the command begins with {first!r}, as if a schedule had six fields"
        impact, remedy = "the shell looks for a program of that name", "leave out the seconds or the year"
        yield DoctorFinding(CRITICAL, "crontab-schedule", summary, impact, remedy)


@rule(Scope.CHECKED)
def check_command_option(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report an option before the command, such as cronie's `-n`, that this cron passes to the shell."""
    cron = crontab.host.cron
    option = COMMAND_OPTION.match(line.entry.line, line.entry.start)
    # Without a user, the option may be valid once the user is added.
    if option and cron.ignored_on_error and not line.lacks_user:
        summary = f"{cron.name} has no option {option[1]}"
        impact = "it passes the option to the shell, so the job does not run"
        edit = TextEdit(*option.span(), "")
        yield DoctorFinding(CRITICAL, "crontab-syntax", summary, impact, edits=(edit,))


@rule(Scope.CHECKED)
def check_characters(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report typographic characters and HTML entities in commands.

    Finding `crontab-character`: The line has a typographic quote, a no-break space, an HTML entity or a
    similar character, as pasted from a web page. Cron rejects the line, or the shell misreads the command.
    """
    if line.character_fixes:
        first = line.character_fixes[0]
        summary = f"{line.entry.line[first.start : first.end]!r} appears where {first.text!r} belongs"
        impact = "it comes from a web page or a word processor, and means something else to the shell"
        yield DoctorFinding(CRITICAL, "crontab-character", summary, impact, edits=line.character_fixes)


@rule(Scope.LINES)
def check_user(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report missing or unknown users in a system crontab.

    Finding `crontab-user-missing`: A line in a system crontab lacks the user name between its schedule and
    its command. Cron ignores the line, and Debian's cron the whole file, so those jobs do not start.
    Finding `crontab-user-unknown`: The line's user does not exist on this machine, or was created after cron
    had read the file. Cron ignores the line, and Debian's cron the whole file, so those jobs do not start.
    """
    entry = line.entry
    if line.lacks_user:
        summary, edit = "the user field is missing", TextEdit(entry.start, entry.start, "root ")
        impact = f"cron takes the next word for a user, and {crontab.error_impact}"
        yield DoctorFinding(CRITICAL, "crontab-user-missing", summary, impact, edits=(edit,))
    elif crontab.has_users and not crontab.host.is_user(entry.user):
        summary, impact = f"this machine has no user {entry.user!r}", crontab.error_impact
        edit = TextEdit(entry.user_at, entry.user_at + len(entry.user), "root")
        touch = f"touch {shlex.quote(crontab.name)}"
        reload = f" and then run {touch}" if crontab.host.cron.caches_unknown_users else ""
        remedy = f"add the user{reload}, or "
        yield DoctorFinding(CRITICAL, "crontab-user-unknown", summary, impact, remedy, (edit,))


@rule(Scope.FILE)
def check_guessed_format(crontab: ParsedCrontab) -> Findings:
    """Report a draft that was read without a user column, but may name a user who is unknown here.

    In `0 3 * * * deploy /srv/job` on a build machine, `deploy` may be either. Each word is reported once.
    """
    host, severity = crontab.host, missing_program_severity(crontab)
    reported = set()
    # The format is guessed if the file's location does not show it. An anacrontab never has a user column.
    if not crontab.is_format_guessed or crontab.has_users or host.cron is ANACRON:
        return
    for line in crontab.checked_lines:
        word, path = possible_user(line), crontab.path(line.entry)
        if not word or word in reported or host.is_user(word) or host.has_program(word, path):
            continue
        reported.add(word)
        summary = f"the file was read as a user's crontab, and {word!r} is neither a user nor a program here"
        impact = f"the command fails on a node that lacks it; in /etc/cron.d, {crontab.error_impact}"
        remedy = (
            "add the user or the program; to check a system crontab, put it into a directory named cron.d"
        )
        yield DoctorFinding(severity, "crontab-user-unknown", summary, impact, remedy, number=line.number)


def possible_user(line: CrontabLine) -> str:
    """Return the first word of a command if the rest could be a command too, else ""."""
    word, rest, *_ = *line.entry.line[line.entry.start :].split(maxsplit=1), "", ""
    is_name = USER.fullmatch(word) and word not in KNOWN_COMMANDS
    return word if is_name and rest and not ARGUMENT_START.match(rest) else ""


@rule(Scope.FILE)
def check_late_user(crontab: ParsedCrontab) -> Findings:
    """Report users who were created after cron had rejected their lines."""
    for entry in crontab.late_user_entries:
        summary = f"the user {entry.user!r} was created after cron had read this file"
        # Only a warning: if the user was deleted and created again, cron still runs the file.
        impact = f"unless the user existed before, {crontab.error_impact} until the file changes"
        remedy = f"touch {shlex.quote(crontab.name)}"
        yield DoctorFinding(WARNING, "crontab-user-unknown", summary, impact, remedy, number=entry.number)


@rule(Scope.CALLING)
def check_extra_user(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report a user name before `leader` in a crontab that has no user column.

    Finding `crontab-user-extra`: A line in a user's own crontab has a user name before its command. The shell
    takes the name for a program, so the job does not run.
    """
    script, call = line.calls[0]
    follows_user = len(call.before) == 1 and crontab.host.is_user(call.before[0].text)
    if follows_user and not (crontab.has_users or call.is_executed):
        summary = f"the user {call.before[0].text} precedes the command"
        impact = "a user's own crontab has no user field, so the shell looks for a command of that name"
        edit = script.text.replace_range(call.before[0].start, call.program.start, "")
        yield DoctorFinding(CRITICAL, "crontab-user-extra", summary, impact, edits=(edit,))
