"""A node's short name, state, style and reason, as every screen shows them."""

from collections.abc import Container, Iterable, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from leader.base.sanitize import printable
from leader.base.sentence import Sentence
from leader.base.snapshot import ClusterStatusView, ElectionRole, NodeView
from leader.display.formatting import NOTE_STYLE, cell, whole_duration
from leader.display.short_names import ShortNames
from leader.display.table import StyledText
from leader.model.cron_readiness import CronReadiness


class NodeState(StrEnum):
    """Whether a node can lead and run jobs. If several faults apply, the one listed first is shown."""

    SILENT = "silent"
    REJECTED = "rejected"
    PAUSED = "paused"
    MOVED = "moved"
    UNFIT = "unhealthy"
    """It fails a health check. The piped table has `unfit`, on which scripts rely."""
    CUT_OFF = "cut off"
    NO_CRON = "no cron"
    CRON_FAULT = "cron fault"
    """Cron runs, but does not start the jobs. For example, their crontab is missing."""
    DISK_FULL = "disk full"
    COPY = "copy"
    READY = "ready"
    UNKNOWN = "unknown"
    """This node has no majority, so every other one would look silent."""
    STOPPED = "stopped"
    """Its agent was shut down in the last day."""


class NodePresenter(NamedTuple):
    """One node on a screen. `describe_nodes` creates them."""

    name: str
    short_name: str
    state: NodeState
    reason: str = ""
    """Why it has that state, with short names and local times; empty if the state says it all."""
    seen_ms_ago: int = 0
    is_this_node: bool = False
    led_elections: tuple[str, ...] = ()
    has_several_elections: bool = False
    entry: NodeView | None = None
    """What it has last published, such as its version and load; None if it has stopped."""

    @property
    def has_fault(self) -> bool:
        """Whether it should run jobs, but cannot or should not."""
        return self.state not in (NodeState.READY, NodeState.UNKNOWN, NodeState.STOPPED)

    @property
    def is_observer(self) -> bool:
        """Whether it only observes in all its elections."""
        return self.entry is not None and is_observer(self.entry.roles)

    @property
    def live_entry(self) -> NodeView | None:
        """The `entry`, unless it may be out of date."""
        return None if self.state in (NodeState.SILENT, NodeState.UNKNOWN) else self.entry

    @property
    def style(self) -> str:
        """The colour of its state."""
        return "yellow" if self.has_fault else "" if self.state is NodeState.READY else NOTE_STYLE

    def name_cell(self) -> StyledText:
        """Return the short name, in bold for this node. A pipe gets the exact name."""
        style = "bold" if self.is_this_node else NOTE_STYLE if self.state is NodeState.STOPPED else ""
        return StyledText(self.short_name, style, printable(self.name))

    def label(self) -> StyledText:
        """Return the role and the state, such as `leads`, `ready`, `leads, no cron`, `silent for 2m`.

        In a cluster with several elections, `leads 2` counts those that the node leads.
        """
        leads = f"leads {len(self.led_elections)}" if self.has_several_elections else "leads"
        match self.state:
            case NodeState.READY if self.led_elections:
                return StyledText(leads, "bold green")
            case NodeState.READY if self.is_observer:
                return StyledText("observer", NOTE_STYLE)
            case NodeState.SILENT:
                return StyledText(f"silent for {whole_duration(self.seen_ms_ago)}", "bold yellow")
            case NodeState.STOPPED:
                return StyledText(f"stopped {whole_duration(self.seen_ms_ago)} ago", NOTE_STYLE)
            case state if self.has_fault:
                return StyledText(f"{leads}, {state}" if self.led_elections else state.value, "bold yellow")
        return StyledText(self.state.value, self.style)

    def describe(self) -> str:
        """Return a sentence with the node and its `reason`, such as "web1 is paused by root: new kernel"."""
        if self.state is NodeState.PAUSED:
            return f"{self.short_name} is paused {self.reason}".rstrip()
        if self.state in (NodeState.NO_CRON, NodeState.CRON_FAULT):  # their reasons name the node
            return self.reason
        return f"{self.short_name}: {self.reason}"

    def reason_cell(self) -> StyledText:
        """Return the reason, or `-`."""
        return cell(self.reason, self.style)


def describe_nodes(view: ClusterStatusView) -> list[NodePresenter]:
    """Describe the registered nodes by name, followed by the most recently stopped ones.

    `unlisted_stopped_count` counts the other stopped nodes.
    """
    names = ShortNames.of(view)
    live = {node.name for node in view.nodes if node.seen_ms_ago < view.lease_ms}
    led: dict[str, list[str]] = {}
    for election in view.elections:
        led.setdefault(election.leader, []).append(election.election)
    nodes = []
    for node in view.nodes:
        state, reason = _find_state(view, node, live)
        nodes.append(
            NodePresenter(
                node.name,
                names.node(node.name),
                state,
                reason and names.render(reason),
                node.seen_ms_ago,
                is_this_node=node.name == view.node,
                led_elections=tuple(led.get(node.name, ())),
                has_several_elections=len(view.elections) > 1,
                entry=node,
            )
        )
    return nodes + [
        NodePresenter(each.name, names.node(each.name), NodeState.STOPPED, "", each.ms_ago)
        for each in view.stopped
    ]


def unlisted_stopped_count(view: ClusterStatusView) -> int:
    """Return the number of stopped nodes that `describe_nodes` leaves out."""
    return max(0, view.stopped_count - len(view.stopped))


def most_relevant(nodes: Sequence[NodePresenter], max_count: int) -> list[NodePresenter]:
    """Choose the nodes for `max_count` rows: faults first, and stopped nodes last.

    While all running nodes fit, a change of leader moves no row.
    """
    is_crowded = len(running_nodes(nodes)) > max_count

    def rank(node: NodePresenter) -> tuple[int, ...]:
        # Crashed replicas can leave hundreds of silent names, which must not hide a live node's fault.
        silence_ms = node.seen_ms_ago if node.state is NodeState.SILENT else 0
        roles = (not node.led_elections, not node.is_this_node) if is_crowded else ()
        return node.state is NodeState.STOPPED, not node.has_fault, silence_ms * is_crowded, *roles

    return sorted(nodes, key=rank)[:max_count]


def count_hidden_nodes(
    view: ClusterStatusView, nodes: Sequence[NodePresenter], shown: Sequence[NodePresenter]
) -> StyledText:
    """Count the nodes beyond those that are shown, as in "9 more, 2 with a problem; 40 stopped"; or ""."""
    names = {node.name for node in shown}
    hidden = [node for node in nodes if node.name not in names]
    running = running_nodes(hidden)
    faulty = sum(node.has_fault for node in running)
    stopped = len(hidden) - len(running) + unlisted_stopped_count(view)
    parts = []
    if running:
        are_states_known = view.tolerates >= 0  # that takes a majority of the Redis servers
        remark = f", {faulty} with a problem" if faulty else ", all fine" if are_states_known else ""
        parts.append(f"{len(running)} more{remark}")
    if stopped:
        shows_stopped_node = any(node.state is NodeState.STOPPED for node in shown)
        parts.append(f"{stopped} more stopped" if shows_stopped_node else f"{stopped} stopped")
    return StyledText("; ".join(parts), "yellow" if faulty else NOTE_STYLE)


def is_observer(roles: Mapping[str, str]) -> bool:
    """Return whether a node with these roles only observes in all its elections."""
    return set(roles.values()) == {ElectionRole.OBSERVER}


def running_nodes(nodes: Iterable[NodePresenter]) -> list[NodePresenter]:
    """Return the nodes that a count such as "2 of 3 ready" covers: all but the stopped ones."""
    return [node for node in nodes if node.state is not NodeState.STOPPED]


def _find_state(view: ClusterStatusView, node: NodeView, live: Container[str]) -> tuple[NodeState, str]:
    """Return a registered node's state and the reason for it."""
    if view.tolerates < 0:  # no entry can be read or written, not even this node's own
        if node.name != view.node:
            return NodeState.UNKNOWN, ""
        return (NodeState.PAUSED, node.reason) if node.paused else (NodeState.CUT_OFF, "")
    if node.name not in live:  # all else that it has published may be out of date
        return NodeState.SILENT, ""
    state = _worst_fault(node, is_live_copy=node.source in live)
    return state, _explain(node, state)


def _explain(node: NodeView, state: NodeState) -> str:
    """Say why a live node has its state. Most reasons come from the node itself."""
    match state:
        case NodeState.CUT_OFF:
            return "it cannot reach a majority of the Redis servers"
        case NodeState.NO_CRON if not node.reason:  # only its inventory shows the fault
            return CronReadiness.NO_DAEMON.describe(node.name, election="")
        case NodeState.DISK_FULL if node.disk_fault:
            return f"its disk {node.disk_fault}"
        case NodeState.COPY:
            return Sentence(t"cloned from {node.source:node}, so it leads only if no other node can")
    return node.reason


def _worst_fault(node: NodeView, *, is_live_copy: bool) -> NodeState:
    """Return the first state that applies to a live node. A copy is a fault only while its source runs."""
    was_disk_full = node.cron_fault == CronReadiness.NO_SPACE
    faults = {
        NodeState.REJECTED: node.is_rejected,
        NodeState.PAUSED: node.paused,
        NodeState.MOVED: node.is_moved,
        NodeState.UNFIT: not node.fit,
        NodeState.CUT_OFF: not node.sees_majority,
        NodeState.NO_CRON: node.cron_fault == CronReadiness.NO_DAEMON,
        NodeState.CRON_FAULT: node.cron_fault and not was_disk_full,
        NodeState.DISK_FULL: node.disk_fault or was_disk_full,
        NodeState.COPY: is_live_copy,
    }
    return next((state for state, applies in faults.items() if applies), NodeState.READY)
