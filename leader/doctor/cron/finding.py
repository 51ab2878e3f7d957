"""The result type of the crontab rules, and helpers for their messages."""

from collections.abc import Iterable

from leader.base.immutable import immutable
from leader.base.plurals import MAX_DETAILED_NAMES, list_names
from leader.base.shell_parser import TextEdit
from leader.doctor import FindingSeverity
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab

CRITICAL, WARNING, INFO = FindingSeverity.CRITICAL, FindingSeverity.WARNING, FindingSeverity.INFO
USUAL_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@immutable
class CrontabFinding:
    """A finding found in a crontab, with a suggested fix as advice, text edits or both.

    Line number 0 means that the finding concerns the whole file.
    """

    severity: FindingSeverity
    code: str
    number: int
    summary: str
    impact: str
    remedy: str = ""
    edits: tuple[TextEdit, ...] = ()
    blocks_start: bool = True
    """Whether `leader cron` refuses the crontab if this is critical. An upgrade must not stop a container."""


def missing_program_severity(crontab: ParsedCrontab) -> FindingSeverity:
    """Return the highest severity that does not change the doctor's exit code.

    The application may be deployed after its crontab, or this may be a build machine.
    """
    return WARNING if crontab.host.is_deploy_check else INFO


def apply_edits(line: str, edits: Iterable[TextEdit]) -> str:
    """Apply edits to a line, skipping any that overlaps an earlier one."""
    pieces, offset = [], 0
    for edit in sorted(set(edits), key=lambda edit: (edit.start, edit.end > edit.start, -edit.end)):
        if edit.start >= offset:
            pieces += [line[offset : edit.start], edit.text]
            offset = edit.end
    return "".join([*pieces, line[offset:]])


def format_line_numbers(lines: list[CrontabLine]) -> str:
    """Return a phrase such as `lines 2, 5`."""
    numbers = list_names([str(line.entry.number) for line in lines], MAX_DETAILED_NAMES)
    return f"line {numbers}" if len(lines) == 1 else f"lines {numbers}"
