"""Cron readiness: whether a node's cron can start an election's jobs, as nodes report it to each other.

`cron_detector.py` determines a node's own state, and `cron_policy.py` acts on it.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

MAX_DESCRIBED_FAULTS = 3


class CronState(StrEnum):
    """A node's ability to start one election's jobs from cron."""

    READY = "ready"
    UNKNOWN = "unknown"
    """There is no evidence either way, or `follow_cron` is off."""
    NO_LINES = "no-lines"
    NO_DAEMON = "no-daemon"
    SILENT = "silent"
    """Cron runs, but did not call a line that was surely due."""

    @property
    def is_fault(self) -> bool:
        """Whether the node is known not to be cron-ready."""
        return self in _CAUSES

    @property
    def has_lines(self) -> bool:
        """Whether the node is known to have a guarded line for the election."""
        return self not in (CronState.UNKNOWN, CronState.NO_LINES)

    def describe(self, node: str, election: str) -> str:
        """Describe a fault, naming the node."""
        return _CAUSES[self].format(node=node, election=election)


_CAUSES = {
    CronState.NO_LINES: "no crontab on {node} has a job of election {election}",
    CronState.NO_DAEMON: "cron is not running on {node}",
    CronState.SILENT: "cron on {node} did not start a due job of election {election}",
}


class HandoverBlocker(StrEnum):
    """The reason why a leader that is not cron-ready keeps leading."""

    OPERATOR = "operator"
    HOOKS = "hooks"
    GUARD = "guard"
    EXTERNAL_JOBS = "external-jobs"
    OLDER_NODE = "older-node"
    RATE_LIMIT = "rate-limit"
    NO_SUCCESSOR = "no-successor"


_BLOCKERS = {
    HandoverBlocker.OPERATOR: "an operator chose it with `leader step-down --to`",
    HandoverBlocker.HOOKS: "a hand-over would run the election's hooks",
    HandoverBlocker.GUARD: "a hand-over would stop work under `leader run` or --stop-on-loss",
    HandoverBlocker.EXTERNAL_JOBS: "it has recently run jobs that are in none of its crontabs",
    HandoverBlocker.OLDER_NODE: "another candidate runs an older version of leader",
    HandoverBlocker.RATE_LIMIT: "leadership already moved for this reason in the last 10 minutes",
    HandoverBlocker.NO_SUCCESSOR: "no other node is ready to take over the jobs",
}


@dataclass(frozen=True, slots=True)
class CronReport:
    """A node's cron readiness in one election, as published in the registry."""

    state: CronState = CronState.UNKNOWN
    ranks_last: bool = False
    blocker: HandoverBlocker | None = None
    """Set only on a leader whose hand-over is overdue."""
    silent_term: int = 0
    """The term that this node recently gave up because its cron was silent, or 0."""


@dataclass(frozen=True, slots=True)
class CronFault:
    """A candidate that cannot start an election's jobs. With a `blocker`, it leads and the jobs are lost."""

    election: str
    node: str
    state: CronState
    blocker: HandoverBlocker | None = None

    @property
    def message(self) -> str:
        """The node and the cause, and for a leader the reason why it stays."""
        cause = self.state.describe(self.node, self.election)
        if self.blocker is None:
            return cause
        return f"{cause}, and {self.node} still leads {self.election} because {_BLOCKERS[self.blocker]}"


def cron_faults(node: str, reports: Mapping[str, CronReport]) -> list[CronFault]:
    """Return a node's faults from its reports by election, leaving out elections without cron jobs."""
    return [
        CronFault(election, node, report.state, report.blocker)
        for election, report in reports.items()
        if report.state.is_fault and (report.state.has_lines or report.ranks_last or report.blocker)
    ]


def describe_cron_faults(node: str, reports: Mapping[str, CronReport]) -> str:
    """Summarize a node's most urgent faults in one line, or return "" if it has none."""
    faults = sorted(cron_faults(node, reports), key=lambda fault: fault.blocker is None)
    return "; ".join(list(dict.fromkeys(fault.message for fault in faults))[:MAX_DESCRIBED_FAULTS])


def mentions_cron_fault(summary: str, node: str, election: str) -> bool:
    """Return whether such a summary covers an election. The status schema has no other field for that."""
    causes = summary.replace(";", ",").split(", ")
    return any(state.describe(node, election) in causes for state in _CAUSES)
