"""The problem of an election whose other candidates have stopped.

A group that uses separate Redis servers may be scaled in to one node. But machines that host the servers are
meant to stay, so there it is a fault.
"""

from collections.abc import Iterator

from leader.model.cluster_state import ClusterState
from leader.problems.kinds import ProblemKind
from leader.problems.model import AlertResolution, Problem, list_names

STOPPED_AGENT_REMEDY = (
    "run there: systemctl start leader (for a node that is gone for good: leader forget NODE)"
)


def missing_candidates(state: ClusterState, election: str) -> list[str]:
    """Return the sorted names of an election's known candidates whose agents are not running."""
    known = state.known_candidates.get(election, {})
    # A node that has missed a quorum change was retired by it, and the servers would reject it.
    current = (node for node, generation in known.items() if generation >= state.view.generation)
    return sorted(node for node in current if node not in state.alive)


def last_server_host(state: ClusterState, election: str) -> str:
    """Return the only node that can lead an election if it hosts a Redis server, or else ""."""
    able = [node for node in _live_candidates(state, election) if state.conditions_of(node).contends]
    return able[0] if len(able) == 1 and state.conditions_of(able[0]).hosts_server else ""


def _live_candidates(state: ClusterState, election: str) -> list[str]:
    return [
        node.name for node in state.view.nodes if node.name in state.alive and node.priority.get(election)
    ]


def spare_leader_problems(state: ClusterState) -> Iterator[Problem]:
    """Yield a problem for each election that has lost its spare leaders."""
    if state.view.tolerates < 0:  # the other nodes look dead, but this one may only be cut off
        return
    problems = (_find_problem(state, election) for election in sorted(state.known_candidates))
    yield from filter(None, problems)


def _find_problem(state: ClusterState, election: str) -> Problem | None:
    missing = missing_candidates(state, election)
    last = last_server_host(state, election) if missing else ""
    if not last or _is_machine_down(state, missing):
        return None
    cause = f"the agent has stopped on {list_names(missing)}"
    fault = f"no node can take over {election} from {last}"
    return Problem(ProblemKind.NO_SPARE, fault, cause=cause, advice=STOPPED_AGENT_REMEDY, election=election)


def _is_machine_down(state: ClusterState, missing: list[str]) -> bool:
    """Return whether the last spare was lost together with a Redis server, whose problem reports both."""
    lost_servers = [server for server in state.view.instances if not server.votes]
    seen = [node for node in missing if node in state.last_seen_ms_ago]
    if not seen:  # the registry has forgotten when they stopped, which must not add an alert a day later
        return bool(lost_servers)
    last_spare = min(seen, key=state.last_seen_ms_ago.__getitem__)
    return any(last_spare in state.nodes_lost_with(server) for server in lost_servers)


def find_spare_leader_resolution(state: ClusterState, election: str) -> AlertResolution | None:
    """Return how an election's lack of a spare leader has ended, or None if it may not have."""
    live = _live_candidates(state, election)
    if len(live) > 1:
        has_spare = sum(state.conditions_of(node).contends for node in live) > 1
        return AlertResolution.RECOVERED if has_spare else None
    missing = missing_candidates(state, election)
    is_configured = any(election in node.roles for node in state.view.nodes)
    # The last node that has the election also deregisters for a reboot.
    may_be_rebooting = any(node in state.recently_seen for node in missing)
    return None if missing and (is_configured or may_be_rebooting) else AlertResolution.REMOVED
