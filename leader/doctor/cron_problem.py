"""The result type of the crontab rules."""

from collections.abc import Iterable
from dataclasses import dataclass

from leader.cron.shell_parser import TextEdit
from leader.doctor import FindingSeverity


@dataclass(frozen=True)
class CrontabProblem:
    """A problem in a crontab line (0 for the whole file), with a fix as text, edits or both."""

    severity: FindingSeverity
    code: str
    number: int
    summary: str
    impact: str
    remedy: str = ""
    edits: tuple[TextEdit, ...] = ()


def apply_edits(line: str, edits: Iterable[TextEdit]) -> str:
    """Apply edits to a line, skipping any that overlaps an earlier one."""
    pieces, at = [], 0
    for edit in sorted(set(edits), key=lambda edit: (edit.start, edit.end > edit.start, -edit.end)):
        if edit.start >= at:
            pieces += [line[at : edit.start], edit.text]
            at = edit.end
    return "".join([*pieces, line[at:]])
