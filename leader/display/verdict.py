"""The sentences and colours in which the screens show a verdict."""

import re
from collections.abc import Iterator
from dataclasses import replace
from itertools import groupby
from typing import NamedTuple

from leader.base.durations import parse_duration_ms
from leader.base.plurals import MAX_LISTED_NAMES, format_count
from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView
from leader.display.formatting import (
    DEFAULT_ELECTION,
    NO_MAJORITY_CONSEQUENCE,
    NOTE_STYLE,
    cell,
    format_age,
    has_only_default,
    short_duration,
)
from leader.display.local_time import with_local_times
from leader.display.table import StyledText
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from leader.problems.remedies import remedy_of
from leader.problems.verdict import NagiosCheckSeverity, Verdict, severity_of

SEVERITY_COLOURS = {
    NagiosCheckSeverity.OK: "green",
    NagiosCheckSeverity.WARNING: "yellow",
    NagiosCheckSeverity.CRITICAL: "red",
    NagiosCheckSeverity.UNKNOWN: "",
}

SLOW_RUN_LIMIT = r"(: still .+ after )((?:\d{1,4}(?:ms|[dhms]))+)"
"""The limit in the message of `describe_slow_run`. The JSON of a problem has no field for it."""


class VerdictMessage(NamedTuple):
    """One printable sentence of a verdict, and the command that shows more."""

    severity: NagiosCheckSeverity
    text: str
    command: str = ""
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
        """Return the sentence with local times, and without the name of the only election."""
        text = with_local_times(self.text)
        if self.problem and self.problem.kind == ProblemKind.NO_LEADER and has_only_default(view.elections):
            return text.replace(f" {DEFAULT_ELECTION}", "", 1)
        return text


def verdict_messages(
    verdict: Verdict, max_per_kind: int | None = MAX_LISTED_NAMES, *, fold: bool = True
) -> list[VerdictMessage]:
    """Describe the problems. Those of one kind beyond `max_per_kind` are only counted.

    Without `fold`, each problem that `Verdict.folded_problems` combines keeps its own message.
    """
    messages = []
    shown = verdict.folded_problems if fold else verdict.problems
    for kind, group in groupby(shown, key=lambda problem: problem.key[0]):
        problems = list(group)
        listed = problems[:max_per_kind]
        for problem in listed:
            command = "" if problem.properties.shows_command else printable(problem.command)
            text = describe_problem(problem, verdict.report.now_ms)
            details = _server_faults(verdict) if fold and kind == ProblemKind.NO_MAJORITY else ()
            remedy = printable(remedy_of(problem))
            messages.append(VerdictMessage(severity_of(problem), text, command, problem, details, remedy))
        if more := len(problems) - len(listed):
            is_failure = kind == ProblemKind.FAILED
            rest = (
                format_count(more, "more failing job") if is_failure else f"{more} more ({printable(kind)})"
            )
            messages.append(VerdictMessage(severity_of(problems[-1]), f"and {rest}"))
    return list({message.text: message for message in messages}.values())


def _server_faults(verdict: Verdict) -> tuple[str, ...]:
    return tuple(printable(each.message) for each in verdict.problems if each.kind == ProblemKind.SERVER_DOWN)


def verdict_lines(
    verdict: Verdict, *, with_commands: bool = False, with_details: bool = True
) -> Iterator[StyledText]:
    """Yield the first lines of a command's output: the headline, the problems and any reminders."""
    yield StyledText(verdict.headline, f"bold {SEVERITY_COLOURS[verdict.severity]}".rstrip())
    for message in verdict_messages(verdict):
        if message.problem is None:
            yield StyledText(f"  {message.text}", NOTE_STYLE)
            continue
        yield StyledText(f"- {message.terminal_text(verdict.view)}", message.style, f"- {message.text}")
        if with_details:
            yield from (StyledText(f"  {detail}") for detail in message.details)
        # Only the doctor shows commands, and it has already run the checks of these two.
        if with_commands and message.command not in ("", "leader doctor", "leader status"):
            yield StyledText(f"      do:  {message.command}")
    if verdict.reminders:
        yield cell(verdict.reminders, NOTE_STYLE)


def describe_problem(problem: Problem, now_ms: int) -> str:
    """Describe a problem in one printable line, with its age, its crontab line or command, and a forecast."""
    has_age = problem.at_ms and problem.kind != ProblemKind.SLOW
    age = f", {format_age(max(0, now_ms - problem.at_ms))}" if has_age else ""
    notes = "; ".join(filter(None, (problem.location, problem.forecast)))
    location = f" ({notes})" if notes else ""
    command = f" ({problem.command})" if problem.command and problem.properties.shows_command else ""
    if problem.kind == ProblemKind.NO_MAJORITY:
        problem = replace(problem, fault=problem.fault + NO_MAJORITY_CONSEQUENCE)
    return printable(
        f"{'job ' if problem.job else ''}{current_message(problem, now_ms)}{age}{location}{command}"
    )


def current_message(problem: Problem, now_ms: int) -> str:
    """Return a problem's message for a screen.

    The message of a slow run names only its limit, so that its alert stays the same. Hours later, "still
    running after 30s" would mislead. The run passed that limit at `at_ms`, which gives its present age.
    """

    def with_age(found: re.Match[str]) -> str:
        age_ms = parse_duration_ms(found[2]) + max(0, now_ms - problem.at_ms)
        return f"{found[1]}{short_duration(age_ms)}, expected within {found[2]}"

    if problem.kind != ProblemKind.SLOW:
        return problem.message
    return re.sub(SLOW_RUN_LIMIT, with_age, problem.message)


def verdict_sentences(verdict: Verdict, *, is_terminal: bool = False) -> list[str]:
    """Describe the problems or, if there are none, the leaders and the Redis servers."""
    view = verdict.view
    if verdict.severity is not NagiosCheckSeverity.OK:
        # A monitoring system may search for one job or server, so only a terminal gets the problems folded.
        messages = verdict_messages(verdict, fold=is_terminal)
        return [message.terminal_text(view) if is_terminal else message.text for message in messages]
    names_election = not (is_terminal and has_only_default(view.elections))
    led = [
        (f"{entry.election}: " if names_election else "")
        + f"{'this node' if entry.leader == view.node else entry.leader} leads"
        for entry in view.elections
        if entry.leader
    ]
    more = [f"{len(led) - MAX_LISTED_NAMES} more elections"] if len(led) > MAX_LISTED_NAMES else []
    return list(map(printable, [*led[:MAX_LISTED_NAMES], *more, view.verdict]))
