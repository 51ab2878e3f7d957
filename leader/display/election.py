"""The output of `leader status ELECTION`, as pure functions of the read model."""

from collections.abc import Iterable

from leader.base.sentence import Sentence, join
from leader.base.snapshot import (
    ClusterStatusView,
    ElectionRole,
    ElectionView,
    LeadershipPeriodView,
    NodeView,
    ServerLeaseView,
)
from leader.display.formatting import cell, format_age, piped_only_cell, short_duration
from leader.display.local_time import time_cell
from leader.display.nodes import NodeState
from leader.display.short_names import ShortNames
from leader.display.status import node_state, section, summary_lines
from leader.display.table import OutputPart, StyledText, TableColumn, TableData
from leader.election.rules.successors import rank_key

MAX_TRANSITIONS = 5


def election_report(
    view: ClusterStatusView, election: ElectionView, leaderships: Iterable[LeadershipPeriodView] = ()
) -> list[OutputPart]:
    """Build the report on one election: leader, this node's role, votes, candidates and history."""
    names = ShortNames.of(view)
    return [
        _leader_line(election, names),
        names.cell(_describe_role(view.node, election)),
        *(cell(message) for message in _describe_takeover(view, election)),
        *summary_lines(view),
        *section(vote_table(view, election)),
        *section(candidate_table(view, election)),
        *section(transition_table(election.election, leaderships, names)),
    ]


def vote_table(view: ClusterStatusView, election: ElectionView) -> TableData:
    """Build a table with each Redis server's lease record and vote in this election."""
    problems = {instance.name: instance.problem for instance in view.instances}
    table = TableData(
        TableColumn("REDIS SERVER", min_width=8, piped_title="INSTANCE"),
        TableColumn("RECORD"),
        TableColumn("LEADER", rank=2, min_width=8, piped_title="HOLDER"),
        TableColumn("HIGHEST TERM", rank=3),
        TableColumn("STANDS FOR", rank=1),
        TableColumn("VOTE", min_width=10),
        TableColumn("PROBLEM", is_note=True),
    )
    names = ShortNames.of(view)
    for vote in election.votes:
        table.add_row(
            names.server_cell(vote.instance),
            cell(vote.state),
            names.node_cell(vote.holder),
            cell(str(vote.term) if vote.term else ""),
            cell(short_duration(vote.standing_ms) if vote.state != "unknown" else ""),
            names.cell(_vote(vote, view.node), "green" if vote.granted else ""),
            names.cell(problems.get(vote.instance, ""), "red"),
        )
    return table


def candidate_table(view: ClusterStatusView, election: ElectionView) -> TableData:
    """Build a table of the nodes in the order they would become leader, noting why any is ineligible."""
    name, names = election.election, ShortNames.of(view)
    candidates = [node for node in view.nodes if name in node.priority]  # the others do not take part
    candidates.sort(
        key=lambda node: rank_key(
            name, node.name, node.priority[name], ranks_last=name in node.cron_fault_elections
        )
    )
    table = TableData(
        TableColumn("RANK"),
        TableColumn("CANDIDATE", min_width=9),
        TableColumn("PRIORITY"),
        TableColumn("LAST SEEN", rank=1),
        TableColumn("COULD LEAD"),
        TableColumn("WHY NOT", is_note=True),
    )
    for rank, node in enumerate(candidates, 1):
        leads = node.name == election.leader
        obstacle = "" if leads else ineligibility_reason(view, election, node)
        # A node with a broken cron could still lead. The note then explains why it ranks last.
        cron_fault = node.reason if name in node.cron_fault_elections else ""
        table.add_row(
            cell(str(rank)),
            names.node_cell(node.name, "bold" if node.name == view.node else ""),
            cell(str(node.priority[name])),
            cell(format_age(node.seen_ms_ago)),
            cell(*(("leads", "bold green") if leads else ("no", "yellow") if obstacle else ("yes", ""))),
            names.cell(obstacle or cron_fault),
        )
    return table


def transition_table(
    election: str, leaderships: Iterable[LeadershipPeriodView], names: ShortNames
) -> TableData:
    """Build a table of the election's recent leaderships and why each ended, newest first."""
    table = TableData(
        TableColumn("LEADER", min_width=8),
        TableColumn("BEGAN", rank=2),
        TableColumn("LASTED"),
        TableColumn("ENDED"),
        TableColumn("THEN NO LEADER", rank=1, piped_title="THEN NOBODY"),
        TableColumn("TERM", rank=3),
        TableColumn("BECAUSE", is_note=True),
    )
    for leadership in [each for each in leaderships if each.election == election][:MAX_TRANSITIONS]:
        is_ongoing = not leadership.ended
        table.add_row(
            names.node_cell(leadership.node, "bold green" if is_ongoing else ""),
            time_cell(leadership.began),
            cell(short_duration(leadership.lasted_ms)),
            cell(leadership.cause or ("not yet" if is_ongoing else "")),
            # The time until the next leader took over. There is none yet if the gap is None.
            cell("" if leadership.gap_ms is None else f"for {short_duration(leadership.gap_ms)}"),
            piped_only_cell(str(leadership.term)),
            names.cell(leadership.describe_end()),
        )
    return table


# Summary lines.


def _leader_line(election: ElectionView, names: ShortNames) -> StyledText:
    if not election.leader:
        status = f"unknown: {election.unknown}" if election.unknown else "nobody leads"
        return cell(f"election {election.election}: {status}", "bold red")
    text = Sentence(t"election {election.election}: {election.leader:node} leads with term {election.term}")
    return names.cell(text, "bold green")


def _describe_role(node: str, election: ElectionView) -> str:
    since = short_duration(election.since_ms)
    if election.role is ElectionRole.HOLDER:
        return Sentence(t"this node, {node:node}, has led it for {since}")
    role = "only an observer" if election.role is ElectionRole.OBSERVER else "a candidate"
    text = Sentence(t"this node, {node:node}, does not lead it; it has been {role} for {since}")
    return join(": ", (text, election.reason))


def _describe_takeover(view: ClusterStatusView, election: ElectionView) -> list[str]:
    """Describe how soon the leadership could change, from this node's point of view.

    For the leader, the message gives the time left on its lease. For a candidate, it gives the earliest
    time to take over. The list is empty if this node is not eligible to lead.
    """
    if election.role is ElectionRole.HOLDER:
        return [f"its lease lasts {short_duration(election.remaining_ms)} more unless it is renewed"]
    if election.role is ElectionRole.OBSERVER or view.pause or view.unfit:
        return []
    if election.takeover_in_ms is None:
        return ["when it could take over is unknown: too few servers respond"]
    condition = ", unless the lease is renewed" if election.leader else " at the earliest"
    return [f"it could take over in {short_duration(election.takeover_in_ms)}{condition}"]


# Single values.


def _vote(vote: ServerLeaseView, this_node: str) -> str:
    if vote.granted:
        return Sentence(t"for {this_node:node}")
    return Sentence(t"for {vote.holder:node}") if vote.state == "held" else ""


def ineligibility_reason(view: ClusterStatusView, election: ElectionView, node: NodeView) -> str:
    """Return the reason why a node is not eligible to lead, such as being paused, or "" if it is eligible."""
    if node.priority[election.election] == 0:
        return "it only observes: its priority is 0"
    match node_state(node, view.lease_ms):
        case NodeState.REJECTED:
            return node.reason
        case NodeState.PAUSED | NodeState.UNFIT as state:
            # A pause's reason begins with "by USER".
            separator = " " if state is NodeState.PAUSED else ": "
            return join(separator, (state, node.reason))
        case NodeState.CUT_OFF:
            return "it cannot reach a majority of the Redis servers"
        case NodeState.SILENT:
            return f"not seen for {short_duration(node.seen_ms_ago)}, longer than a lease"
    return ""
