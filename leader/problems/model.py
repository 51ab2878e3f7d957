"""The list of problems that `leader health`, `top`, the page, the metrics and notifications share.

These classes are the JSON of `/v1/problems`. `problem_rules.py` computes the list.
"""

from collections.abc import Mapping
from dataclasses import fields, replace
from enum import StrEnum
from typing import Any

from leader.base.immutable import immutable

WARNING, CRITICAL = "warning", "critical"
MAX_LISTED_NAMES = 3
REFUSAL_CODES = ("crontab-refused", "crontab-no-command")
"""The doctor's findings for a line that its guard rejects. A problem's `subject` begins with the code."""


class ProblemKind(StrEnum):
    """The types of problems that an agent reports. Clients must tolerate unknown types from newer agents."""

    NO_MAJORITY = "no-majority"
    NO_LEADER = "no-leader"
    LEADER_NOT_READY = "leader-not-ready"
    SERVER_DOWN = "server-down"
    PAUSED = "paused"
    UNFIT = "unfit"
    BARRED = "barred"
    UNDELIVERED = "undelivered"
    FAILED = "failed"
    STOPPED = "stopped"
    INTERRUPTED = "interrupted"
    MISSED = "missed"
    STUCK = "stuck"
    LOST_RUNS = "lost-runs"
    CRON_DOWN = "cron-down"
    DRIFT = "drift"
    CRONTAB = "crontab"
    USER_REFUSED = "user-refused"
    STORAGE = "storage"
    JOB_LIMIT = "job-limit"
    INCIDENT = "incident"
    UNCERTAIN_RUNS = "uncertain-runs"
    NO_JOBS = "no-jobs"
    QUORUM_CHANGE = "quorum-change"
    FEATURE_DOWN = "feature-down"
    SCAN_INCOMPLETE = "scan-incomplete"
    LATE_START = "late-start"
    CONFIG_REFUSED = "config-refused"
    NO_SPARE = "no-spare"
    SERVICE_DOWN = "service-down"
    SERVICE_MOVED = "service-moved"


FAILURE_KINDS = (ProblemKind.FAILED, ProblemKind.STOPPED, ProblemKind.INTERRUPTED, ProblemKind.MISSED)
SERVICE_KINDS = (ProblemKind.SERVICE_DOWN, ProblemKind.SERVICE_MOVED)
EVENT_KINDS = (
    ProblemKind.UNCERTAIN_RUNS,
    ProblemKind.NO_JOBS,
    ProblemKind.LATE_START,
    ProblemKind.SERVICE_MOVED,
)
"""Events cause one notification. They are never listed and have no recovery."""
LOCAL_KINDS = (ProblemKind.NO_MAJORITY, ProblemKind.STORAGE)
"""Only the affected node sees these, and it sends them without Redis. Their messages say "this node"."""
NODE_FAULT_KINDS = (
    ProblemKind.BARRED,
    ProblemKind.QUORUM_CHANGE,
    ProblemKind.UNDELIVERED,
    ProblemKind.FEATURE_DOWN,
    ProblemKind.SCAN_INCOMPLETE,
    ProblemKind.CONFIG_REFUSED,
    ProblemKind.NO_SPARE,
)
"""The problems of `node_problems.py`. Agents of version 0.2 raise no alerts for them."""
NEWER_KINDS = (*NODE_FAULT_KINDS, ProblemKind.LATE_START)
"""The kinds whose alerts version 0.2 must neither see nor send."""
V3_ALERT_KINDS = (ProblemKind.CONFIG_REFUSED, ProblemKind.USER_REFUSED)
"""The kinds of the third alert table, which version 0.3 must neither see nor send."""
V4_ALERT_KINDS = (ProblemKind.NO_SPARE, *SERVICE_KINDS)
"""The kinds of the fourth alert table, which version 0.4 must neither see nor send."""


@immutable
class Problem:
    """A fault that needs an operator's attention, such as a failed job.

    `manual/schemas/problems.json` describes the fields. Those that do not apply are empty.
    """

    kind: str
    message: str
    severity: str = WARNING
    election: str = ""
    job: str = ""
    node: str = ""
    subject: str = ""
    location: str = ""
    detail: str = ""
    command: str = ""
    run: str = ""
    at_ms: int = 0

    @property
    def key(self) -> tuple[str, ...]:
        """The deduplication key for alerts. For example, all failures of one job share a key."""
        if (
            self.kind in SERVICE_KINDS
        ):  # the alert stays open while the service fails on one node after another
            return str(ProblemKind.SERVICE_DOWN), self.election, "", "", ""
        kind = ProblemKind.FAILED if self.kind in FAILURE_KINDS else self.kind
        return str(kind), self.election, self.job, self.node, self.subject

    @property
    def forecast(self) -> str:
        """Whether a missed run will start late, or "". The format is closed, so this is its `detail`."""
        return self.detail if self.kind == ProblemKind.MISSED else ""

    @property
    def fault(self) -> str:
        """The message without its advice and its notes on the current state, for a problem that has ended."""
        fault = self.message.partition("; ")[0]
        if fault.count("(") > fault.count(")"):
            fault = fault.rpartition(" (")[0]
        # In the other kinds, a colon introduces the cause.
        has_advice = self.kind in (ProblemKind.JOB_LIMIT, ProblemKind.BARRED, ProblemKind.STORAGE)
        return fault.partition(": ")[0] if has_advice else fault

    @classmethod
    def from_json(cls, document: Mapping[str, Any]) -> "Problem":
        """Decode a problem, ignoring unknown fields; raise KeyError or TypeError if it is invalid."""
        if not all(isinstance(document[field.name], field.type) for field in fields(cls)):  # type: ignore[arg-type]  # str or int
            raise TypeError("a problem has a field of the wrong type")
        return cls(*(document[field.name] for field in fields(cls)))


@immutable
class ProblemReport:
    """The problems that one node sees, critical ones first. `now_ms` is its Unix time."""

    node: str
    now_ms: int
    problems: tuple[Problem, ...] = ()

    def for_election(self, election: str) -> "ProblemReport":
        """Return a report with only the problems of `election` and those that belong to no election.

        If `election` is empty, all problems are kept.
        """
        selected = (problem for problem in self.problems if problem.election in ("", election))
        return replace(self, problems=tuple(selected)) if election else self

    @classmethod
    def from_json(cls, document: Mapping[str, Any]) -> "ProblemReport":
        """Decode a report; raise KeyError or TypeError if it is invalid."""
        return cls(document["node"], document["now_ms"], tuple(map(Problem.from_json, document["problems"])))


def list_names(names: list[str]) -> str:
    """Format names as a short list, such as "a, b, c and 2 more"."""
    more = len(names) - MAX_LISTED_NAMES
    return ", ".join(names[:MAX_LISTED_NAMES]) + (f" and {more} more" if more > 0 else "")


class AlertResolution(StrEnum):
    """The way in which a problem ended."""

    RECOVERED = "recovered"
    CLEARED = "cleared"
    REMOVED = "removed"
