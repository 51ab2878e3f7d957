"""The header of `leader top`, which shows who leads and whether the cluster is healthy."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import field, replace
from enum import IntEnum, auto
from itertools import islice, zip_longest
from typing import NamedTuple

from rich.cells import cell_len

from leader.base.immutable import immutable
from leader.base.plurals import format_count, list_names
from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView
from leader.display.formatting import NOTE_STYLE, cell
from leader.display.job_list import JobStatusPresenter
from leader.display.local_time import local_time
from leader.display.services import brief_service
from leader.display.status import NodeEligibilityState, describe_servers, is_observer, node_state
from leader.display.table import StyledText
from leader.display.top.layout import Layout
from leader.display.top.lease_lines import lease_lines
from leader.display.top.lines import ScreenLine, clip, line_width, shorten_name, wrap
from leader.display.verdict import SEVERITY_COLOURS, VerdictMessage, verdict_messages
from leader.model.services import ServiceStatus
from leader.problems.kinds import FAILURE_KINDS, ProblemKind
from leader.problems.safeguards import SafeguardReport, SafeguardState
from leader.problems.verdict import NagiosCheckSeverity, Verdict

BADGES = {
    NagiosCheckSeverity.OK: ("    OK    ", "bold black on green"),
    NagiosCheckSeverity.WARNING: (" WARNING  ", "bold black on yellow"),
    NagiosCheckSeverity.CRITICAL: (" CRITICAL ", "bold white on red"),
    NagiosCheckSeverity.UNKNOWN: (" UNKNOWN  ", "bold reverse"),
}
"""A background colour keeps the text readable on both dark and light terminals."""
MIN_ROWS, HEIGHT_PER_ROW = 6, 4
"""The header takes at most a quarter of the screen, but may always have six rows."""
FIXED_ROWS = 2
"""The headline and the line `do`. The worst problem may take all others, except one for the first leader."""
HEIGHT_PER_NOTE_LINE = HEIGHT_PER_ELECTION = 12
TABLE_KINDS = (*FAILURE_KINDS, ProblemKind.SLOW, ProblemKind.STUCK, ProblemKind.LOST_RUNS)
"""A job's row shows these problems, so the header has one only if it is the worst."""
JOB_SCREEN_COMMANDS = ("leader job logs ", "leader jobs")
"""A job's screen shows what these print."""
TITLE_WIDTH = 11


@immutable
class DashboardHeaderData:
    """The data of the header. `offline_message` is set while the agent is unreachable."""

    agent: ClusterStatusView
    history: LeadershipHistoryView
    verdict: Verdict
    wall_ms: int
    offline_message: str = ""
    safeguards: SafeguardReport | None = None
    services: Sequence[ServiceStatus] | None = None
    jobs: Mapping[str, JobStatusPresenter] = field(default_factory=dict)
    """By "name/election"."""


class HeaderPriority(IntEnum):
    """The order in which the parts of the header get their rows."""

    NOTE = auto()
    OTHER_PROBLEM = auto()
    FAULT = auto()
    """The line of the nodes, servers, services or safeguards, if one of them has a fault or is off."""
    ROUTINE = auto()
    DETAIL = auto()


class HeaderPart(NamedTuple):
    """Lines that are shown together or not at all, since a problem's sentence ends with its remedy."""

    priority: HeaderPriority
    lines: Sequence[ScreenLine]


def render_header(data: DashboardHeaderData, layout: Layout, *, has_panels: bool = False) -> list[ScreenLine]:
    """Render the verdict, the leader, the worst problem and whatever else fits, except what panels show."""
    width, height, messages = layout.width, layout.height, _messages(data)
    max_rows = max(MIN_ROWS, height // HEIGHT_PER_ROW)
    max_rows = min(max_rows, layout.max_header_rows) if has_panels else max_rows
    free_rows = max_rows - FIXED_ROWS
    problem_rows = max(1, free_rows if has_panels else free_rows - 1)
    worst = _problem(data, messages[0], width, problem_rows, is_worst=True) if messages else []
    max_elections = 0 if has_panels else max(1, min(height // HEIGHT_PER_ELECTION, free_rows - len(worst)))
    lines = [_headline(data, width), *_leaders(data, width, max_elections), *worst]

    causes = [
        line
        for each in messages[:1]
        for text in (() if has_panels else each.details)  # Redis servers has them
        for line in _paragraph("", cell(text), width, max_rows)
    ]
    unlisted = [message for message in messages[1:] if not _is_in_table(message)]
    problems = [
        HeaderPart(HeaderPriority.OTHER_PROBLEM, _problem(data, each, width, max_rows))
        for each in unlisted[:max_rows]
    ]
    details = HeaderPart(HeaderPriority.DETAIL, causes)
    spare_rows = max_rows - len(lines) - bool(messages)
    notes = _notes(data.verdict, width, max(1, min(spare_rows, height // HEIGHT_PER_NOTE_LINE)))
    parts = [details, *problems, *_cluster_parts(data, width, has_panels=has_panels), notes]
    parts = _parts_that_fit(
        parts, spare_rows, max(0, max_rows - layout.free_header_rows) if has_panels else 0
    )

    lines += causes if details in parts else ()
    if messages:
        lines += _next_step(messages[0], len(unlisted) - sum(part in parts for part in problems), width)
    return lines + [line for part in parts if part is not details for line in part.lines]


def _parts_that_fit(parts: Sequence[HeaderPart], rows: int, job_rows: int) -> list[HeaderPart]:
    """Select parts by their priority, and return them in their given order.

    `job_rows` of the rows would be taken from the jobs, which only notes and problems may do.
    """
    selected = set()
    for index, part in sorted(enumerate(parts), key=lambda pair: pair[1].priority):
        if len(part.lines) <= rows - (job_rows if part.priority > HeaderPriority.OTHER_PROBLEM else 0):
            selected.add(index)
            rows -= len(part.lines)
    return [parts[index] for index in sorted(selected)]


def _titled_line(title: str, content: ScreenLine, width: int, hint: str = "") -> ScreenLine:
    line = StyledText(title.ljust(TITLE_WIDTH), "dim"), *content
    return *clip(line, width - len(hint)), StyledText(hint, "dim")


def _leaders(data: DashboardHeaderData, width: int, max_lines: int) -> Iterator[ScreenLine]:
    lines = list(islice(lease_lines(data.agent, data.history.leaderships, data.wall_ms, width), max_lines))
    hidden = len(data.agent.elections) - len(lines)
    for line in lines:
        yield _titled_line(
            "leader", line, width, f"  {hidden} more: press 1" if hidden and line is lines[-1] else ""
        )


def _notes(verdict: Verdict, width: int, max_lines: int) -> HeaderPart:
    notes = "; ".join(filter(None, (verdict.drain, verdict.reminders)))
    return HeaderPart(
        HeaderPriority.NOTE, _paragraph("note", cell(notes, NOTE_STYLE), width, max_lines) if notes else ()
    )


def _cluster_parts(data: DashboardHeaderData, width: int, *, has_panels: bool) -> Iterator[HeaderPart]:
    """Yield a line each for the nodes and the servers without panels, any services and the safeguards."""

    def part(title: str, content: ScreenLine, hint: str = "", *, has_fault: bool = False) -> HeaderPart:
        has_fault = has_fault or any(text.style for text in content)
        priority = HeaderPriority.FAULT if has_fault else HeaderPriority.ROUTINE
        return HeaderPart(priority, [_titled_line(title, content, width, hint)])

    if data.agent.tolerates < 0:  # all else is unknown, and every other node would look silent
        yield from () if has_panels else [part("Redis", _servers(data.agent), "  press 3")]
        return
    if not has_panels:
        yield part("nodes", _nodes(data.agent))
        yield part("Redis", _servers(data.agent))
    if data.services is None:
        yield part("services", (StyledText("not reported by this agent"),))
    elif data.services:
        yield part("services", _services(data.services))
    if data.safeguards and not data.verdict.is_pending:
        is_any_off = bool(data.safeguards.with_state(SafeguardState.OFF))
        yield part("safeguards", _safeguards(data.safeguards), "  press g", has_fault=is_any_off)


def _list(items: Iterable[StyledText]) -> ScreenLine:
    return tuple(part for item in items for part in (StyledText("; "), item))[1:]


def _nodes(agent: ClusterStatusView) -> ScreenLine:
    """List the nodes by state, the ready ones last."""
    by_state: dict[str, list[str]] = {state: [] for state in NodeEligibilityState}
    for node in agent.nodes:
        name = f"{node.name} (observer)" if is_observer(node.roles) else node.name
        by_state[node_state(node, agent.lease_ms)].append(name)
    ready = by_state.pop(NodeEligibilityState.READY)
    others = (
        cell(f"{len(names)} {state}: {list_names(names)}", "yellow")
        for state, names in by_state.items()
        if names
    )
    return _list([*others, cell(f"{len(ready)} ready: {', '.join(ready)}" if ready else "none ready")])


def _servers(agent: ClusterStatusView) -> ScreenLine:
    down = [server.name for server in agent.instances if not server.votes]
    summary = cell(describe_servers(agent))
    if agent.tolerates < 0:  # the verdict already says what follows from that
        summary = cell(f"{agent.majority} of {len(agent.instances)} must vote")
    return _list([cell(f"no vote: {list_names(down)}", "red"), summary] if down else [summary])


def _services(services: Sequence[ServiceStatus]) -> ScreenLine:
    """List the services, those with a fault first."""
    return _list(sorted(map(brief_service, services), key=lambda text: not text.style))


def _safeguards(report: SafeguardReport) -> ScreenLine:
    items = [StyledText(f"{len(report.with_state(SafeguardState.ON))} on")]
    for state in (SafeguardState.OFF, SafeguardState.UNKNOWN):
        titles = [safeguard.title for safeguard in report.with_state(state)]
        if titles:
            items.append(cell(f"{state}: {', '.join(titles)}"))
    return _list(items)


def _headline(data: DashboardHeaderData, width: int) -> ScreenLine:
    """Render the severity and the summary, and as much of cluster, node and time as fits beside them."""
    severity = NagiosCheckSeverity.CRITICAL if data.offline_message else data.verdict.severity
    line = StyledText(*BADGES[severity]), cell(f" {data.offline_message or data.verdict.summary}")
    cluster, node = printable(data.agent.cluster), shorten_name(data.agent.node, width // 4)
    time = local_time(data.wall_ms, "%H:%M:%S %Z")
    for corner in (f"  {cluster}  {node}  {time}", f"  {node}  {time}", f"  {node}"):
        if (padding := width - line_width(line) - cell_len(corner)) >= 0:
            return *line, StyledText(" " * padding), StyledText(corner)
    return clip(line, width)


def _messages(data: DashboardHeaderData) -> list[VerdictMessage]:
    """Describe the problems, the worst first. Their ages advance between two responses."""
    if data.offline_message:
        return []
    report = data.verdict.report
    # The table and the job's screen have a job's crontab line.
    problems = tuple(replace(each, location="") if each.job else each for each in report.problems)
    report = replace(report, now_ms=data.wall_ms, problems=problems)
    return verdict_messages(replace(data.verdict, report=report), max_per_kind=None)


def _is_in_table(message: VerdictMessage) -> bool:
    return message.problem is not None and message.problem.kind in TABLE_KINDS


def _problem(
    data: DashboardHeaderData, message: VerdictMessage, width: int, max_lines: int, *, is_worst: bool = False
) -> list[ScreenLine]:
    colour, problem = SEVERITY_COLOURS[message.severity], message.problem
    style = message.style if is_worst else colour
    if problem and (job := data.jobs.get(f"{problem.job}/{problem.election}")):
        style = style.replace(colour, job.problem_colour)
    text = StyledText(message.terminal_text(data.agent), style)
    return _paragraph(message.severity.name.lower(), text, width, max_lines)


def _next_step(worst: VerdictMessage, hidden: int, width: int) -> list[ScreenLine]:
    """Say what to do about the worst problem, and count those that neither header nor table shows."""
    more = f"{format_count(hidden, 'more problem')}: leader status" if hidden else ""
    if not worst.command:
        return [_titled_line("", (), width, more)] if more else []
    is_on_job_screen = _is_in_table(worst) and worst.command.startswith(JOB_SCREEN_COMMANDS)
    step = StyledText("select the job and press Enter") if is_on_job_screen else cell(worst.command, "bold")
    return [_titled_line("do", (step, StyledText(more and f"  ({more})", "dim")), width)]


def _paragraph(title: str, text: StyledText, width: int, max_lines: int) -> list[ScreenLine]:
    """Wrap text to the right of its title, and cut it after `max_lines`."""
    parts = wrap(text.text, max(1, width - TITLE_WIDTH))
    if len(parts) > max_lines:
        parts[max_lines - 1 :] = [" ".join(parts[max_lines - 1 :])]
    return [
        clip((StyledText(margin.ljust(TITLE_WIDTH), "dim"), StyledText(part, text.style)), width)
        for margin, part in zip_longest([title], parts, fillvalue="")
    ]
