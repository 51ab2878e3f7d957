"""Diagnostic rules for a node, its Redis servers, the other nodes and crontabs.

The rules evaluate facts that other modules collect; their only I/O is reading crontabs and looking up
programs and users. The text of a finding must be enough to fix the problem.

Read `instances.py` first. With `nodes.py` and `this_node.py`, it has the rules for the cluster, whose facts
`cli/doctor.py` collects. `cron/` has the rules for crontabs.

The doctor probes the cluster itself, because the agent may be down or wrong. So both usually notice a stopped
server. A rule therefore gives its finding the `ProblemKey` of the agent's problem, and the report says each
thing once. The JSON and the exit code always have all findings.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import field
from enum import StrEnum
from typing import NamedTuple

from leader.base.immutable import immutable
lazy from leader.base.shell_parser import TextEdit
lazy from leader.problems.model import Problem

THIS_NODE = "(this node)"
"""Stands for the local agent's node in a `ProblemKey`. No node can have this name."""


class FindingSeverity(StrEnum):
    """The severity of a finding: informational, a risk, or an actual failure."""

    INFO = "info"
    WARNING = "warning"
    CRITICAL = "critical"


INFO, WARNING, CRITICAL = FindingSeverity


class ProblemKey(NamedTuple):
    """Selects problems of the agent's verdict. A field that is None matches any value."""

    kind: str
    election: str | None = None
    node: str | None = None
    """Any one of the problem's nodes."""
    subject: str | None = None
    variant: str | None = None

    def matches(self, problem: Problem, this_node: str) -> bool:
        """Return whether this key selects a problem that the agent of `this_node` reports."""
        node = this_node if self.node == THIS_NODE else self.node
        return (
            self.kind == problem.kind
            and self.election in (None, problem.election)
            and node in (None, problem.node, *problem.nodes)
            and self.subject in (None, problem.subject)
            and self.variant in (None, problem.variant)
        )


@immutable
class DoctorFinding:
    """A diagnostic result: the observation (`summary`), its impact (`why`) and the fix (`remedy`).

    `code` names the rule, such as `instance-replica`, and stays the same over versions.
    """

    severity: FindingSeverity
    code: str
    summary: str
    why: str
    remedy: str = ""
    edits: Sequence[TextEdit] = ()
    """The correction of a crontab line. `complete_findings` appends the corrected line to the remedy."""
    file: str = ""
    number: int = 0
    """The line of the crontab `file`, or 0 for all of it."""
    blocks_start: bool = True
    """Whether `leader cron` refuses the crontab if this is critical. An upgrade must not stop a container."""
    restates: Sequence[ProblemKey] = field(default=(), compare=False)
    """The problems about the same fault. The report shows them, with this finding's impact and code."""
    replaces: Sequence[ProblemKey] = field(default=(), compare=False)
    """The problems of which this finding knows more, such as the line's text. It is shown in their place."""

    @property
    def what(self) -> str:
        """The observation, after the crontab's file and line if it has them."""
        location = f"{self.file}:{self.number}" if self.number else self.file
        return f"{location}: {self.summary}" if self.file else self.summary

    def to_json(self) -> dict[str, str]:
        """Return the public fields."""
        return {name: getattr(self, name) for name in ("severity", "code", "what", "why", "remedy")}


type Findings = Iterator[DoctorFinding]


def needs_attention(findings: Iterable[DoctorFinding]) -> bool:
    """Return whether any finding is a warning or critical."""
    return any(finding.severity is not INFO for finding in findings)
