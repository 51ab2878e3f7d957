"""The verdict with which `leader health`, `status`, `doctor`, `top` and the web page begin."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from enum import IntEnum
from itertools import groupby
from typing import Any, NamedTuple

from leader.base.immutable import immutable
from leader.base.plurals import format_count
from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView
from leader.problems.model import CRITICAL, MAX_LISTED_NAMES, Problem, ProblemKind, ProblemReport, list_names
from leader.tui.decode import read_agent, read_problems
from leader.tui.formatting import NO_MAJORITY_CONSEQUENCE, cell, format_age
from leader.tui.table import StyledText

KINDS_WITH_COMMAND = (
    ProblemKind.BARRED,
    ProblemKind.QUORUM_CHANGE,
    ProblemKind.FEATURE_DOWN,
    ProblemKind.SCAN_INCOMPLETE,
    ProblemKind.CONFIG_REFUSED,
)
"""The problems whose next step a reader would not guess."""
PAST_KINDS = (ProblemKind.LOST_RUNS, ProblemKind.INCIDENT)
"""The problems that are over, and stay listed for an hour."""
PENDING_MESSAGE = "no verdict yet: the agent has just started or reloaded"
MUTE_STYLE = "bold yellow"


class NagiosCheckSeverity(IntEnum):
    """The severity of a health check result; each value is the matching Nagios plugin exit code."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3


SEVERITY_COLOURS = {
    NagiosCheckSeverity.OK: "green",
    NagiosCheckSeverity.WARNING: "yellow",
    NagiosCheckSeverity.CRITICAL: "red",
    NagiosCheckSeverity.UNKNOWN: "",
}


class VerdictMessage(NamedTuple):
    """One printable sentence of a verdict, and the command that shows more."""

    severity: NagiosCheckSeverity
    text: str
    command: str = ""


@immutable
class Verdict:
    """Whether anything is wrong: the status and the problems of one moment.

    Attributes:
        is_pending: Whether the agent has just started, so that it may still miss problems or invent them.
        mute: A sentence about muted alerts, or "". It does not affect the severity.
        drain: The same about a drain of this node.
    """

    view: ClusterStatusView
    report: ProblemReport
    is_pending: bool = False
    mute: str = ""
    drain: str = ""

    @classmethod
    def from_json(cls, document: Mapping[str, Any]) -> "Verdict":
        """Decode the response of `/v1/verdict`; raise ValueError if it is invalid."""
        view = read_agent(document.get("status", {}))
        mute, drain = (printable(str(document.get(key, ""))) for key in ("mute", "drain"))
        return cls(view, read_problems(document), bool(document.get("is_pending")), mute, drain)

    @property
    def problems(self) -> list[Problem]:
        """The problems to show, grouped by kind: critical ones first, and those that are over last."""
        if self.is_pending:
            return []
        problems = self.report.problems
        kinds = {kind: rank for rank, kind in enumerate(dict.fromkeys(each.key[0] for each in problems))}
        return sorted(problems, key=lambda p: (-severity_of(p), p.kind in PAST_KINDS, kinds[p.key[0]]))

    @property
    def folded_problems(self) -> list[Problem]:
        """The problems for a screen. The lost runs of all recovered jobs are one, which comes last."""
        problems = self.problems
        lost = [problem for problem in problems if problem.kind == ProblemKind.LOST_RUNS]
        others = [problem for problem in problems if problem.kind != ProblemKind.LOST_RUNS]
        return [*others, _fold_lost_runs(lost)] if len(lost) > 1 else [*others, *lost]

    @property
    def severity(self) -> NagiosCheckSeverity:
        """The severity of the worst problem."""
        if self.is_pending:
            return NagiosCheckSeverity.UNKNOWN
        return max(map(severity_of, self.report.problems), default=NagiosCheckSeverity.OK)

    @property
    def summary(self) -> str:
        """The verdict in a few words, such as "cluster prod has 2 problems"."""
        if self.is_pending:
            return PENDING_MESSAGE
        return printable(f"cluster {self.view.cluster} has {count_problems(len(self.folded_problems))}")

    @property
    def headline(self) -> str:
        """The severity and the summary."""
        return f"{self.severity.name}: {self.summary}"

    def messages(
        self, max_per_kind: int | None = MAX_LISTED_NAMES, *, fold: bool = True
    ) -> list[VerdictMessage]:
        """Describe the problems. Those of one kind beyond `max_per_kind` are only counted.

        Without `fold`, each recovered job with lost runs keeps its own message.
        """
        messages = []
        shown = self.folded_problems if fold else self.problems
        for kind, group in groupby(shown, key=lambda problem: problem.key[0]):
            problems = list(group)
            listed = problems[:max_per_kind]
            for problem in listed:
                command = "" if problem.kind in KINDS_WITH_COMMAND else printable(problem.command)
                text = describe_problem(problem, self.report.now_ms)
                messages.append(VerdictMessage(severity_of(problem), text, command))
            if more := len(problems) - len(listed):
                label = "failing" if kind == ProblemKind.FAILED else f"({printable(kind)})"
                messages.append(VerdictMessage(severity_of(problems[-1]), f"{more} more {label}"))
        return list(dict.fromkeys(messages))

    def for_election(self, election: str) -> "Verdict":
        """Return the verdict on one election, or on all if the name is empty."""
        elections = tuple(entry for entry in self.view.elections if election in ("", entry.election))
        view = replace(self.view, elections=elections)
        return replace(self, view=view, report=self.report.for_election(election))


def _fold_lost_runs(problems: list[Problem]) -> Problem:
    """Combine the lost runs of recovered jobs into one problem."""
    jobs = list(dict.fromkeys(problem.job for problem in problems))
    states = " or ".join(sorted({problem.subject for problem in problems}, reverse=True))  # missed first
    count = format_count(len(jobs), "recovered job")
    message = f"{count} had {states} runs in the last hour: {list_names(jobs)}"
    return Problem(ProblemKind.LOST_RUNS, message, command="leader jobs")


def verdict_lines(verdict: Verdict, *, with_commands: bool = False) -> Iterator[StyledText]:
    """Yield the first lines of a command's output: the headline, the problems and any mute."""
    yield StyledText(verdict.headline, f"bold {SEVERITY_COLOURS[verdict.severity]}".rstrip())
    for severity, text, command in verdict.messages():
        yield StyledText(f"- {text}", SEVERITY_COLOURS[severity])
        # Only the doctor shows commands, and it has already run the checks of these two.
        if with_commands and command not in ("", "leader doctor", "leader status"):
            yield StyledText(f"      do:  {command}")
    if verdict.mute:
        yield cell(verdict.mute, MUTE_STYLE)


def count_problems(count: int) -> str:
    """Return "no problems", "1 problem", "2 problems" and so on."""
    return "1 problem" if count == 1 else f"{count or 'no'} problems"


def severity_of(problem: Problem) -> NagiosCheckSeverity:
    """Return a problem's Nagios severity, treating an unrecognized severity as WARNING."""
    return NagiosCheckSeverity.CRITICAL if problem.severity == CRITICAL else NagiosCheckSeverity.WARNING


def describe_problem(problem: Problem, now_ms: int) -> str:
    """Describe a problem in one printable line, with its age, its crontab line or command, and a forecast."""
    age = f", {format_age(max(0, now_ms - problem.at_ms))}" if problem.at_ms else ""
    notes = "; ".join(filter(None, (problem.location, problem.forecast)))
    location = f" ({notes})" if notes else ""
    command = f" ({problem.command})" if problem.command and problem.kind in KINDS_WITH_COMMAND else ""
    message = problem.message + (NO_MAJORITY_CONSEQUENCE if problem.kind == ProblemKind.NO_MAJORITY else "")
    return printable(f"{'job ' if problem.job else ''}{message}{age}{location}{command}")


def verdict_sentences(verdict: Verdict, *, fold: bool = True) -> list[str]:
    """Describe the problems or, if there are none, the leaders and the Redis servers."""
    if verdict.severity is not NagiosCheckSeverity.OK:
        return [message.text for message in verdict.messages(fold=fold)]
    view = verdict.view
    led = [
        f"{entry.election}: {'this node' if entry.leader == view.node else entry.leader} leads"
        for entry in view.elections
        if entry.leader
    ]
    more = [f"{len(led) - MAX_LISTED_NAMES} more elections"] if len(led) > MAX_LISTED_NAMES else []
    return list(map(printable, [*led[:MAX_LISTED_NAMES], *more, view.verdict]))
