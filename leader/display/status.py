"""The tables of `leader status` and the web page, as pure functions of the read model.

They depend on neither the agent nor the terminal, so values look the same wherever they are shown.
"""

from collections.abc import Iterable, Mapping

from leader.base.durations import format_duration
from leader.base.plurals import format_server_share
from leader.base.sanitize import printable
from leader.base.sentence import Sentence, join, list_mentions
from leader.base.snapshot import (
    ClusterStatusView,
    ElectionRole,
    ElectionView,
    HostResourceUsage,
    NodePauseView,
    NodeView,
    describe_clock_skew,
)
from leader.display.formatting import (
    NO_MAJORITY_CONSEQUENCE,
    cell,
    describe_leaderless,
    format_age,
    leader_cell,
    piped_only_cell,
    role_cell,
    short_duration,
    short_version,
)
from leader.display.nodes import NodeState, is_observer
from leader.display.servers import describe_server_states
from leader.display.short_names import ShortNames
from leader.display.table import OutputPart, StyledText, TableColumn, TableData

MAX_SILENT_ROWS = 20
"""The table of nodes shows only the most recently seen. Crashed replicas can leave a thousand names."""


def status_report(view: ClusterStatusView) -> list[OutputPart]:
    """Build the piped report on elections, Redis servers and nodes as one node sees them."""
    return [
        headline(view),
        *summary_lines(view),
        *section(election_table(view)),
        *section(instance_table(view)),
        *section(node_table(view)),
    ]


def summary_lines(view: ClusterStatusView) -> list[OutputPart]:
    """Return the summary of the cluster's health, followed by any warnings.

    A warning appears if this node is paused or fails its health check. Clock skew between nodes
    and a possibly mistyped cluster name also cause warnings.
    """
    names, lines = ShortNames.of(view), [quorum_line(view)]
    if view.pause:
        lines.append(names.cell(describe_pause(view.node, view.pause), "bold yellow"))
    if view.unfit:
        fault = "cannot lead" if view.is_moved else "fails its health check"
        lines.append(
            names.cell(Sentence(t"this node, {view.node:node}, {fault}: {view.unfit}"), "bold yellow")
        )
    return [*lines, *cluster_notes(view)]


def cluster_notes(view: ClusterStatusView) -> list[StyledText]:
    """Return the warnings about clock skew and a possibly mistyped cluster name."""
    notes = []
    if skew := describe_clock_skew({n.name: n.ahead_s for n in view.nodes if n.seen_ms_ago < view.lease_ms}):
        notes.append(skew + ": their crontabs start jobs at different times, so synchronise them")
    if others := ", ".join(view.other_clusters):
        notes.append(
            f"this node is alone in cluster {view.cluster}, and its Redis servers also serve {others}: "
            "if they belong together, set the same cluster name on every node"
        )
    return [ShortNames.of(view).cell(note, "yellow") for note in notes]


def section(table: TableData) -> Iterable[OutputPart]:
    """Return a blank line and the table, or nothing if the table has no rows."""
    return (StyledText(""), table) if table.rows else ()


def headline(view: ClusterStatusView) -> StyledText:
    """Return the first line of the status report.

    It shows the cluster and node names, lease duration, pending configuration changes and software version.
    Only a pipe also gets the configuration's generation and the build number.
    """
    start = Sentence(t"cluster {view.cluster}, node {view.node:node}: lease {format_duration(view.lease_ms)}")
    changes = f" ({view.changes})" if view.changes else ""
    text = ShortNames.of(view).render(
        start + f"{changes}, leader {short_version(view.version, view.version)}"
    )
    piped_text = f"{start}, generation {view.generation}{changes}, leader {view.version}"
    return StyledText(text, piped_text=printable(piped_text))


def quorum_line(view: ClusterStatusView) -> StyledText:
    """Summarize the Redis servers and the elections in one line.

    It says whether a majority of the Redis servers is available, how many are to spare, and which
    elections have no leader.
    """
    servers = describe_servers(view) + (NO_MAJORITY_CONSEQUENCE if view.tolerates < 0 else "")
    leaderless = list(describe_leaderless(view.elections))
    has_spare = view.tolerates > 0 and not view.starting_servers()
    style = "bold red" if leaderless or view.tolerates < 0 else "green" if has_spare else "yellow"
    return ShortNames.of(view).cell(join("; ", [servers, *leaderless]), style)


def describe_servers(view: ClusterStatusView) -> str:
    """Say how many Redis servers respond, and how many are to spare once all of those can vote."""
    starting = view.starting_servers()
    if not starting or view.tolerates < 0:
        return view.verdict
    share = format_server_share(sum(each.votes for each in view.instances), len(view.instances), "respond")
    return Sentence(t"{share}; {list_mentions('server', starting, len(starting))} cannot vote yet")


def describe_pause(node: str, pause: NodePauseView) -> str:
    """Describe who paused this node, for how long, and why."""
    left = "until `leader resume`"
    if pause.remaining_ms is not None:
        left = f"for {short_duration(pause.remaining_ms)} more, or {left}"
    reason = f": {pause.reason}" if pause.reason else ""
    return Sentence(t"this node, {node:node}, was paused by {pause.by} at {pause.since:time} {left}{reason}")


def election_table(view: ClusterStatusView) -> TableData:
    """Build a table with one row per election."""
    table = TableData(
        TableColumn("ELECTION", min_width=10),
        TableColumn("LEADER", min_width=10),
        TableColumn("TERM", rank=4),
        TableColumn("THIS NODE IS", rank=1),
        TableColumn("FOR", rank=3),
        TableColumn("LEASE LEFT", rank=2),
        TableColumn("REMARK", is_note=True),
    )
    names = ShortNames.of(view)
    for election in view.elections:
        table.add_row(
            cell(election.election),
            leader_cell(election, names),
            piped_only_cell(str(election.term)),
            role_cell(election.role),
            cell(short_duration(election.since_ms)),
            cell(short_duration(election.remaining_ms) if election.role is ElectionRole.HOLDER else ""),
            names.cell(remark(election)),
        )
    return table


def remark(election: ElectionView) -> str:
    """Explain why this node is not the leader; return "" if it is simply because another node leads."""
    return election.obstacle if election.leader else election.reason


def instance_table(view: ClusterStatusView) -> TableData:
    """Build a table with each Redis server's voting state, latency and current problem."""
    table = TableData(
        TableColumn("REDIS SERVER", min_width=8, piped_title="INSTANCE"),
        TableColumn("VOTES"),
        TableColumn("MEDIAN", rank=1),
        TableColumn("P99", rank=3),
        TableColumn("ANSWERED", rank=2),
        TableColumn("VERSION", rank=4, piped_title="SERVER"),
        TableColumn("PROBLEM", is_note=True),
    )
    names = ShortNames.of(view)
    for presenter in describe_server_states(view):
        instance = presenter.server
        table.add_row(
            names.server_cell(instance.name, "red" if instance.problem else ""),
            cell(*(("yes", "green") if presenter.can_vote else ("no", "bold red"))),
            cell(_round_trip(instance.round_trip_ms)),
            cell(_round_trip(instance.round_trip_p99_ms)),
            cell(format_age(instance.answered_ms_ago)),
            cell(instance.server),
            names.cell(instance.problem, "red"),
        )
    return table


def _round_trip(milliseconds: float | None) -> str:
    return "" if milliseconds is None else f"{milliseconds:.2f}ms"


# Nodes.


def node_table(view: ClusterStatusView) -> TableData:
    """Build the piped table of the registered nodes and their roles.

    If there are several elections, each row lists the elections that the node leads instead of a role.
    """
    several = len(view.elections) > 1
    only = view.elections[0].election if view.elections else ""
    titles = "STATE", "PRIORITY", "LAST SEEN", "VERSION", "LOAD", "MEMORY", "DISK FREE", "REASON"
    table = TableData(*map(TableColumn, ("NODE", "LEADS" if several else "ROLE", *titles)))
    silent = sorted((n for n in view.nodes if n.seen_ms_ago >= view.lease_ms), key=lambda n: n.seen_ms_ago)
    hidden = {node.name for node in silent[MAX_SILENT_ROWS:] if node.name != view.node}
    for node in (each for each in view.nodes if each.name not in hidden):
        state = node_state(node, view.lease_ms)
        table.add_row(
            cell(node.name),
            _led_elections_cell(node.roles) if several else role_cell(node.roles.get(only, "")),
            cell("unfit" if state is NodeState.UNFIT else state),
            cell(_priority_range(node.priority)),
            cell(format_age(node.seen_ms_ago)),
            cell(node.version),
            *vitals_cells(node.vitals),
            cell(node.reason),
        )
    if hidden:  # one row stands for the nodes that have been silent for the longest
        texts = {"NODE": f"{len(hidden)} more", "STATE": NodeState.SILENT}
        texts["REASON"] = "`leader status --json` lists them"
        table.add_row(*(cell(texts.get(column.title, "")) for column in table.columns))
    return table


def node_state(node: NodeView, lease_ms: int) -> NodeState:
    """Return the most significant reason why a node cannot lead, or READY.

    Scripts rely on these values in the piped table's STATE. The screens show more, from `describe_nodes`.
    """
    if node.is_rejected and node.seen_ms_ago < lease_ms:  # a node is silent once a lease has passed
        return NodeState.REJECTED
    # A replica that is killed during its stop leaves a pause behind, which nobody can end. So a silent
    # node counts as paused only if it had lost its majority: it may then be alive, but unable to report.
    if node.paused and (node.seen_ms_ago < lease_ms or not node.sees_majority):
        return NodeState.PAUSED
    if not node.fit:
        return NodeState.UNFIT
    if not node.sees_majority:
        return NodeState.CUT_OFF
    return NodeState.SILENT if node.seen_ms_ago >= lease_ms else NodeState.READY


def _led_elections_cell(roles: Mapping[str, str]) -> StyledText:
    """Return a table cell listing the elections that a node leads, or `observer` if it can never lead."""
    if is_observer(roles):
        return cell("observer")
    led = [election for election, role in roles.items() if role == ElectionRole.HOLDER]
    return cell((f"{len(led)}: " if len(led) > 1 else "") + ", ".join(led))


def _priority_range(priority: Mapping[str, int]) -> str:
    """Format a node's priority, as a range if it differs between elections."""
    if not priority:
        return ""
    lowest, highest = min(priority.values()), max(priority.values())
    return str(highest) if lowest == highest else f"{lowest}-{highest}"


def vitals_cells(vitals: HostResourceUsage | None) -> tuple[StyledText, StyledText, StyledText]:
    """Return a node's table cells for load per CPU, memory usage and free space on its fullest disk."""
    if vitals is None:
        return cell(""), cell(""), cell("")
    path, free = min(vitals.free_disk_percent.items(), key=lambda disk: disk[1], default=("", 0.0))
    return (
        cell(f"{vitals.load_per_cpu:.2f}"),
        cell(f"{vitals.memory_percent:.0f}%"),
        cell(f"{free:.0f}% {path}" if path else ""),
    )
