"""The problem of an election whose other candidates have stopped, are paused or are unhealthy.

A group that uses separate Redis servers may be scaled in to one node, so there only a spare that has died is
a fault. Machines that host the servers are meant to stay, so there any stopped agent is one. A pause with an
end is planned work, and no fault.
"""

import math
from collections.abc import Iterator
from itertools import compress
from typing import NamedTuple

from leader.base.sentence import Sentence, join, nodes_are
from leader.base.snapshot import NodeView
from leader.model.cluster_state import ClusterState
from leader.problems.kinds import DOCTOR, ProblemKind, ProblemVariant
from leader.problems.model import AlertResolution, Problem

STOPPED_AGENT_REMEDY = (
    "run there: systemctl start leader (for a node that is gone for good: leader forget NODE)"
)
REPLICA_REMEDY = "start another replica"
"""A replica that is missing or stopping is replaced, not repaired."""


def missing_candidates(state: ClusterState, election: str) -> list[str]:
    """Return the sorted names of an election's known candidates whose agents are not running."""
    known = state.known_candidates.get(election, {})
    # A node that has missed a quorum change was retired by it, and the servers would reject it.
    current = (node for node, generation in known.items() if generation >= state.view.generation)
    return sorted(node for node in current if node not in state.alive)


def last_server_host(state: ClusterState, election: str) -> str:
    """Return the only node that can lead an election if it hosts a Redis server, or else ""."""
    able = _able_candidates(state, election)
    return able[0] if len(able) == 1 and state.conditions_of(able[0]).hosts_server else ""


def are_all_candidates_rejected(state: ClusterState, election: str) -> bool:
    """Return whether an election has live candidates, and the Redis servers reject each of them."""
    live = _live_candidates(state, election)
    return bool(live) and all(state.conditions_of(node.name).rejection for node in live)


def _live_candidates(state: ClusterState, election: str) -> list[NodeView]:
    return [node for node in state.view.nodes if node.name in state.alive and node.priority.get(election)]


def _able_candidates(state: ClusterState, election: str) -> list[str]:
    return [
        node.name for node in _live_candidates(state, election) if state.conditions_of(node.name).contends
    ]


class UnableCandidates(NamedTuple):
    """The candidates that cannot lead an election, by the reason."""

    paused: list[str]
    unhealthy: list[str]
    stopped: list[str]

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all of them."""
        return *self.paused, *self.unhealthy, *self.stopped

    def describe(self) -> str:
        """Name them, as in "b is paused, and the agent has stopped on c"."""
        causes = (
            nodes_are(self.paused) + " paused",
            nodes_are(self.unhealthy) + " unhealthy",
            Sentence(t"the agent has stopped on {self.stopped:nodes}"),
        )
        return join(", and ", compress(causes, self))

    def advise(self, state: ClusterState) -> str:
        """Say how to let the first of them lead, since one is enough."""
        if resumable := self._resumable(state):
            return Sentence(t"run on {resumable[0]:node}: leader resume")
        if node := self.doctor_node(state):
            return Sentence(t"run on {node:node}: {DOCTOR}")
        if self.paused or (self.stopped and state.is_replica):
            return REPLICA_REMEDY
        return STOPPED_AGENT_REMEDY if self.stopped else ""

    def doctor_node(self, state: ClusterState) -> str:
        """Return the unhealthy node to examine, or "" if there is none or a resume is quicker."""
        return self.unhealthy[0] if self.unhealthy and not self._resumable(state) else ""

    def _resumable(self, state: ClusterState) -> list[str]:
        return [node for node in self.paused if not state.conditions_of(node).is_exiting]


def unable_candidates(state: ClusterState, election: str) -> UnableCandidates:
    """Return the candidates that are known to be unable to lead."""
    if state.view.tolerates < 0:  # the other nodes look dead, but this one may only be cut off
        return UnableCandidates([], [], [])
    live = _live_candidates(state, election)
    # A paused node is listed only as paused. One that awaits its first health check has not failed it.
    unhealthy = [node.name for node in live if not (node.fit or node.paused or node.awaits_health_check)]
    return UnableCandidates(
        [node.name for node in live if node.paused], unhealthy, missing_candidates(state, election)
    )


def spare_leader_problems(state: ClusterState) -> Iterator[Problem]:
    """Yield a problem for each election that has lost its spare leaders."""
    problems = (_find_problem(state, election) for election in sorted(state.known_candidates))
    yield from filter(None, problems)


def _find_problem(state: ClusterState, election: str) -> Problem | None:
    """Return the problem of an election in which only one node can lead, unless that seems to be intended."""
    able = _able_candidates(state, election)
    if len(able) != 1:  # with none, the election has no leader, which is a problem of its own
        return None
    unable = unable_candidates(state, election)
    hosts_server = state.conditions_of(able[0]).hosts_server
    if not hosts_server:  # the group may have been scaled in, so only a spare that has died counts
        unable = unable._replace(stopped=_dead_spares(state, unable.stopped))
    has_endless_pause = any(state.conditions_of(node).is_paused_indefinitely for node in unable.paused)
    # If a Redis server was lost with the agent, the server's problem reports both.
    has_stopped_agent = bool(unable.stopped) and not _is_machine_down(state, unable.stopped)
    if not (has_endless_pause or unable.unhealthy or has_stopped_agent):
        return None
    # `RUNNING_SPARES` records that no cleanly stopped agent is the fault, so a scale-in may end the alert.
    return Problem(
        ProblemKind.NO_SPARE,
        Sentence(t"no node can take over {election} from {able[0]:node}"),
        cause=unable.describe(),
        advice=unable.advise(state),
        doctor_node=unable.doctor_node(state),
        election=election,
        nodes=unable.names,
        variant="" if has_stopped_agent and hosts_server else ProblemVariant.RUNNING_SPARES,
    )


def _dead_spares(state: ClusterState, missing: list[str]) -> list[str]:
    """Return the missing candidates that have died since the group last shrank on purpose.

    An agent that is told to stop deregisters. A node that is drained, or a replica that is stopping, is
    paused before its platform may kill it. So a silent node that is registered and not paused has died.

    Say that b crashes at noon, while a and c keep running. In the evening, the group is scaled in and c
    stops. Node a is now alone because its operator wants that, so b's crash must not raise an alert.
    """
    unpaused = {node.name for node in state.view.nodes if not node.paused}
    ms_ago = {node: state.last_seen_ms_ago[node] for node in missing if node in state.last_seen_ms_ago}
    # The last scale-in is the latest exit of a node that deregistered or was paused. Without one, all count.
    scale_in_ms_ago = min((ms for node, ms in ms_ago.items() if node not in unpaused), default=math.inf)
    return [node for node, ms in ms_ago.items() if ms < scale_in_ms_ago]


def _is_machine_down(state: ClusterState, missing: list[str]) -> bool:
    """Return whether the last spare was lost together with a Redis server, whose problem reports both."""
    lost_servers = [server for server in state.view.instances if not server.votes]
    seen = [node for node in missing if node in state.last_seen_ms_ago]
    if not seen:  # the registry has forgotten when they stopped, which must not add an alert a day later
        return bool(lost_servers)
    last_spare = min(seen, key=state.last_seen_ms_ago.__getitem__)
    return any(last_spare in state.nodes_lost_with(server) for server in lost_servers)


def find_spare_leader_resolution(state: ClusterState, problem: Problem) -> AlertResolution | None:
    """Return how an election's lack of a spare leader has ended, or None if it may not have.

    It has recovered once two nodes can lead. It is removed once no missing node is expected back, as after
    `leader forget`, or once no node has the election any more.
    """
    election = problem.election
    live = _live_candidates(state, election)
    if len(live) > 1:  # a spare runs, but may still be paused or unhealthy
        return AlertResolution.RECOVERED if len(_able_candidates(state, election)) > 1 else None
    missing = missing_candidates(state, election)
    has_separate_servers = bool(live) and not state.conditions_of(live[0].name).hosts_server
    # The alert was about a paused, unhealthy or dead spare, in a group that may shrink on purpose.
    if problem.variant == ProblemVariant.RUNNING_SPARES and has_separate_servers:
        missing = list(filter(state.may_return, missing))  # the others were scaled in, or have expired
    is_configured = any(election in node.roles for node in state.view.nodes)
    # The last node that has the election also deregisters for a reboot.
    may_be_rebooting = any(node in state.recently_seen for node in missing)
    return None if missing and (is_configured or may_be_rebooting) else AlertResolution.REMOVED
