"""The one-line output of `leader health` and `/health`, as a pure function of the read model.

It follows the Monitoring Plugins convention: OK, WARNING, CRITICAL and UNKNOWN are 0 to 3, and `|` is
followed by `label=value[unit];warn;crit;min;max`. A standby node that leads nothing is healthy.

Source: Monitoring Plugins Development Guidelines, "Plugin Output" and "Performance data".
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import product

from leader.base.plurals import MAX_LISTED_NAMES, format_count
from leader.base.sanitize import printable
from leader.base.sentence import Sentence
from leader.base.snapshot import ClusterStatusView
from leader.display.formatting import has_only_default
from leader.display.short_names import ShortNames
from leader.display.verdict import VerdictMessage, command_note, verdict_messages
from leader.problems.verdict import NagiosCheckSeverity, Verdict

MAX_TEXT_CHARS = 200
"""The limit before the performance data. The text must fit into a text message or a cell of a dashboard."""
REMINDERS_OMITTED = "reminders: leader status"


def evaluate_health(verdict: Verdict, *, is_terminal: bool = False) -> tuple[NagiosCheckSeverity, str]:
    """Return the overall severity and the line to print for the monitoring system."""
    # A check must give a result. If it has waited in vain, it reports what the agent knows so far.
    report = replace(verdict.report, problems=tuple(each.for_pager() for each in verdict.report.problems))
    verdict = replace(verdict, report=report, is_pending=False)
    severity, room = verdict.severity, _room_for_summary(verdict.severity)
    summarize = _healthy_summaries if severity is NagiosCheckSeverity.OK else _problem_summaries
    summary = ""
    for parts in summarize(verdict, is_terminal=is_terminal):
        if len(summary := "; ".join(filter(None, parts))) <= room:
            break
    return severity, format_plugin_output(severity, summary, _performance_data(verdict.view))


def format_plugin_output(severity: NagiosCheckSeverity, summary: str, performance: Iterable[str] = ()) -> str:
    """Format a health check result as one line of Nagios plugin output.

    Any `|` in `summary` becomes `/`, because Nagios reads the text after `|` as performance data.
    """
    text = _prefix(severity) + _cut(printable(summary).replace("|", "/"), _room_for_summary(severity))
    return " ".join([text, "|", *performance]) if performance else text


def _prefix(severity: NagiosCheckSeverity) -> str:
    return f"LEADER {severity.name} - "


def _room_for_summary(severity: NagiosCheckSeverity) -> int:
    return MAX_TEXT_CHARS - len(_prefix(severity) + " ")  # a space precedes the bar


def _cut(text: str, max_chars: int) -> str:
    return text if len(text) <= max_chars else f"{text[: max_chars - len('...')].rstrip()}..."


def _healthy_summaries(verdict: Verdict, *, is_terminal: bool) -> Iterator[Sequence[str]]:
    """Yield the parts of ever shorter summaries. A reminder matters more than the leaders' names.

    The leaders appear as "default: web1.example.com leads", then as "default: web1 leads", then as
    "1 election with a leader", and then not at all. A terminal gets short names from the start, and no name
    for the only election. The view's `verdict` is the agent's sentence about the Redis servers.
    """
    view = verdict.view
    names_election = not (is_terminal and has_only_default(view.elections))
    led = []
    for entry in (each for each in view.elections if each.leader):
        leads = Sentence(t"this node leads" if entry.leader == view.node else t"{entry.leader:node} leads")
        led.append(printable(f"{entry.election}: " if names_election else "") + printable(leads))
    more = [f"{len(led) - MAX_LISTED_NAMES} more elections"] if len(led) > MAX_LISTED_NAMES else []
    parts = [*led[:MAX_LISTED_NAMES], *more, printable(view.verdict), verdict.reminders]
    if not is_terminal:
        yield parts
    yield list(map(ShortNames.of(view).shorten, parts))
    yield f"{format_count(len(led), 'election')} with a leader", printable(view.verdict), verdict.reminders
    yield [verdict.reminders]


def _problem_summaries(verdict: Verdict, *, is_terminal: bool) -> Iterator[Sequence[str]]:
    """Yield the parts of ever shorter summaries, of which the caller takes the first that fits.

    They give up, in turn: unfolded problems, exact names, all advice but the worst problem's, and problems.
    """
    view, reminders = verdict.view, verdict.reminders
    if not is_terminal:
        # A monitoring system may search for one job or server, so the problems are not folded if they fit.
        yield [*(_with_advice(each, each.text) for each in verdict_messages(verdict, fold=False)), reminders]
    messages = verdict_messages(verdict)
    texts = [each.terminal_text(view) if is_terminal else each.text for each in messages]
    advised = list(map(_with_advice, messages, texts, strict=True))
    # Only a lost majority has details: the fault of each server. If there is just one, it is the cause.
    # It is then appended, and if the line gets too long, the advice is dropped to make room for it.
    if len(messages[0].details) == 1:
        with_cause = texts[0] + ": " + messages[0].details[0]
        yield [_with_advice(messages[0], with_cause), *advised[1:], reminders]
        texts[0] = advised[0] = with_cause
    if not is_terminal:
        yield [*advised, reminders]
    shorten = ShortNames.of(view).shorten
    texts, advised = list(map(shorten, texts)), list(map(shorten, advised))
    yield [*advised, reminders]
    yield [advised[0], *texts[1:], reminders]
    # A message without a problem only counts others, as in "and 2 more". They are counted anew below.
    listed = [text for message, text in zip(messages, texts, strict=True) if message.problem]
    yield from _with_fewer_problems(verdict, listed, advised_worst=advised[0])


def _with_fewer_problems(verdict: Verdict, listed: list[str], advised_worst: str) -> Iterator[Sequence[str]]:
    """Yield summaries that omit ever more of the last problems, and count them. The last one always fits."""
    hint = REMINDERS_OMITTED if verdict.reminders else ""
    for count in range(len(listed), 0, -1):
        for worst, reminders in product((advised_worst, listed[0]), (verdict.reminders, hint)):
            yield [worst, *listed[1:count], _count_omitted(verdict, count), reminders]
    end = "".join(f"; {part}" for part in (_count_omitted(verdict, 1), hint) if part)
    yield [_cut(listed[0], _room_for_summary(verdict.severity) - len(end)) + end]


def _count_omitted(verdict: Verdict, listed: int) -> str:
    omitted = len(verdict.folded_problems) - listed
    return f"and {format_count(omitted, 'more problem')}" if omitted else ""


def _with_advice(message: VerdictMessage, text: str) -> str:
    """Append a problem's own advice or command. A general remedy would take the room of another problem."""
    if (problem := message.problem) is None:
        return text
    advice = "" if problem.without_remedy() is problem else "; " + problem.advice
    return text + printable(advice) + command_note(problem)


def _performance_data(agent: ClusterStatusView) -> list[str]:
    """Return the values for graphs. `instances=2;3:;2:;0;3` warns below 3 votes, and is critical below 2."""
    total = len(agent.instances)
    voting = sum(instance.votes for instance in agent.instances)
    trips = [instance.round_trip_ms for instance in agent.instances if instance.round_trip_ms is not None]
    led = [election for election in agent.elections if election.remaining_ms]  # this node holds their leases
    values = [
        f"instances={voting};{total}:;{agent.majority}:;0;{total}",
        f"leaderless={sum(not e.leader for e in agent.elections)};;0;0;{len(agent.elections)}",
        f"led={len(led)};;;0;{len(agent.elections)}",
        f"nodes={len(agent.nodes)};;;0",
    ]
    if led:
        remaining_s = min(election.remaining_ms for election in led) / 1000
        values.append(f"lease_remaining={remaining_s:.3f}s;;;0;{agent.lease_ms / 1000:g}")
    if trips:
        values.append(f"round_trip={max(trips) / 1000:.6f}s;;;0")
    return values
