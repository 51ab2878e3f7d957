"""Further rules for the crontab of `leader cron`, which refuses to start where a system cron would guess."""

import os
import re
from functools import partial

from leader.base.capacity import MAX_LINES
from leader.base.shell_parser import TextEdit
from leader.doctor import (
    CRITICAL,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.file_rules import possible_user
from leader.doctor.cron.guard_rules import check_inverted_guard
from leader.doctor.cron.lint import ADVISORY_RULES, complete_findings, lint_crontab
from leader.doctor.cron.redirect_rules import check_truncated_files
from leader.errors import UsageError
from leader.guards.crontab_shell import FROM_CRONTAB, resolve_shell
from leader.jobs.crontab.dialects import DAYS
from leader.jobs.crontab.inventory_lines import UnresolvableCronLineError, inventory_lines
from leader.jobs.crontab.parser import CronHostEnvironment, ParsedCrontab
from leader.jobs.crontab.time_zones import is_known_zone, named_zone
from leader.model.schedule import UTC

refusal = partial(DoctorFinding, CRITICAL, why="so `leader cron` does not start")
NON_BLOCKING_RULES = {*ADVISORY_RULES, check_inverted_guard, check_truncated_files}
"""Neither their findings nor their CPU time may stop a crontab that has worked. Health reports its faults."""
WEEKDAY = f"(?:{'|'.join(DAYS)})"
WEEKDAY_FIELD = re.compile(rf"{WEEKDAY}(?:[,-]{WEEKDAY})*\s", re.IGNORECASE)
LITERAL_PERCENT = re.compile(r"[^%#]*(?:\d%\s|[/=]%|\bprintf\s+%)")
"""Further places in which a first % is hardly meant to end the command."""


def scheduler_refusals(crontab: ParsedCrontab) -> list[DoctorFinding]:
    """Return the findings that keep `leader cron` from starting, at most one for each line."""
    # A fault of the file or of a variable would be reported again for each line that it affects.
    findings = list(check_content(crontab)) or list(check_settings(crontab))
    if not findings:
        findings += check_entries(crontab)
        findings += (
            finding
            for finding in lint_crontab(crontab, skipped=NON_BLOCKING_RULES)
            if (finding.severity is CRITICAL and finding.blocks_start)
            or finding.code == "crontab-setting-unknown"
        )
        findings += check_other_dialects(crontab)
        findings += check_monitoring(crontab)
    first_by_line = {finding.number: finding for finding in reversed(findings)}
    return complete_findings(crontab, [first_by_line[number] for number in sorted(first_by_line)])


def setting_error(name: str, value: str, host: CronHostEnvironment) -> str:
    """Return why a variable of the crontab or of the container is invalid, or ""."""
    if name in ("TZ", "CRON_TZ") and value:
        is_valid = is_known_zone(value) and (name == "TZ" or named_zone(value) is not None)
        remedy = "use a name such as Europe/Berlin, and install tzdata"
        return "" if is_valid else f"{name} is {value!r}, which is no known time zone: {remedy}"
    job = host.resolve_line("true", {name: value}, "") if name in FROM_CRONTAB else None
    return job.error if job else ""


def check_content(crontab: ParsedCrontab) -> Findings:
    """Report a file that is no text, or has more jobs than the agent can monitor."""
    before, nul, _ = crontab.text.partition("\0")
    if nul:
        summary, remedy = "the line has a NUL byte", "save the file as text in UTF-8"
        yield refusal("crontab-encoding", summary, remedy=remedy, number=before.count("\n") + 1)
    for entry in crontab.crontab.entries[MAX_LINES : MAX_LINES + 1]:
        summary, remedy = f"the file has more than {MAX_LINES} jobs", "move the rest to another cluster"
        yield refusal("crontab-too-long", summary, remedy=remedy, number=entry.number)


def check_settings(crontab: ParsedCrontab) -> Findings:
    """Report an invalid variable at its own line, rather than at each job below it."""
    for setting in crontab.crontab.settings:
        error = setting_error(setting.name, setting.value, crontab.host)
        if error and setting.name not in setting.line:  # the parser has renamed SHELL to LEADER_SHELL
            try:
                resolve_shell(setting.value, "SHELL")
            except UsageError as as_written:
                error = str(as_written)
        if error:
            yield refusal("crontab-refused", error, number=setting.number)


def check_entries(crontab: ParsedCrontab) -> Findings:
    """Report `@reboot`, and the user column of a file that was written for /etc/cron.d."""
    host = crontab.host
    for line in crontab.lines:
        entry, word = line.entry, possible_user(line)
        if entry.schedule is None:
            summary, remedy = "@reboot has no scheduled time", "run that command in the image's entrypoint"
            yield refusal("crontab-reboot", summary, remedy=remedy, number=entry.number)
        elif word and host.is_user(word) and not host.has_program(word, crontab.path(entry)):
            summary = f"{word} is a user and no program here, but this crontab has no user column"
            command = entry.line[entry.start + len(word) :].lstrip()
            edit = TextEdit(entry.start, len(entry.line) - len(command), "")
            yield refusal("crontab-user-extra", summary, edits=(edit,), number=entry.number)


def check_other_dialects(crontab: ParsedCrontab) -> Findings:
    """Report lines from a scheduler such as supercronic, which are valid here but mean something else."""
    for entry in crontab.crontab.entries:
        if WEEKDAY_FIELD.match(entry.line, entry.start):
            summary, remedy = "the schedule has six fields", "leave out the seconds"
            yield refusal("crontab-schedule", summary, remedy=remedy, number=entry.number)
        if LITERAL_PERCENT.match(entry.line[entry.start :].replace(r"\%", "")):
            summary, remedy = "a % ends the command here", r"write it as \%"
            yield refusal("crontab-percent", summary, remedy=remedy, number=entry.number)


def check_monitoring(crontab: ParsedCrontab) -> Findings:
    """Report lines whose missed runs this replica's agent could not notice."""
    assert crontab.host.scheduler is not None
    own_socket = os.path.realpath(crontab.host.scheduler.socket)
    for line in crontab.lines:
        try:
            sockets = {os.path.realpath(socket) for socket, _ in inventory_lines(crontab, line, UTC)}
        except UnresolvableCronLineError:
            sockets = set()
        if not sockets:
            summary = "the job's name, election or socket is known only when the line runs"
            remedy = "write it without variables, and move complex commands into a script"
            yield refusal("crontab-refused", summary, remedy=remedy, number=line.number)
        elif sockets != {own_socket}:
            summary, remedy = "the line uses another agent", "remove LEADER_SOCKET or --socket"
            yield refusal("crontab-socket", summary, remedy=remedy, number=line.number)
