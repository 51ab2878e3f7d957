"""The election in `leader status` on a terminal: who leads, and a small table of nodes and Redis servers."""

from collections.abc import Iterator, Sequence
from itertools import zip_longest

from leader.base.plurals import MAX_LISTED_NAMES, format_count, format_server_share, list_names
from leader.base.snapshot import ClusterStatusView, ElectionView, LeadershipPeriodView
from leader.base.versions import is_same_version
from leader.display.formatting import NOTE_STYLE, cell, election_suffix, short_version, whole_duration
from leader.display.nodes import (
    NodePresenter,
    NodeState,
    count_hidden_nodes,
    describe_nodes,
    most_relevant,
    running_nodes,
)
from leader.display.servers import ServerPresenter, describe_server_states
from leader.display.short_names import ShortNames
from leader.display.status import cluster_notes, describe_pause, describe_servers
from leader.display.table import EMPTY_VALUE, GAP, OutputPart, StyledText, TableColumn, TableData, TableRow
from leader.display.timeline import led_for_ms
from leader.problems.kinds import ProblemKind
from leader.problems.verdict import Verdict

USUAL_ROWS, MAX_ROWS = 5, 7
"""The nodes get the first number of rows, or as many as the Redis servers need, up to the second."""
MIN_NAME_WIDTH = len("REDIS SERVER")
THIS_NODE = " (this node)"
NO_TEXT = StyledText("")
STATES_BY_PROBLEM: dict[str, NodeState] = {
    ProblemKind.BARRED: NodeState.REJECTED,
    ProblemKind.MOVED: NodeState.MOVED,
    ProblemKind.UNFIT: NodeState.UNFIT,
    ProblemKind.COPY: NodeState.COPY,
    ProblemKind.DISK_FULL: NodeState.DISK_FULL,
    ProblemKind.COMMAND_MISSING: NodeState.CRON_FAULT,
}
"""The states whose reason is already in the verdict if it has such a problem about the node."""


def cluster_summary(
    verdict: Verdict, leaderships: Sequence[LeadershipPeriodView], width: int
) -> list[OutputPart]:
    """Build the leaders, the table, its totals, and the reasons why nodes are not ready."""
    view = verdict.view
    nodes, servers = describe_nodes(view), describe_server_states(view)
    max_rows = min(MAX_ROWS, max(USUAL_ROWS, len(servers)))
    shown = most_relevant(nodes, max_rows)
    hidden = count_hidden_nodes(view, nodes, shown)
    if len(nodes) <= max_rows:  # in their usual order, a machine's node and server tend to share a row
        shown = nodes
    if len(servers) > MAX_ROWS:
        servers = sorted(servers, key=lambda server: not server.fault)[:MAX_ROWS]
    return [
        *_vacancy_lines(verdict),
        *_leader_lines(view, leaderships),
        *_tables(view, shown, servers, width),
        *([hidden._replace(text=f"{hidden.text}: leader top")] if hidden.text else ()),
        _totals(view, nodes),
        *_reason_lines(verdict, shown),
        *_version_lines(view, nodes),
        *cluster_notes(view),
    ]


def _vacancy_lines(verdict: Verdict) -> Iterator[StyledText]:
    """Name the elections without a leader, unless the verdict does, and say why this node does not lead.

    For example, "nobody leads", followed by "this node does not lead: " and a reason. The summary must fit
    on a screen, so only the first election's is given; `leader status ELECTION` has the others.
    """
    view = verdict.view
    vacant = [entry for entry in view.elections if not entry.leader]
    if not vacant:
        return
    # The verdict has a problem for each vacant election. But without a majority it folds them all into that
    # one problem, which names no election, so the line is needed here.
    if all(problem.kind != ProblemKind.NO_LEADER for problem in verdict.folded_problems):
        suffix = election_suffix(view.elections, *(entry.election for entry in vacant))
        is_unknown = any(entry.unknown for entry in vacant)
        yield cell(f"who leads{suffix} is unknown" if is_unknown else f"nobody leads{suffix}", "bold red")
    if vacant[0].reason and view.tolerates >= 0:  # without a majority, the verdict has the reason
        suffix = election_suffix(view.elections, vacant[0].election)
        yield ShortNames.of(view).cell(f"this node does not lead{suffix}: " + vacant[0].reason)


def _leader_lines(
    view: ClusterStatusView, leaderships: Sequence[LeadershipPeriodView]
) -> Iterator[StyledText]:
    """Yield a line for each leader, such as "web1 has led for 3h". Many leaders are only counted."""
    names = ShortNames.of(view)
    elections_by_leader: dict[str, list[ElectionView]] = {}
    for entry in view.elections:
        elections_by_leader.setdefault(entry.leader, []).append(entry)
    vacant = elections_by_leader.pop("", [])  # `_vacancy_lines` describes these
    if len(elections_by_leader) > MAX_LISTED_NAMES:
        count = len(view.elections) - len(vacant)
        yield cell(f"{len(elections_by_leader)} nodes lead {count} elections", "bold green")
        return
    for node, led in elections_by_leader.items():
        leader = names.node(node) + THIS_NODE * (node == view.node)
        suffix = election_suffix(view.elections, *(entry.election for entry in led))
        durations_ms = [led_for_ms(entry, leaderships) for entry in led]
        if None in durations_ms:  # this node does not know when one of the leaderships began
            yield cell(f"{leader} leads{suffix}", "bold green")
            continue
        # A node may have led its elections for different times. The shortest then stands for all.
        durations = [whole_duration(ms) for ms in sorted(ms or 0 for ms in durations_ms)]
        duration = durations[0] if durations[0] == durations[-1] else f"at least {durations[0]}"
        yield cell(f"{leader} has led{suffix} for {duration}", "bold green")


def _tables(
    view: ClusterStatusView, nodes: Sequence[NodePresenter], servers: Sequence[ServerPresenter], width: int
) -> list[TableData]:
    """Put nodes and servers side by side. On a terminal that is too narrow for that, each gets a table.

    NODE              STATE    REDIS SERVER  STATE     LATENCY
    web1 (this node)  leads    web1          responds  0.4 ms
    """
    names = ShortNames.of(view)
    node_states = [node.label() for node in nodes]
    server_states = [StyledText(each.fault or "responds", each.style) for each in servers]
    # Only the names can be shortened. The rest of each table is fixed, and both names share the `room`.
    # Two gaps separate the tables. LATENCY is not counted, since it is dropped if it does not fit.
    node_rest = len(THIS_NODE + GAP) + _max_width(node_states)
    server_rest = len(GAP) + _max_width(server_states)
    room = width - node_rest - 2 * len(GAP) - server_rest
    is_side_by_side = bool(nodes) and room >= 2 * MIN_NAME_WIDTH
    node_width, server_width = width - node_rest, width - server_rest
    if is_side_by_side:
        longest_server = max((len(each.short_name) for each in servers), default=0)
        longest_node = max(len(node.short_name) for node in nodes)
        # The servers get half of the room, or more if the nodes do not need theirs.
        server_width = max(MIN_NAME_WIDTH, min(longest_server, max(room // 2, room - longest_node)))
        node_width = room - server_width
    node_rows: list[TableRow] = []
    for node, state in zip(nodes, node_states, strict=True):
        name = names.node(node.name, max(MIN_NAME_WIDTH, node_width)) + THIS_NODE * node.is_this_node
        node_rows.append((node.name_cell()._replace(text=name), state))
    server_rows: list[TableRow] = [
        (StyledText(names.server(each.server.name, max(MIN_NAME_WIDTH, server_width))), state, _latency(each))
        for each, state in zip(servers, server_states, strict=True)
    ]
    node_table = TableData(TableColumn("NODE"), TableColumn("STATE"), rows=node_rows)
    server_columns = TableColumn("REDIS SERVER"), TableColumn("STATE"), TableColumn("LATENCY", rank=1)
    server_table = TableData(*server_columns, rows=server_rows)
    if not is_side_by_side:
        return [table for table in (node_table, server_table) if table.rows]
    # The empty column widens the gap, since a row's node and server need not be on one machine.
    table = TableData(*node_table.columns, TableColumn(""), *server_table.columns)
    for left, right in zip_longest(node_rows, server_rows):
        table.add_row(*(left or [NO_TEXT] * 2), NO_TEXT, *(right or [NO_TEXT] * 3))
    return [table]


def _max_width(states: Sequence[StyledText]) -> int:
    return max([len("STATE"), *(len(state.text) for state in states)])


def _latency(server: ServerPresenter) -> StyledText:
    round_trip_ms = server.server.round_trip_ms
    is_current = round_trip_ms is not None and not server.fault
    return StyledText(f"{round_trip_ms:.1f} ms" if is_current else EMPTY_VALUE, NOTE_STYLE)


def _totals(view: ClusterStatusView, nodes: Sequence[NodePresenter]) -> StyledText:
    """Count the ready nodes and the responding servers. The manual's patch day waits for this line."""
    if view.tolerates < 0:
        responding = sum(each.votes for each in view.instances)
        share = format_server_share(responding, len(view.instances), "respond")
        return cell(f"{share}; this node needs {-view.tolerates} more")
    faulty = sum(node.has_fault for node in nodes)
    ready = len(running_nodes(nodes)) - faulty
    text = f"{format_count(ready, 'node')} {'is' if ready == 1 else 'are'} ready"
    if faulty:
        text += f", {faulty} {'is' if faulty == 1 else 'are'} not"
    return ShortNames.of(view).cell(f"{text}; " + describe_servers(view))


def _reason_lines(verdict: Verdict, nodes: Sequence[NodePresenter]) -> list[StyledText]:
    """Say why the first few nodes are not ready, unless a problem of the verdict has said it already."""
    view, lines = verdict.view, []
    explained = {
        (name, STATES_BY_PROBLEM[problem.kind])
        for problem in verdict.problems
        if problem.kind in STATES_BY_PROBLEM
        for name in (problem.node, *problem.nodes)  # a problem is about one node or about several
    }
    if view.pause:  # this node's own pause, which has more details than it publishes to the others
        lines.append(ShortNames.of(view).cell(describe_pause(view.node, view.pause), "yellow"))
        explained.add((view.node, NodeState.PAUSED))
    unexplained = (node for node in nodes if node.reason and (node.name, node.state) not in explained)
    lines += (cell(node.describe(), node.style) for node in unexplained)
    return lines[:MAX_LISTED_NAMES]


def _version_lines(view: ClusterStatusView, nodes: Sequence[NodePresenter]) -> list[StyledText]:
    by_version: dict[str, list[str]] = {}
    for node in nodes:
        if (entry := node.live_entry) and not is_same_version(entry.version, view.version):
            by_version.setdefault(short_version(entry.version, view.version), []).append(node.short_name)
    groups = [f"{version} on {list_names(names)}" for version, names in by_version.items()]
    return [cell(f"other versions: {'; '.join(groups[:MAX_LISTED_NAMES])}")] if groups else []
