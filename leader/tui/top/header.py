"""The header of `leader top`, which shows whether the cluster is healthy."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import zip_longest

from rich.cells import cell_len
from rich.text import Text

from leader.base.immutable import immutable
from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView
from leader.model.services import ServiceStatus
from leader.problems.model import list_names
from leader.problems.safeguards import SafeguardReport, SafeguardState
from leader.problems.verdict import NagiosCheckSeverity, Verdict
from leader.tui.formatting import NOTE_STYLE, cell
from leader.tui.local_time import local_time
from leader.tui.services import brief_service
from leader.tui.status import NodeEligibilityState, describe_servers, is_observer, node_state
from leader.tui.table import StyledText
from leader.tui.terminal import truncate
from leader.tui.top.lease_lines import lease_lines
from leader.tui.top.lines import ScreenLine, clip, line_width, wrap
from leader.tui.verdict import SEVERITY_COLOURS, VerdictMessage, verdict_messages

BADGES = {
    NagiosCheckSeverity.OK: ("    OK    ", "bold black on green"),
    NagiosCheckSeverity.WARNING: (" WARNING  ", "bold black on yellow"),
    NagiosCheckSeverity.CRITICAL: (" CRITICAL ", "bold white on red"),
    NagiosCheckSeverity.UNKNOWN: (" UNKNOWN  ", "bold reverse"),
}
"""A background colour keeps the text readable on both dark and light terminals."""
HEIGHT_PER_PROBLEM_LINE, HEIGHT_PER_NOTE_LINE, HEIGHT_PER_ELECTION = 4, 8, 12
"""The screen lines for each line that the problems, the notes and the elections may take from the table."""
TITLE_WIDTH = 11
UNKNOWN = (StyledText("unknown"),)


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


def render_header(data: DashboardHeaderData, size: tuple[int, int]) -> list[ScreenLine]:
    """Render the header for a screen of `size` (width, height)."""
    (width, height), agent, verdict = size, data.agent, data.verdict
    lines = [_headline(data, width)]
    if not data.offline_message:
        lines += _problem_lines(data, width, max(1, height // HEIGHT_PER_PROBLEM_LINE - 1))

    def add(title: str, content: ScreenLine, hint: str = "") -> None:
        line = StyledText(title.ljust(TITLE_WIDTH), "dim"), *content
        lines.append((*clip(line, width - len(hint)), StyledText(hint, "dim")))

    leaders = list(lease_lines(agent, data.history, data.wall_ms, max(1, height // HEIGHT_PER_ELECTION)))
    hidden = len(agent.elections) - len(leaders)
    for line in leaders:
        add("leader", line, f"  {hidden} more: press 1" if hidden and line is leaders[-1] else "")
    has_majority = agent.tolerates >= 0  # without it, every other node would look silent
    add("nodes", _nodes(agent) if has_majority else UNKNOWN)
    add("Redis", _servers(agent), "" if has_majority else "  press 3")
    add("services", _services(data.services) if has_majority else UNKNOWN)
    if data.safeguards and not verdict.is_pending:
        add("safeguards", _safeguards(data.safeguards), "  press g")
    if notes := "; ".join(filter(None, (verdict.drain, verdict.reminders))):
        lines += _paragraph("note", cell(notes, NOTE_STYLE), width, max(1, height // HEIGHT_PER_NOTE_LINE))
    return lines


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


def _services(services: Sequence[ServiceStatus] | None) -> ScreenLine:
    """List the services, those with a fault first."""
    if not services:
        return (StyledText("not reported by this agent" if services is None else "none"),)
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
    cluster, node = printable(data.agent.cluster), truncate(printable(data.agent.node), width // 4)
    time = local_time(data.wall_ms, "%H:%M:%S %Z")
    for corner in (f"  {cluster}  {node}  {time}", f"  {node}  {time}", f"  {node}"):
        if (padding := width - line_width(line) - cell_len(corner)) >= 0:
            return *line, StyledText(" " * padding), StyledText(corner)
    return clip(line, width)


def _problem_lines(data: DashboardHeaderData, width: int, max_lines: int) -> list[ScreenLine]:
    """Render the worst problem and its command, then the other problems that fit, and count the rest.

    A sentence ends with its remedy, so it is shown whole or not at all. Only the worst problem is cut, if it
    alone exceeds `max_lines`. Its command and the count are shown even beyond that limit.
    """
    # The ages of the problems advance between two responses.
    verdict = replace(data.verdict, report=replace(data.verdict.report, now_ms=data.wall_ms))
    messages = verdict_messages(verdict, max_per_kind=None)
    if not messages:
        return []

    def render(message: VerdictMessage, style: str) -> list[ScreenLine]:
        text = StyledText(message.terminal_text(data.agent), style)
        return _paragraph(message.severity.name.lower(), text, width, max_lines)

    worst, *others = messages
    worst_lines = render(worst, worst.style)
    command = _paragraph("do", cell(worst.command, "bold"), width, 1) if worst.command else []
    spare_lines = max_lines - len(worst_lines + command)
    other_lines: list[ScreenLine] = []
    for index, message in enumerate(others):
        lines = render(message, SEVERITY_COLOURS[message.severity])
        if len(other_lines + lines) > spare_lines:
            other_lines += _paragraph("", cell(f"{len(others) - index} more: leader status"), width, 1)
            break
        other_lines += lines
    details = [line for text in worst.details for line in _paragraph("", cell(text), width, max_lines)]
    if len(details + other_lines) <= spare_lines:
        worst_lines += details
    return worst_lines + command + other_lines


def _paragraph(title: str, text: StyledText, width: int, max_lines: int) -> list[ScreenLine]:
    """Wrap text to the right of its title, and cut it after `max_lines`."""
    parts = wrap(text.text, max(1, width - TITLE_WIDTH))
    if len(parts) > max_lines:
        parts[max_lines - 1 :] = [" ".join(parts[max_lines - 1 :])]
    return [
        clip((StyledText(margin.ljust(TITLE_WIDTH), "dim"), StyledText(part, text.style)), width)
        for margin, part in zip_longest([title], parts, fillvalue="")
    ]


def verdict_text(verdict: Verdict) -> Text:
    """Return the verdict for the heading of a pane: the worst problem, and any reminders."""
    summary = VerdictMessage(verdict.severity, verdict.summary)
    worst, *others = verdict_messages(verdict, max_per_kind=1) or [summary]
    more = f"; {len(verdict.folded_problems) - 1} more" if others else ""
    reminders = (f"; {verdict.reminders}", NOTE_STYLE) if verdict.reminders else ""
    sentence = worst.terminal_text(verdict.view), worst.style
    return Text.assemble(BADGES[worst.severity], " ", sentence, more, reminders)
