"""The output of `leader status ELECTION`, as pure functions of the read model."""

from collections.abc import Iterable

from leader.protocol.snapshot import AgentView, ElectionView, LeadershipView, NodeView, Role, VoteView
from leader.protocol.successors import rank_key
from leader.tui.formatting import ago, brief, cell
from leader.tui.status import NodeState, section, standing, state_of
from leader.tui.table import Cell, Column, Part, Table

SHOWN_TRANSITIONS = 5


def explanation(view: AgentView, election: ElectionView, past: Iterable[LeadershipView] = ()) -> list[Part]:
    """Build the report on one election: leader, this node's role, votes, candidates and history."""
    return [
        _who_leads(election),
        cell(_this_node(view.node, election)),
        *(cell(sentence) for sentence in _prospect(view, election)),
        *standing(view),
        *section(vote_table(view, election)),
        *section(candidate_table(view, election)),
        *section(transition_table(election.election, past)),
    ]


def vote_table(view: AgentView, election: ElectionView) -> Table:
    """Build a table with each Redis server's lease record and vote in this election."""
    problems = {instance.name: instance.problem for instance in view.instances}
    table = Table(
        Column("INSTANCE", min_width=8),
        Column("RECORD"),
        Column("HOLDER", rank=2, min_width=8),
        Column("HIGHEST TERM", rank=3),
        Column("STANDS FOR", rank=1),
        Column("VOTE", min_width=10),
        Column("PROBLEM", is_note=True),
    )
    for vote in election.votes:
        table.add_row(
            cell(vote.instance),
            cell(vote.state),
            cell(vote.holder),
            cell(str(vote.term) if vote.term else ""),
            cell(brief(vote.standing_ms) if vote.state != "unknown" else ""),
            cell(_vote(vote, view.node), "green" if vote.granted else ""),
            cell(problems.get(vote.instance, ""), "red"),
        )
    return table


def candidate_table(view: AgentView, election: ElectionView) -> Table:
    """Build a table of the nodes in order of succession, with the reason for each that cannot lead."""
    name = election.election
    known = [node for node in view.nodes if name in node.priority]
    known.sort(key=lambda node: rank_key(name, node.name, node.priority[name]))
    table = Table(
        Column("RANK"),
        Column("CANDIDATE", min_width=9),
        Column("PRIORITY"),
        Column("LAST SEEN", rank=1),
        Column("COULD LEAD"),
        Column("WHY NOT", is_note=True),
    )
    for place, node in enumerate(known, 1):
        leads, why = node.name == election.leader, _why_not(view, election, node)
        table.add_row(
            cell(str(place)),
            cell(node.name, "bold" if node.name == view.node else ""),
            cell(str(node.priority[name])),
            cell(ago(node.seen_ms_ago)),
            cell(*(("leads", "bold green") if leads else ("no", "yellow") if why else ("yes", ""))),
            cell("" if leads else why),
        )
    return table


def transition_table(election: str, past: Iterable[LeadershipView]) -> Table:
    """Build a table of the election's recent leaderships and why each ended, newest first."""
    table = Table(
        Column("LEADER", min_width=8),
        Column("BEGAN", rank=2),
        Column("LASTED"),
        Column("ENDED"),
        Column("THEN NOBODY", rank=1),
        Column("TERM", rank=3),
        Column("BECAUSE", is_note=True),
    )
    for one in [one for one in past if one.election == election][:SHOWN_TRANSITIONS]:
        lasts = not one.ended
        table.add_row(
            cell(one.node, "bold green" if lasts else ""),
            cell(one.began),
            cell(brief(one.lasted_ms)),
            cell(one.cause or ("not yet" if lasts else "")),
            cell("" if one.gap_ms is None else f"for {brief(one.gap_ms)}"),
            cell(str(one.term)),
            cell(one.reason),
        )
    return table


# Summary lines.


def _who_leads(election: ElectionView) -> Cell:
    if not election.leader:
        who = f"unknown: {election.unknown}" if election.unknown else "nobody leads"
        return cell(f"election {election.election}: {who}", "bold red")
    return cell(
        f"election {election.election}: {election.leader} leads with term {election.term}", "bold green"
    )


def _this_node(node: str, election: ElectionView) -> str:
    since = brief(election.since_ms)
    if election.role is Role.HOLDER:
        return f"this node, {node}, has led it for {since}"
    role = "only an observer" if election.role is Role.OBSERVER else "a candidate"
    why = f": {election.reason}" if election.reason else ""
    return f"this node, {node}, does not lead it; it has been {role} for {since}{why}"


def _prospect(view: AgentView, election: ElectionView) -> list[str]:
    """Describe when this node's lease expires or when it could take over; nothing if it is ineligible."""
    if election.role is Role.HOLDER:
        return [f"its lease lasts {brief(election.remaining_ms)} more unless it is renewed"]
    if election.role is Role.OBSERVER or view.pause or view.unfit:
        return []
    if election.takeover_in_ms is None:
        return ["when it could take over is unknown: too few servers respond"]
    if election.leader:
        return [f"it could take over in {brief(election.takeover_in_ms)}, unless the lease is renewed"]
    return [f"it could take over in {brief(election.takeover_in_ms)} at the earliest"]


# Single values.


def _vote(vote: VoteView, this_node: str) -> str:
    if vote.granted:
        return f"for {this_node}"
    return f"for {vote.holder}" if vote.state == "held" else ""


def _why_not(view: AgentView, election: ElectionView, node: NodeView) -> str:
    """Return why a node cannot lead regardless of the other nodes, or "" if it can."""
    if node.priority[election.election] == 0:
        return "it only observes: its priority is 0"
    because = f": {node.reason}" if node.reason else ""
    match state_of(node, view.lease_ms):
        case NodeState.PAUSED:
            return f"paused{because}"
        case NodeState.UNFIT:
            return f"unfit{because}"
        case NodeState.CUT_OFF:
            return "it cannot reach a majority of the Redis servers"
        case NodeState.SILENT:
            return f"not seen for {brief(node.seen_ms_ago)}, longer than a lease"
        case NodeState.READY:
            return ""
