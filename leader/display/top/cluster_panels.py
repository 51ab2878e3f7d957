"""The panels Nodes and Redis servers. Each lists its problems first, and counts what does not fit."""

from collections.abc import Sequence

from rich.cells import cell_len

from leader.base.plurals import format_count
from leader.base.snapshot import ClusterStatusView, NodeView, RedisServerView
from leader.display.formatting import cell, whole_duration
from leader.display.local_time import with_local_times
from leader.display.status import NodeEligibilityState, is_observer, node_state
from leader.display.table import GAP, StyledText
from leader.display.top.frames import FRAME_COLUMNS, NO_TEXT, Frame, grid, side_by_side
from leader.display.top.layout import MIN_NAME_WIDTH, MIN_WIDTH_FOR_DETAILS, Layout
from leader.display.top.lease_lines import voting_servers
from leader.display.top.lines import ScreenLine, line_width, shorten_name

NODES_SHARE = 0.45
"""A server's line is longer than a node's, since it also names the leader."""


def cluster_panels(view: ClusterStatusView, layout: Layout) -> list[ScreenLine]:
    """Draw both panels side by side."""
    has_details = layout.width >= MIN_WIDTH_FOR_DETAILS
    width = layout.width // 2 if has_details else int(NODES_SHARE * layout.width)
    return side_by_side(
        _node_panel(view, width, layout, has_details=has_details),
        _server_panel(view, layout.width - width, layout, has_details=has_details),
    )


def _count_hidden(faults: Sequence[bool], healthy: str) -> StyledText:
    """Count the rows that do not fit, given whether each has a fault."""
    if count := sum(faults):
        return StyledText(f"{len(faults)} more, {count} with a problem", "yellow")
    return StyledText(f"{len(faults)} more{healthy}" if faults else "", "dim")


# Nodes.


def _node_panel(
    view: ClusterStatusView, width: int, layout: Layout, *, has_details: bool
) -> list[ScreenLine]:
    leaders = [election.leader for election in view.elections]
    faults = {node.name: _has_fault(view, node) for node in view.nodes}
    is_crowded = len(view.nodes) > layout.cluster_lines

    def rank(node: NodeView) -> tuple[bool, ...]:
        # While all nodes fit, a change of leader moves no row.
        return not faults[node.name], *(
            (node.name not in leaders, node.name != view.node) if is_crowded else ()
        )

    nodes = sorted(view.nodes, key=rank)
    shown, hidden = nodes[: layout.cluster_lines], nodes[layout.cluster_lines :]
    details_width = len(
        "  leads 50  load 0.40  memory 62%  this node" if has_details else "  leads  this node"
    )
    name_width = max(MIN_NAME_WIDTH, width - FRAME_COLUMNS - details_width)
    rows = [
        (
            StyledText(shorten_name(node.name, name_width), "bold" if node.name == view.node else ""),
            *_node_cells(view, node, leaders.count(node.name), has_details=has_details),
        )
        for node in shown
    ]
    note = StyledText(format_count(len(nodes), "node"), "dim")
    footer = _count_hidden(
        [faults[node.name] for node in hidden], ", all fine" if view.tolerates >= 0 else ""
    )
    frame = Frame("2", "Nodes", note, footer, "yellow" if any(faults.values()) else "")
    return frame.around(grid(rows), width, layout.cluster_rows)


def _is_unknown(view: ClusterStatusView, node: NodeView) -> bool:
    """Return whether this node cannot tell another's state. Without a majority, all would look silent."""
    return view.tolerates < 0 and node.name != view.node


def _has_fault(view: ClusterStatusView, node: NodeView) -> bool:
    # A node that is ready has a reason if its cron has a fault.
    is_ready = node_state(node, view.lease_ms) is NodeEligibilityState.READY and not node.reason
    return not (is_ready or _is_unknown(view, node))


def _node_cells(view: ClusterStatusView, node: NodeView, led_count: int, *, has_details: bool) -> ScreenLine:
    """Return the node's state, followed by its reason, or else by its load and memory."""
    if _is_unknown(view, node):
        return StyledText("unknown", "dim"), NO_TEXT
    if node.seen_ms_ago >= view.lease_ms:  # all else that it has published may be out of date
        return (StyledText(f"silent for {whole_duration(node.seen_ms_ago)}", "bold yellow"),)
    state = node_state(node, view.lease_ms)
    if state is not NodeEligibilityState.READY:
        role = StyledText(state, "bold yellow")
    elif led_count:
        role = StyledText("leads" if len(view.elections) == 1 else f"leads {led_count}", "bold green")
    elif node.reason:
        return (cell(with_local_times(node.reason), "yellow"),)
    else:
        role = StyledText("observer", "dim") if is_observer(node.roles) else StyledText("ready")
    if node.reason:
        return role, cell(with_local_times(node.reason), "yellow")
    details: list[str] = []
    if has_details and node.vitals:
        details += f"load {node.vitals.load_per_cpu:4.2f}", f"memory {node.vitals.memory_percent:2.0f}%"
    return role, StyledText("  ".join([*details, *["this node"] * (node.name == view.node)]), "dim")


# Redis servers.


def _server_panel(
    view: ClusterStatusView, width: int, layout: Layout, *, has_details: bool
) -> list[ScreenLine]:
    starting = view.starting_servers()
    faults = {
        it.name: _server_fault(it, view.lease_ms, is_starting=it.name in starting) for it in view.instances
    }
    servers = sorted(view.instances, key=lambda server: not faults[server.name])
    shown, hidden = servers[: layout.cluster_lines], servers[layout.cluster_lines :]
    colour = "red" if view.tolerates < 0 else "yellow" if any(faults.values()) else ""

    inner_width, voters = width - FRAME_COLUMNS, [voting_servers(view, each) for each in view.elections]
    names = [shorten_name(server.name, inner_width * 2 // 5) for server in shown]
    vote_width = inner_width - max(map(cell_len, names), default=0) - len(GAP)
    rows: list[ScreenLine] = []
    for server, name in zip(shown, names, strict=True):
        if fault := faults[server.name]:
            rows.append((StyledText(name), StyledText(fault, colour)))
        else:
            vote = _vote(view, sum(server.name in each for each in voters), vote_width)
            rows.append((StyledText(name), vote, _latency(server, has_details=has_details)))
    lines = grid(rows)
    if any(line_width(line) > inner_width for line in lines):
        lines = grid([row[:2] for row in rows])

    # A server that has just started counts as responding, but another failure would still end the lease.
    spare = view.tolerates - len(starting)
    text = "no majority" if view.tolerates < 0 else f"{spare} more may fail" if spare > 0 else "no spare"
    note = StyledText(text, f"bold {colour}" if colour else "dim")
    footer = _count_hidden([bool(faults[server.name]) for server in hidden], ", all fine")
    return Frame("3", "Redis servers", note, footer, colour).around(lines, width, layout.cluster_rows)


def _server_fault(server: RedisServerView, lease_ms: int, *, is_starting: bool) -> str:
    """Describe what is wrong with a server, or return "". The header and pane 3 have the cause."""
    if server.votes and not server.problem:
        return "cannot vote yet" if is_starting else ""
    if server.answered_ms_ago is None:
        return "no vote so far"
    if 2 * server.answered_ms_ago >= lease_ms:
        return f"silent for {whole_duration(server.answered_ms_ago)}"
    return "has a problem" if server.votes else "no vote"


def _vote(view: ClusterStatusView, count: int, width: int) -> StyledText:
    """Describe the votes of a working server, which votes for the leaders of `count` elections."""
    if not count:
        return StyledText("responds")
    if len(view.elections) > 1:
        return StyledText(f"{count} of {len(view.elections)} votes")
    return StyledText(f"votes for {shorten_name(view.elections[0].leader, width - len('votes for '))}")


def _latency(server: RedisServerView, *, has_details: bool) -> StyledText:
    if server.round_trip_ms is None:
        return NO_TEXT
    p99 = f"  p99 {server.round_trip_p99_ms or 0:5.1f} ms" if has_details else ""
    return StyledText(f"{server.round_trip_ms:4.1f} ms{p99}", "dim")
