"""Diagnostic rules for a node, its Redis servers, the other nodes and crontabs.

The rules evaluate facts that other modules collect; their only I/O is reading crontabs and looking up
programs and users. The text of a finding must be enough to fix the problem.

`cron/` has the rules for crontabs. `instances.py`, `nodes.py` and `this_node.py` have
the rules for the cluster, and `cli/doctor.py` collects their facts. `known_problems.py` relates the findings
to the problems of the agent.
"""

from collections.abc import Iterable
from dataclasses import field
from enum import StrEnum
from typing import NamedTuple

from leader.base.immutable import immutable


class FindingSeverity(StrEnum):
    """The severity of a finding: informational, a risk, or an actual failure."""

    INFO = "info"
    WARNING = "warning"
    CRITICAL = "critical"


class FindingLine(NamedTuple):
    """The parts of the observation in a finding about one crontab line."""

    file: str
    number: int
    summary: str


@immutable
class DoctorFinding:
    """A diagnostic result: the observation (`what`), its impact (`why`) and the fix (`remedy`).

    `code` names the rule, such as `instance-replica`, and stays the same over versions.
    """

    severity: FindingSeverity
    code: str
    what: str
    why: str
    remedy: str
    line: FindingLine | None = field(default=None, compare=False)
    subject: str = field(default="", compare=False)
    """The name of its server, node, election, safeguard or crontab, if `known_problems.py` compares it."""

    def to_json(self) -> dict[str, str]:
        """Return the public fields."""
        return {name: getattr(self, name) for name in ("severity", "code", "what", "why", "remedy")}


def needs_attention(findings: Iterable[DoctorFinding]) -> bool:
    """Return whether any finding is a warning or critical."""
    return any(finding.severity is not FindingSeverity.INFO for finding in findings)
