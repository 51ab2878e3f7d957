"""The verdict on a list of problems, as `leader health`, `top` and the page show it."""

from enum import IntEnum

from leader.alerts.problems import CRITICAL, MAX_LISTED_NAMES, Problem, ProblemKind, ProblemReport
from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView
from leader.tui.formatting import format_age

KINDS_WITH_COMMAND = (
    ProblemKind.BARRED,
    ProblemKind.QUORUM_CHANGE,
    ProblemKind.FEATURE_DOWN,
    ProblemKind.SCAN_INCOMPLETE,
)
"""The problems whose next step a reader would not guess."""
PAST_KINDS = (ProblemKind.LOST_RUNS, ProblemKind.INCIDENT)
"""The problems that are over, and stay listed for an hour."""


class NagiosCheckSeverity(IntEnum):
    """The severity of a health check result; each value is the matching Nagios plugin exit code."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3


def verdict(view: ClusterStatusView, report: ProblemReport) -> tuple[NagiosCheckSeverity, list[str]]:
    """Return the cluster's overall health as a severity and a list of messages.

    The severity is that of the worst problem, and the messages describe the problems. If there are no
    problems, the messages name the current leaders and give the Redis quorum status.
    """
    if not report.problems:
        return NagiosCheckSeverity.OK, _healthy_summary(view)
    by_kind: dict[str, list[Problem]] = {}
    for problem in by_urgency(report):
        by_kind.setdefault(problem.key[0], []).append(problem)
    sentences = []
    for kind, problems in by_kind.items():
        sentences += [describe_problem(problem, report.now_ms) for problem in problems[:MAX_LISTED_NAMES]]
        if len(problems) > MAX_LISTED_NAMES:
            label = "failing" if kind == ProblemKind.FAILED else f"({kind})"
            sentences.append(f"{len(problems) - MAX_LISTED_NAMES} more {label}")
    return max(map(severity_of, report.problems)), list(dict.fromkeys(sentences))


def by_urgency(report: ProblemReport) -> list[Problem]:
    """Return the report's problems with the current ones before those that are over."""
    return sorted(report.problems, key=lambda problem: problem.kind in PAST_KINDS)


def severity_of(problem: Problem) -> NagiosCheckSeverity:
    """Return a problem's Nagios severity, treating an unrecognized severity as WARNING."""
    return NagiosCheckSeverity.CRITICAL if problem.severity == CRITICAL else NagiosCheckSeverity.WARNING


def describe_problem(problem: Problem, now_ms: int) -> str:
    """Describe a problem in one printable line, with its age and its crontab line or command."""
    age = f", {format_age(max(0, now_ms - problem.at_ms))}" if problem.at_ms else ""
    location = f" ({problem.location})" if problem.location else ""
    command = f" ({problem.command})" if problem.command and problem.kind in KINDS_WITH_COMMAND else ""
    return printable(f"{'job ' if problem.job else ''}{problem.message}{age}{location}{command}")


def _healthy_summary(view: ClusterStatusView) -> list[str]:
    led = [
        f"{e.election}: {'this node' if e.leader == view.node else e.leader} leads" for e in view.elections
    ]
    more = [f"{len(led) - MAX_LISTED_NAMES} more elections"] if len(led) > MAX_LISTED_NAMES else []
    return list(map(printable, [*led[:MAX_LISTED_NAMES], *more, view.verdict]))
