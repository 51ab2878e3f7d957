"""The header of `leader top`, which shows whether the cluster is healthy."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from rich.cells import cell_len, set_cell_size
from rich.text import Text

from leader.base.immutable import immutable
from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView
from leader.model.services import ServiceStatus
from leader.problems.model import list_names
from leader.problems.safeguards import SafeguardReport, SafeguardState
from leader.problems.verdict import NagiosCheckSeverity, Verdict
from leader.tui.formatting import cell
from leader.tui.local_time import local_time
from leader.tui.safeguards import STATE_STYLES
from leader.tui.services import brief_service
from leader.tui.status import NodeEligibilityState, describe_servers, is_observer, node_state
from leader.tui.table import StyledText
from leader.tui.terminal import truncate
from leader.tui.top.lease_lines import lease_lines
from leader.tui.top.lines import ScreenLine, clip, wrap
from leader.tui.verdict import REMINDER_STYLE, VerdictMessage, verdict_messages

WARNING_STYLE = "bold black on yellow"
"""A background colour keeps the text readable on both dark and light terminals."""
BADGES = {
    NagiosCheckSeverity.OK: ("    OK    ", "bold black on green"),
    NagiosCheckSeverity.WARNING: (" WARNING  ", WARNING_STYLE),
    NagiosCheckSeverity.CRITICAL: (" CRITICAL ", "bold white on red"),
    NagiosCheckSeverity.UNKNOWN: (" UNKNOWN  ", "bold reverse"),
}
HEIGHT_PER_PROBLEM_LINE, HEIGHT_PER_ELECTION = 6, 12
"""The screen lines for each line that the problems and the elections may take from the table."""
MIN_WIDTH_FOR_CLUSTER = 80
"""On narrower screens the heading omits the cluster name."""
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


def render_header(data: DashboardHeaderData, size: tuple[int, int]) -> list[ScreenLine]:
    """Render the header for a screen of `size` (width, height)."""
    (width, height), agent, verdict = size, data.agent, data.verdict
    lines = _heading(data, width, max(1, height // HEIGHT_PER_PROBLEM_LINE))

    def add(title: str, content: ScreenLine, hint: str = "") -> None:
        line = StyledText(title.ljust(TITLE_WIDTH), "dim"), *content
        lines.append((*clip(line, width - len(hint)), StyledText(hint, "dim")))

    if reminders := "; ".join(filter(None, (verdict.drain, verdict.reminders))):
        add("", (cell(reminders, REMINDER_STYLE),))
    leaders = list(lease_lines(agent, data.history, data.wall_ms, max(1, height // HEIGHT_PER_ELECTION)))
    hidden = len(agent.elections) - len(leaders)
    for line in leaders:
        add("leader", line, f"  {hidden} more: press 1" if hidden and line is leaders[-1] else "")
    add("nodes", _nodes(agent))
    add("Redis", _servers(agent))
    add("services", _services(agent, data.services))
    if data.safeguards and not verdict.is_pending:
        add("safeguards", _safeguards(data.safeguards), "  press g")
    return lines


def _list(items: Iterable[StyledText]) -> ScreenLine:
    return tuple(part for item in items for part in (StyledText("; "), item))[1:]


def _nodes(agent: ClusterStatusView) -> ScreenLine:
    """List the nodes by state, the ready ones last."""
    if agent.tolerates < 0:  # every other node would look silent
        return (StyledText("unknown without a majority"),)
    by_state: dict[str, list[str]] = {state: [] for state in NodeEligibilityState}
    for node in agent.nodes:
        name = f"{node.name} (observer)" if is_observer(node.roles) else node.name
        by_state[node_state(node, agent.lease_ms)].append(name)
    ready = by_state.pop(NodeEligibilityState.READY)
    others = (
        cell(f"{len(names)} {state}: {list_names(names)}", WARNING_STYLE)
        for state, names in by_state.items()
        if names
    )
    return _list([*others, cell(f"{len(ready)} ready: {', '.join(ready)}" if ready else "none ready")])


def _servers(agent: ClusterStatusView) -> ScreenLine:
    down = [server.name for server in agent.instances if not server.votes]
    summary = cell(describe_servers(agent), "bold red" if agent.tolerates < 0 else "")
    return _list([cell(f"no vote: {list_names(down)}", "red"), summary] if down else [summary])


def _services(agent: ClusterStatusView, services: Sequence[ServiceStatus] | None) -> ScreenLine:
    """List the services, those with a fault first."""
    if agent.tolerates < 0:
        return (StyledText("unknown without a majority"),)
    if not services:
        return (StyledText("not reported by this agent" if services is None else "none"),)
    return _list(sorted(map(brief_service, services), key=lambda text: not text.style))


def _safeguards(report: SafeguardReport) -> ScreenLine:
    items = [StyledText(f"{len(report.with_state(SafeguardState.ON))} on")]
    for state in (SafeguardState.OFF, SafeguardState.UNKNOWN):
        titles = [safeguard.title for safeguard in report.with_state(state)]
        if titles:
            items.append(cell(f"{state}: {', '.join(titles)}", STATE_STYLES.get(state, "")))
    return _list(items)


def _heading(data: DashboardHeaderData, width: int, max_lines: int) -> list[ScreenLine]:
    """Render the verdict in at most `max_lines` lines, with the node and the time in the top right corner."""
    agent = data.agent
    # The ages of the problems advance between two responses.
    messages = _messages(replace(data.verdict, report=replace(data.verdict.report, now_ms=data.wall_ms)))
    if data.offline_message:
        messages = [VerdictMessage(NagiosCheckSeverity.CRITICAL, printable(data.offline_message))]
    origin = truncate(
        printable(f"{agent.cluster}  {agent.node}" if width >= MIN_WIDTH_FOR_CLUSTER else agent.node),
        width // 4,
    )
    corner = f"  {origin}  {local_time(data.wall_ms, '%H:%M:%S %Z')}"
    lines: list[ScreenLine] = []
    for index, entry in enumerate(messages):
        message, (badge, style) = entry.terminal_text(agent), BADGES[entry.severity]
        available = max(1, width - len(badge) - 1)
        first_width = available if lines else max(1, available - cell_len(corner))
        more = f"; {len(messages) - index - 1} more" if index + 1 < len(messages) else ""
        first, *rest = wrap(message, first_width)
        parts = [first, *(wrap(message.removeprefix(first).lstrip(), available) if rest else ())]
        if len(lines) + len(parts) + bool(more) > max_lines:
            left = max_lines - len(lines)
            last, last_width = " ".join(parts[left - 1 :]), available if left > 1 and rest else first_width
            (end,) = clip((StyledText(last),), max(1, last_width - len(more)))
            parts = [*parts[: left - 1], end.text + more]
        for number, part in enumerate(parts):
            mark = StyledText(badge, style) if number == 0 else StyledText(" " * len(badge))
            text = set_cell_size(part, available) if lines else set_cell_size(part, first_width) + corner
            lines.append((mark, StyledText(f" {text}")))
        if len(lines) >= max_lines:
            break
    return lines


def _messages(verdict: Verdict) -> list[VerdictMessage]:
    """Return all problems, since the screen decides how many fit; or else the summary."""
    return verdict_messages(verdict, max_per_kind=None) or [VerdictMessage(verdict.severity, verdict.summary)]


def verdict_text(verdict: Verdict) -> Text:
    """Return the verdict for the heading of a pane: the worst problem, and any reminders."""
    worst, *others = verdict_messages(verdict, max_per_kind=1) or _messages(verdict)
    more = f"; {len(verdict.folded_problems) - 1} more" if others else ""
    reminders = (f"; {verdict.reminders}", REMINDER_STYLE) if verdict.reminders else ""
    return Text.assemble(BADGES[worst.severity], f" {worst.terminal_text(verdict.view)}{more}", reminders)
