"""The problems of nodes that may not belong here: moved nodes, copies and namesakes."""

from collections.abc import Iterator

from leader.base.sentence import Sentence, nodes_are
from leader.model.cluster_state import ClusterState
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem


def identity_problems(state: ClusterState) -> Iterator[Problem]:
    """Yield the problems of the live nodes."""
    yield from _moved_nodes(state)
    yield from _copies(state)
    for node in sorted(state.alive):
        if state.conditions_of(node).has_namesake:
            advice = "give each machine its own name, with `leader config set node.name NAME` or LEADER_NODE"
            yield Problem(
                ProblemKind.NODE_TWIN,
                Sentence(t"two agents run under the name {node:node}"),
                advice=advice,
                node=node,
            )


def _moved_nodes(state: ClusterState) -> Iterator[Problem]:
    # If the lists of servers overlap, the servers reject the node, which is a problem of its own.
    conditions = {node: state.conditions_of(node) for node in sorted(state.alive)}
    rivals = {node: each.rivals for node, each in conditions.items() if each.rivals and not each.rejection}
    if not rivals:
        return
    nodes, others = tuple(rivals), sorted(frozenset().union(*rivals.values()))
    yield Problem(
        ProblemKind.MOVED,
        Sentence(
            t"{nodes:nodes} moved to another cluster name, database or list of servers, and cannot lead"
        ),
        cause=Sentence(t"the former cluster still runs on {others:nodes}"),
        advice=Sentence(
            t"finish or undo the move; if two clusters are meant, run on {nodes[0]:node}: leader resume"
        ),
        nodes=nodes,
    )


def _copies(state: ClusterState) -> Iterator[Problem]:
    copies: dict[str, list[str]] = {}
    for node in sorted(state.alive):
        if (source := state.conditions_of(node).source) in state.alive:
            copies.setdefault(source, []).append(node)
    for source, nodes in copies.items():
        yield Problem(
            ProblemKind.COPY,
            Sentence(t"{nodes_are(nodes)} cloned from {source:node}"),
            note="a clone leads only if no other node can",
            advice="if it belongs to this cluster, run there: leader resume; otherwise stop its agent",
            subject=source,
            nodes=tuple(nodes),
        )
