"""Rules for the other nodes, based on their registry entries on the Redis servers."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby

from leader.doctor import Finding, Severity
from leader.durations import format_duration
from leader.instances.node_entry import Entry
from leader.protocol.snapshot import clocks_apart

YOUNG_LEASES = 3
"""A node that registered within this many leases is live; older entries may be stale."""


@dataclass(frozen=True, slots=True)
class NodeSight:
    """A node's registry entry on one Redis server, with its age."""

    entry: Entry
    age_ms: int


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """The facts needed to compare this node with the other nodes.

    `processes` maps each Redis address to the server process that this node reaches there (empty if none).
    `registry_samples` holds successive readings of each server's registry.
    """

    node: str
    version: str
    lease_ms: int
    generation: int
    elections: Collection[str]
    processes: Mapping[str, str]
    glances: Sequence[Sequence[Sequence[NodeSight]]]
    cluster: str = ""
    other_clusters: Collection[str] = ()
    """Other clusters with live nodes on the same Redis servers."""
    unresolved: Collection[str] = ()
    """The addresses in this node's list whose host name does not resolve."""

    def latest(self) -> dict[str, NodeSight]:
        """Return each node's most recent entry."""
        found: dict[str, NodeSight] = {}
        for sight in (sight for glances in self.glances for sight in (glances[-1] if glances else ())):
            known = found.get(sight.entry.node)
            if known is None or sight.age_ms < known.age_ms:
                found[sight.entry.node] = sight
        return dict(sorted(found.items()))

    def young(self) -> dict[str, NodeSight]:
        """Return the most recent entries of the live nodes."""
        most_ms = YOUNG_LEASES * self.lease_ms
        return {node: sight for node, sight in self.latest().items() if sight.age_ms <= most_ms}


def misspelt(around: ClusterFacts) -> dict[str, list[str]]:
    """Map each live node to the addresses that it lists instead of this node's unresolvable ones."""
    found = {}
    for node, sight in around.young().items():
        more = sorted(set(sight.entry.processes) - set(around.processes))
        if node != around.node and 0 < len(more) <= len(around.unresolved):
            found[node] = more
    return found


def examine(around: ClusterFacts) -> list[Finding]:
    """Check the nodes of this cluster."""
    found, young = [*_strayed(around), *_misspelt(around), *_apart(around)], around.young()
    for node, sight in around.latest().items():
        found += _twins(node, around)
        if node == around.node:
            continue
        if node not in young:
            found.append(_gone(node, sight))
        elif _is_unknown(sight.entry, around):
            found.append(_unknown(node))
        else:
            found += [*_servers(sight.entry, around), *_state(sight.entry, around)]
    return found


def _strayed(around: ClusterFacts) -> Iterator[Finding]:
    """Report a node that is alone in its cluster while another cluster uses the same servers."""
    if around.other_clusters and around.young().keys() <= {around.node}:
        names = ", ".join(sorted(around.other_clusters))
        yield Finding(
            Severity.WARNING,
            "node-other-cluster",
            f"no other node runs in cluster {around.cluster}, and its Redis servers also serve {names}",
            "if they belong together, each has a leader of its own, and jobs run twice",
            'write the same cluster = "…" on every node; if two clusters are meant, nothing is wrong',
        )


def _misspelt(around: ClusterFacts) -> Iterator[Finding]:
    """Report a mistyped host name once, instead of each of its consequences."""
    if others := misspelt(around):
        wanted = sorted({address for more in others.values() for address in more})
        yield Finding(
            Severity.CRITICAL,
            "node-other-list",
            f"this node lists {', '.join(sorted(around.unresolved))}, which does not resolve, where "
            f"{', '.join(others)} use {', '.join(wanted)} instead",
            "so its list differs from theirs, and it does not vote with them",
            "correct the host name in quorum.instances here, and reload the agent",
        )


def _apart(around: ClusterFacts) -> Iterator[Finding]:
    """Report clock skew that makes live nodes start a scheduled run far apart."""
    if apart := clocks_apart({node: sight.entry.ahead_s for node, sight in around.young().items()}):
        yield Finding(
            Severity.WARNING,
            "node-clocks",
            apart,
            "leases are safe, but crontabs start jobs at different times, so runs can be lost or repeated",
            "synchronise both: install and start chrony or systemd-timesyncd on each",
        )


def _twins(node: str, around: ClusterFacts) -> Iterator[Finding]:
    """Report two agents with the same name: their entries alternate, unlike after a restart."""
    for glances in around.glances:
        seen = [s.entry.incarnation for glance in glances for s in glance if s.entry.node == node]
        in_turn = [incarnation for incarnation, _ in groupby(seen)]
        if len(in_turn) > len(set(in_turn)):
            yield Finding(
                Severity.CRITICAL,
                "node-twin",
                f"two agents run under the name {node}",
                "they cannot be told apart: elections, status and history mix them up",
                "give each machine a name of its own: node.name in its file, or LEADER_NODE; "
                "look for machines that were cloned",
            )
            return


def _gone(node: str, sight: NodeSight) -> Finding:
    return Finding(
        Severity.INFO,
        "node-gone",
        f"node {node} was last seen {format_duration(sight.age_ms // 1000 * 1000)} ago",
        "its agent does not run, or reaches no Redis server; it cannot take over",
        f"start its agent, or run `leader doctor` on {node}; an old entry expires after a day",
    )


def _is_unknown(entry: Entry, around: ClusterFacts) -> bool:
    """Return whether a node shares neither an election nor a Redis address with this node."""
    return not (set(entry.priorities) & set(around.elections) or set(entry.processes) & set(around.processes))


def _unknown(node: str) -> Finding:
    return Finding(
        Severity.CRITICAL,
        "node-unknown",
        f"node {node} uses this cluster's name, and shares no election and no Redis address",
        "another cluster of the same name on the same servers writes into this one's keys",
        f'give one of them another name: cluster = "…" in the file of {node} and of all that belong to it',
    )


def _servers(entry: Entry, around: ClusterFacts) -> Iterator[Finding]:
    """Compare a node's generation, server list and reached server processes with this node's."""
    more = sorted(set(entry.processes) - set(around.processes))
    if entry.generation != around.generation:
        yield _other_generation(entry, around)
    elif more and entry.node not in misspelt(around):
        yield Finding(
            Severity.CRITICAL,
            "node-other-list",
            f"node {entry.node} uses Redis servers that this node does not list: {', '.join(more)}",
            "two lists may have two majorities, and so two leaders; agents refuse to vote with both",
            f"make quorum.instances the same on {entry.node} and here, in any order",
        )
    for address, process in entry.processes.items():
        own = around.processes.get(address, "")
        if own and own.partition(":")[0] != process.partition(":")[0]:
            yield Finding(
                Severity.CRITICAL,
                "node-other-server",
                f"node {entry.node} reaches a different server than this node at {address}",
                "each counts the vote of its own server, so both may get a majority",
                f"compare what the address means on {entry.node} and here (DNS, /etc/hosts, localhost, a "
                "proxy), and write one that means the same server everywhere",
            )


def _other_generation(entry: Entry, around: ClusterFacts) -> Finding:
    what = f"node {entry.node} runs generation {entry.generation} of the quorum, and this node's file says "
    if abs(entry.generation - around.generation) == 1:
        return Finding(
            Severity.INFO,
            "node-step",
            f"{what}{around.generation}",
            "the quorum is being changed, and the next step may not begin before every node runs this one",
            "update the file on the node that is behind, then run `systemctl reload leader`",
        )
    return Finding(
        Severity.CRITICAL,
        "node-other-generation",
        f"{what}{around.generation}",
        "two steps of a change need not share a Redis server, so both could have a leader",
        f"stop the agent of {entry.node} or this one, whichever is wrong, and give it the file of the others",
    )


def _state(entry: Entry, around: ClusterFacts) -> Iterator[Finding]:
    if not entry.sees_majority:
        yield Finding(
            Severity.WARNING,
            "node-minority",
            f"node {entry.node} reaches no majority of the Redis servers",
            "it cannot take over",
            f"run `leader doctor` on {entry.node}",
        )
    if entry.version != around.version:
        yield Finding(
            Severity.WARNING,
            "node-version",
            f"node {entry.node} runs leader {entry.version}, and this node has {around.version}",
            "different versions may run side by side only during an upgrade",
            "finish the upgrade: install the later one on both, and restart their agents one by one",
        )
    if entry.paused or not entry.fit:
        yield Finding(
            Severity.INFO,
            "node-aside",
            f"node {entry.node} is not a candidate: {entry.reason or 'paused'}",
            "it cannot take over meanwhile",
            f"on {entry.node}: `leader status` says why; `leader resume` ends a pause",
        )
