"""The problems of Redis servers without a vote, and the remedy for a lost majority."""

from collections.abc import Iterator

from leader.base.sentence import Sentence, join, nodes_are
from leader.base.snapshot import NodeView, RedisServerView
from leader.model.cluster_state import ClusterState
from leader.model.server_hosts import START_UNIT, ServerFault, ServerLauncher
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from leader.problems.safeguard_rules import takeover_obstacle


def server_problems(state: ClusterState) -> Iterator[Problem]:
    """Yield a problem for each Redis server that has no vote, or none yet."""
    yield from (_lost_server(state, server) for server in state.view.instances if not server.votes)
    for name in state.view.starting_servers():
        fault = state.server_hosts.title(name) + " cannot vote yet"
        yield Problem(ProblemKind.SERVER_STARTING, fault, advice="wait up to two leases", subject=name)


def majority_remedy(state: ClusterState) -> str:
    """Say how to regain the majority, or return "" if no server is known to have failed."""
    hosts = state.server_hosts
    faults = {server.name: _fault_of(state, server) for server in state.view.instances if not server.votes}
    # A server that responds with an error, as for a wrong password, has shown its exact cause, so its advice
    # comes first. It names the server unless it applies to all failed ones.
    for name, fault in faults.items():
        if fault.advice and not fault.is_down:
            is_common = all(other.advice == fault.advice for other in faults.values())
            return fault.advice if is_common else Sentence(t"for {hosts.title(name)}: {fault.advice}")
    if not faults:
        return ""
    # Only a refused connection shows that a server is stopped. Silence may also be a broken network.
    start = hosts.start_advice(*faults) if all(fault.is_stopped for fault in faults.values()) else ""
    # `start` is also empty if it is unknown where and how the servers run.
    return start or "restore access to " + hosts.title(*faults)


def _fault_of(state: ClusterState, server: RedisServerView) -> ServerFault:
    if fault := state.server_faults.get(server.name):
        return fault
    hosts = state.server_hosts
    silence = hosts.title(server.name) + " has not responded within the last lease"
    return ServerFault(silence, advice=hosts.silence_advice(server.name), is_silent=True)


def _lost_server(state: ClusterState, server: RedisServerView) -> Problem:
    """Describe a server without a vote, together with the nodes that went silent at the same time."""
    fault, nodes = _fault_of(state, server), state.nodes_lost_with(server)
    if not nodes:
        return Problem(
            ProblemKind.SERVER_DOWN, fault.fault, advice=fault.advice, subject=server.name, variant=fault.kind
        )
    host = state.server_hosts.nodes.get(server.name)  # the node on the server's machine, if one is known
    text, remedy = Sentence(t"{nodes_are(nodes)} down, and {fault.fault}"), fault.advice
    if fault.is_down and nodes == [host]:  # one machine, and no error reply that the text would have to quote
        text = Sentence(t"{host:node} and its Redis server are down")
    # Silence suggests a dead machine, for which the advice about the server would not help. If the host is
    # unknown, a node that went silent at the same time is taken for it.
    if fault.is_silent and (host is None or host in nodes):
        remedy = Sentence(t"start the machine {host or nodes[0]:node}, or check its network")
    # A refused connection shows that the machine runs, so the units of the server and the agent were both
    # stopped. One command starts them: "systemctl start leader-redis leader".
    elif fault.is_stopped and host in nodes and state.server_hosts.launcher is ServerLauncher.SYSTEMD:
        remedy = Sentence(t"run on {host:node}: {START_UNIT} leader")
    elif others := [node for node in nodes if node != host]:  # they have failed on machines of their own
        remedy = join("; ", (remedy, Sentence(t"check {others:nodes}")))
    return Problem(
        ProblemKind.SERVER_DOWN,
        text,
        note=_describe_reserves(state),
        own_remedy=remedy,
        subject=server.name,
        variant=fault.kind,
        nodes=tuple(nodes),
    )


def _describe_reserves(state: ClusterState) -> str:
    """Describe the remaining redundancy, as in "no spare leader; 2 of 3 Redis servers left"."""
    spares = sum(_can_take_over(state, node) for node in state.view.nodes) - 1
    leaders = f"{spares if spares > 0 else 'no'} spare leader{'s' if spares > 1 else ''}"
    servers = state.view.instances
    return f"{leaders}; {sum(server.votes for server in servers)} of {len(servers)} Redis servers left"


def _can_take_over(state: ClusterState, node: NodeView) -> bool:
    """Return whether a node is a candidate, and could run the jobs of each of its elections."""
    elections = [election for election, priority in node.priority.items() if priority]
    return bool(elections) and not any(takeover_obstacle(state, node, election) for election in elections)
