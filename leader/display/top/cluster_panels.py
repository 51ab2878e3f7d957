"""The panels Nodes and Redis servers. Each lists its problems first, and counts what does not fit."""

from collections.abc import Sequence

from leader.base.plurals import format_count, format_spare_servers
from leader.base.snapshot import ClusterStatusView, RedisServerView
from leader.display.nodes import (
    NodePresenter,
    count_hidden_nodes,
    describe_nodes,
    most_relevant,
    running_nodes,
)
from leader.display.servers import ServerPresenter, describe_server_states
from leader.display.short_names import ShortNames
from leader.display.table import GAP, StyledText
from leader.display.top.frames import FRAME_COLUMNS, NO_TEXT, Frame, grid, side_by_side
from leader.display.top.layout import MIN_NAME_WIDTH, Layout
from leader.display.top.lease_lines import voting_servers
from leader.display.top.lines import ScreenLine, line_width

MIN_REASON_WIDTH = 16
NODES_SHARE = 0.45
"""A server's line is longer than a node's, since it also names the leader."""


def cluster_panels(view: ClusterStatusView, layout: Layout) -> list[ScreenLine]:
    """Draw both panels side by side, unless the header stands in for them."""
    if layout.is_cluster_folded:
        return []
    width = layout.width // 2 if layout.has_details else int(NODES_SHARE * layout.width)
    return side_by_side(_node_panel(view, width, layout), _server_panel(view, layout.width - width, layout))


# Nodes.


def _node_panel(view: ClusterStatusView, width: int, layout: Layout) -> list[ScreenLine]:
    """Draw the most relevant nodes, each with its name, its state and, if they fit, a reason or details."""
    nodes, names = describe_nodes(view), ShortNames.of(view)
    shown, inner_width = most_relevant(nodes, layout.cluster_lines), width - FRAME_COLUMNS
    # A name gets the room that the longest usual rest of a line leaves.
    longest = "  leads 50  load 0.40  memory 62%  this node" if layout.has_details else "  leads  this node"
    name_width = max(MIN_NAME_WIDTH, inner_width - len(longest))
    rows: list[ScreenLine] = []
    for node in shown:
        name = node.name_cell()._replace(text=names.node(node.name, name_width))
        rows.append((name, *_node_cells(node, has_details=layout.has_details)))
    # A row is (name, state, reason or details), and one that is too wide loses its third cell. A reason is
    # cut instead if a few words remain. The enlarged pane has it in full.
    for index, (node, line) in enumerate(zip(shown, grid(rows), strict=True)):
        room_after_state = inner_width - line_width(line) + line_width(rows[index][2:])
        keeps_cut_reason = node.reason and room_after_state >= MIN_REASON_WIDTH
        if line_width(line) > inner_width and not keeps_cut_reason:
            rows[index] = rows[index][:2]
    note = StyledText(format_count(len(running_nodes(nodes)), "node"), "dim")
    colour = "yellow" if any(node.has_fault for node in nodes) else ""
    frame = Frame("2", "Nodes", note, count_hidden_nodes(view, nodes, shown), colour)
    return frame.around(grid(rows), width, layout.cluster_rows)


def _node_cells(node: NodePresenter, *, has_details: bool) -> ScreenLine:
    """Return the node's state, followed by its reason, or else by its load and memory."""
    if node.reason:
        return node.label(), node.reason_cell()
    if node.live_entry is None:
        return (node.label(),)
    details: list[str] = []
    if has_details and (vitals := node.live_entry.vitals):
        details += f"load {vitals.load_per_cpu:4.2f}", f"memory {vitals.memory_percent:2.0f}%"
    return node.label(), StyledText("  ".join([*details, *["this node"] * node.is_this_node]), "dim")


# Redis servers.


def _server_panel(view: ClusterStatusView, width: int, layout: Layout) -> list[ScreenLine]:
    """Draw the first servers, each with its fault, or else with its vote and its latency."""
    servers = sorted(describe_server_states(view), key=lambda each: not each.fault)
    shown, names = servers[: layout.cluster_lines], ShortNames.of(view)
    inner_width = width - FRAME_COLUMNS
    voters = [voting_servers(view, each) for each in view.elections]  # those for each election's leader
    # A name takes at most two fifths of the line, which leaves the rest to the vote and the latency.
    short_names = [names.server(each.server.name, inner_width * 2 // 5) for each in shown]
    vote_width = inner_width - max(map(len, short_names), default=0) - len(GAP)
    rows: list[ScreenLine] = []
    for each, name in zip(shown, short_names, strict=True):
        if each.fault:
            rows.append((StyledText(name), StyledText(each.fault, each.style)))
        else:
            vote = _vote(view, sum(each.server.name in voting for voting in voters), vote_width)
            rows.append((StyledText(name), vote, _latency(each.server, has_details=layout.has_details)))
    if any(line_width(line) > inner_width for line in grid(rows)):
        rows = [row[:2] for row in rows]  # the latency matters least
    return _server_frame(view, servers, len(shown)).around(grid(rows), width, layout.cluster_rows)


def _server_frame(view: ClusterStatusView, servers: Sequence[ServerPresenter], shown: int) -> Frame:
    """Say how many more servers may fail, and count those after the first `shown`."""
    # A server that has just started counts as responding, but another failure would still end the lease.
    text = format_spare_servers(view.tolerates - len(view.starting_servers()))
    colour = "yellow" if any(each.fault for each in servers) else ""
    if view.tolerates < 0:
        text, colour = "no majority", "red"
    hidden = servers[shown:]
    footer = StyledText(f"{len(hidden)} more, all fine" if hidden else "", "dim")
    if count := sum(bool(each.fault) for each in hidden):
        footer = StyledText(f"{len(hidden)} more, {count} with a problem", "yellow")
    note = StyledText(text, f"bold {colour}" if colour else "dim")
    return Frame("3", "Redis servers", note, footer, colour)


def _vote(view: ClusterStatusView, count: int, width: int) -> StyledText:
    """Describe the votes of a working server, which votes for the leaders of `count` elections."""
    if not count:
        return StyledText("responds")
    if len(view.elections) > 1:
        return StyledText(f"{count} of {len(view.elections)} votes")
    leader = ShortNames.of(view).node(view.elections[0].leader, width - len("votes for "))
    return StyledText(f"votes for {leader}")


def _latency(server: RedisServerView, *, has_details: bool) -> StyledText:
    if server.round_trip_ms is None:
        return NO_TEXT
    p99 = f"  p99 {server.round_trip_p99_ms or 0:5.1f} ms" if has_details else ""
    return StyledText(f"{server.round_trip_ms:4.1f} ms{p99}", "dim")
