"""The sentences and colours in which the screens show a verdict."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import groupby
from typing import NamedTuple

from leader.base.durations import parse_duration_ms
from leader.base.plurals import MAX_LISTED_NAMES, format_count
from leader.base.sanitize import printable
from leader.base.sentence import reword
from leader.base.snapshot import ClusterStatusView
from leader.display.formatting import (
    NO_MAJORITY_CONSEQUENCE,
    NOTE_STYLE,
    cell,
    format_age,
    has_only_default,
    short_duration,
)
from leader.display.short_names import ShortNames
from leader.display.table import StyledText
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from leader.problems.verdict import NagiosCheckSeverity, Verdict, severity_of

SEVERITY_COLOURS = {
    NagiosCheckSeverity.OK: "green",
    NagiosCheckSeverity.WARNING: "yellow",
    NagiosCheckSeverity.CRITICAL: "red",
    NagiosCheckSeverity.UNKNOWN: "",
}


class VerdictMessage(NamedTuple):
    """One printable sentence of a verdict, and its remedy."""

    severity: NagiosCheckSeverity
    text: str
    problem: Problem | None = None
    """None if the message only counts further problems like the one before it."""
    details: tuple[str, ...] = ()
    """For a lost majority, why each Redis server has no vote."""
    remedy: str = ""
    """What to do: a command or a short instruction. It is empty only if `problem` is None."""

    @property
    def style(self) -> str:
        """The colour of the severity, in bold unless the problem is over."""
        colour = SEVERITY_COLOURS[self.severity]
        return f"bold {colour}" if self.problem and not self.problem.properties.is_past else colour

    def terminal_text(self, view: ClusterStatusView) -> str:
        """Return the sentence with local times and short node names, and without the only election."""
        text = self.text
        if self.problem and self.problem.kind == ProblemKind.SERVER_DOWN:
            # Its note counts the remaining nodes and servers, which every screen shows below it.
            text = printable(replace(self.problem.without_remedy(), note="").message)
        if has_only_default(view.elections):
            text = reword(text, election=lambda _name: "")
        return ShortNames.of(view).render(text)


def verdict_messages(
    verdict: Verdict, max_per_kind: int | None = MAX_LISTED_NAMES, *, fold: bool = True
) -> list[VerdictMessage]:
    """Describe the problems. Those of one kind beyond `max_per_kind` are only counted.

    Without `fold`, each problem that `Verdict.folded_problems` combines keeps its own message.
    """
    messages = []
    shown = verdict.folded_problems if fold else verdict.problems
    # A key begins with the kind, and is "failed" for all the ways in which a run can fail.
    for kind, group in groupby(shown, key=lambda problem: problem.key[0]):
        problems = list(group)
        listed = problems[:max_per_kind]
        for problem in listed:
            text = _describe_fault(problem.without_remedy(), verdict.report.now_ms)
            # Folding has removed the problems of the single servers, so they return as details.
            details = _server_faults(verdict) if fold and kind == ProblemKind.NO_MAJORITY else ()
            remedy = printable(problem.remedy)
            messages.append(VerdictMessage(severity_of(problem), text, problem, details, remedy))
        if more := len(problems) - len(listed):
            rest = f"{more} more ({printable(kind)})"
            if kind == ProblemKind.FAILED:
                rest = format_count(more, "more failing job")
            messages.append(VerdictMessage(severity_of(problems[-1]), f"and {rest}"))
    # Two problems can have the same words, as for a node that is rejected in two elections.
    return list({message.text: message for message in messages}.values())


def _server_faults(verdict: Verdict) -> tuple[str, ...]:
    servers = (each for each in verdict.problems if each.kind == ProblemKind.SERVER_DOWN)
    return tuple(printable(each.without_remedy().message) for each in servers)


def verdict_lines(verdict: Verdict) -> Iterator[StyledText]:
    """Yield the first lines of a command's output: the headline, the problems and any reminders."""
    yield StyledText(verdict.headline, f"bold {SEVERITY_COLOURS[verdict.severity]}".rstrip())
    names = ShortNames.of(verdict.view)
    advised_kinds = set()
    for message in verdict_messages(verdict):
        yield from message_lines(message, verdict.view)
        # The remedies of one kind differ mostly in a name, and would push the tables off the screen.
        if message.problem and message.problem.key[0] not in advised_kinds:
            advised_kinds.add(message.problem.key[0])
            yield names.cell("do: " + message.remedy).after("  ")
    if verdict.reminders:
        yield cell(verdict.reminders, NOTE_STYLE)


def message_lines(message: VerdictMessage, view: ClusterStatusView) -> Iterator[StyledText]:
    """Yield a message as a list item, with its details and without its remedy."""
    if message.problem is None:
        yield StyledText(message.text, NOTE_STYLE, marker="  ")
        return
    yield StyledText(message.terminal_text(view), message.style, message.text, marker="- ")
    yield from (ShortNames.of(view).cell(detail).after("  ") for detail in message.details)


def describe_problem(problem: Problem, now_ms: int) -> str:
    """Describe a problem in one printable line that has no remedy below it, so with its advice or command."""
    return _describe_fault(problem, now_ms) + command_note(problem)


def command_note(problem: Problem) -> str:
    """Return a problem's command in parentheses if a reader would not guess it, or else ""."""
    return printable(f" ({problem.command})") if problem.command and problem.properties.shows_command else ""


def _describe_fault(problem: Problem, now_ms: int) -> str:
    """Return a problem's message with its age, its crontab line and a forecast."""
    has_age = problem.at_ms and problem.kind != ProblemKind.SLOW
    age = f", {format_age(max(0, now_ms - problem.at_ms))}" if has_age else ""
    notes = "; ".join(filter(None, (problem.location, problem.forecast)))
    location = f" ({notes})" if notes else ""
    if problem.kind == ProblemKind.NO_MAJORITY:
        problem = replace(problem, fault=problem.fault + NO_MAJORITY_CONSEQUENCE)
    return printable(("job " if problem.job else "") + current_message(problem, now_ms) + age + location)


def current_message(problem: Problem, now_ms: int) -> str:
    """Return a problem's message for a screen.

    The message of a slow run names only its limit, so that its alert stays the same. Hours later, "still
    running after 30s" would mislead. The run passed that limit at `at_ms`, which gives its present age.
    """

    def with_age(limit: str) -> str:
        age_ms = parse_duration_ms(limit) + max(0, now_ms - problem.at_ms)
        return f"{short_duration(age_ms)}, expected within {limit}"

    return reword(problem.for_screen().message, limit=with_age)
