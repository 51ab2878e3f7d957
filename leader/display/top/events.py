"""What has happened in the cluster, as sentences for the panel Events and its pane."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from leader.base.durations import SECOND_MS
from leader.base.plurals import list_names
from leader.base.sentence import Sentence, join
from leader.base.snapshot import JobView, LeadershipPeriodView, StallOrClockJumpView
from leader.display.formatting import DEFAULT_ELECTION, cell, whole_duration
from leader.display.short_names import ShortNames
from leader.display.table import StyledText
from leader.display.timeline import MAX_HANDOVER_MS
from leader.display.top.layout import MAX_NAME_WIDTH
from leader.display.top.lines import shorten_name
from leader.display.top.outages import AvailabilityChange, ChangeKind
from leader.election.rules.events import LeadershipEndCause
from leader.model.cluster_state import parse_utc
from leader.model.server_hosts import ServerHosts
from leader.model.stop_causes import CANCELLED_WAIT_CODE

type StreamEvent = Mapping[str, Any]
"""An event from the agent's stream."""
PLANNED_CAUSES: dict[str, str] = {
    LeadershipEndCause.HANDED_OVER: "an operator asked for it",
    LeadershipEndCause.RELEASED: "the lease was released",
    LeadershipEndCause.PAUSED: "{node} was paused",
    LeadershipEndCause.PREEMPTED: "a node with a higher priority was ready",
    LeadershipEndCause.OBSERVES: "{node} now only observes",
}
FAULT_CAUSES: dict[str, str] = {
    LeadershipEndCause.EXPIRED: "its lease expired without a renewal",
    LeadershipEndCause.FROZEN: "its agent or machine froze",
    LeadershipEndCause.CLOCK_JUMPED: "its clock jumped",
}
"""For any other cause, such as a lost quorum, only the agent's own sentence has the details."""
CHANGE_WORDS = {
    ChangeKind.NODE_SILENT: ("went silent", "yellow"),
    ChangeKind.NODE_STOPPED: ("stopped", ""),
    ChangeKind.NODE_LEFT: ("left the cluster", ""),
    ChangeKind.NODE_JOINED: ("joined the cluster", ""),
    ChangeKind.NODE_BACK: ("came back", "green"),
    ChangeKind.SERVER_LOST: ("became unavailable", "yellow"),
    ChangeKind.SERVER_BACK: ("came back", "green"),
}
SERVER_KINDS = ChangeKind.SERVER_LOST, ChangeKind.SERVER_BACK
MAX_GROUP_MS = 5 * SECOND_MS
"""Nodes that fail together had their last heartbeats up to a third of a lease apart."""
HIDDEN_FIELDS = ("event", "node", "at", "election", "job", "reason", "term", "nonce", "uid", "pid")
"""The fields of a `StreamEvent` that are not shown as KEY=VALUE."""
FIELD_MARKS = {"to": "node", "dropped": "node", "instance": "server", "due": "time"}
"""The fields that have a name or a time."""


class Event(NamedTuple):
    """One event. They are listed by `order_ms`, which differs from `at_ms` if that would mislead."""

    order_ms: int
    at_ms: int
    kind: str
    sentence: StyledText


def _event(at_ms: int, kind: str, sentence: StyledText) -> Event:
    return Event(at_ms, at_ms, kind, sentence)


def newest_first(events: Iterable[Event]) -> list[Event]:
    """Sort events for display."""
    return sorted(events, key=lambda event: -event.order_ms)


# Leaders.


class _LeaderChange(NamedTuple):
    """A sentence about a leadership. The names of its elections go between `subject` and `details`."""

    at_ms: int
    is_end: bool
    subject: str
    details: str = ""
    is_fault: bool = False


def leader_events(
    leaderships: Iterable[LeadershipPeriodView], names: ShortNames, *, has_election_names: bool
) -> Iterator[Event]:
    """Describe the changes of leader. What happened to several elections at once is one event.

    The history's times have whole seconds, and the clock may have been set back. So within an election, its
    sequence of leaderships decides the order: each change is put at least 1 ms before the one that follows.
    """
    by_election = defaultdict[str, list[LeadershipPeriodView]](list)
    for entry in leaderships:
        by_election[entry.election].append(entry)
    elections = defaultdict[tuple[int, _LeaderChange], list[str]](list)
    for election, entries in by_election.items():
        order_ms = None
        for change in _leader_changes(entries, names):
            # Say that a node went silent at 12:00:00.2, and the history has an end and a start at 12:00:00.
            # The end counts as .5 and the start as .999, which puts cause, end and start in order.
            latest_ms = change.at_ms + (SECOND_MS // 2 if change.is_end else SECOND_MS - 1)
            order_ms = latest_ms if order_ms is None else min(latest_ms, order_ms - 1)
            elections[order_ms, change].append(election)
    for (position_ms, change), affected in elections.items():
        # For example, "web2 took over mail" or "web2 took over 3 elections".
        suffix = f"{len(affected)} elections" if affected[1:] else shorten_name(affected[0], MAX_NAME_WIDTH)
        text = f"{change.subject}{f' {suffix}' * has_election_names}{change.details}"
        sentence = cell(text, "yellow" if change.is_fault else "")
        kind = "leader-ended" if change.is_end else "leader-changed"
        yield Event(position_ms, change.at_ms, kind, sentence)


def _leader_changes(entries: Sequence[LeadershipPeriodView], names: ShortNames) -> Iterator[_LeaderChange]:
    """Describe one election's leaderships, newest first.

    A hand-over is a single event, "b took over from a: …". After a longer gap, or if the same node leads
    again, the end and the start are two events.
    """
    if entries[0].ended:  # nobody has taken over yet
        yield _end(entries[0], parse_utc(entries[0].ended), names)
    for entry, previous in zip(entries, [*entries[1:], None], strict=True):
        began_ms, node = parse_utc(entry.began), names.node(entry.node, MAX_NAME_WIDTH)
        if previous is None:  # the oldest known leadership
            yield _LeaderChange(began_ms, False, f"{node} began to lead")
        elif _is_hand_over(previous, entry):
            details = f" from {names.node(previous.node, MAX_NAME_WIDTH)}: {_describe_cause(previous, names)}"
            is_fault = previous.cause not in PLANNED_CAUSES
            yield _LeaderChange(began_ms, False, f"{node} took over", details, is_fault)
        else:
            gap_ms = previous.gap_ms
            gap = f", after up to {whole_duration(gap_ms)} without a leader" if gap_ms else ""
            verb = "resumed leading" if previous.node == entry.node else "took over"
            yield _LeaderChange(began_ms, False, f"{node} {verb}", gap)
            # A node that was cut off notes an end when it learns of it, but dates the next start by its term.
            # No two leases overlap, so the end cannot really have been later than that start.
            if previous.ended:
                yield _end(previous, min(began_ms, parse_utc(previous.ended)), names)


def _is_hand_over(previous: LeadershipPeriodView, entry: LeadershipPeriodView) -> bool:
    return previous.node != entry.node and previous.gap_ms is not None and previous.gap_ms < MAX_HANDOVER_MS


def _end(entry: LeadershipPeriodView, at_ms: int, names: ShortNames) -> _LeaderChange:
    node = names.node(entry.node, MAX_NAME_WIDTH)
    if entry.cause == LeadershipEndCause.UNSEEN:
        return _LeaderChange(at_ms, True, f"this node last saw {node} lead")
    details = f": {_describe_cause(entry, names)}"
    return _LeaderChange(at_ms, True, f"{node} stopped leading", details, entry.cause not in PLANNED_CAUSES)


def _describe_cause(entry: LeadershipPeriodView, names: ShortNames) -> str:
    if sentence := PLANNED_CAUSES.get(entry.cause) or FAULT_CAUSES.get(entry.cause):
        return sentence.format(node=names.node(entry.node, MAX_NAME_WIDTH))
    return names.render(entry.describe_end())


# Nodes and Redis servers.


def incident_events(incidents: Iterable[StallOrClockJumpView]) -> Iterator[Event]:
    """Describe this node's freezes and clock jumps."""
    return (_event(parse_utc(each.at), each.kind, cell(each.sentence, "yellow")) for each in incidents)


def availability_events(
    changes: Iterable[AvailabilityChange], names: ShortNames, server_nodes: Mapping[str, str]
) -> Iterator[Event]:
    """Describe losses and returns. What happened to several nodes or servers at once is one event."""
    for group in _simultaneous(changes):
        at_ms, kind, _ = group[0]
        noun, shorten = ("Redis server", names.server) if kind in SERVER_KINDS else ("node", names.node)
        verb, style = CHANGE_WORDS[kind]
        listed = list_names(sorted(shorten(change.name, MAX_NAME_WIDTH) for change in group))
        text = f"{len(group)} {noun}s {verb}: {listed}" if len(group) > 1 else f"{noun} {listed} {verb}"
        # Servers that run on nodes are named after those, as in "the Redis server on web1".
        if kind in SERVER_KINDS and all(change.name in server_nodes for change in group):
            title = ServerHosts(server_nodes).title(*sorted(change.name for change in group))
            text = names.render(title + f" {verb}")
        yield _event(at_ms, kind, StyledText(text, style))


def _simultaneous(changes: Iterable[AvailabilityChange]) -> list[list[AvailabilityChange]]:
    """Group the consecutive changes of one kind that happened within a few seconds of the first."""
    groups: list[list[AvailabilityChange]] = []
    for change in sorted(changes):
        first = groups[-1][0] if groups else None
        if first and first.kind is change.kind and change.at_ms - first.at_ms <= MAX_GROUP_MS:
            groups[-1].append(change)
        else:
            groups.append([change])
    return groups


# What only the pane lists. `job_names` has the displayed names by the exact ones.


def job_events(jobs: Iterable[JobView], job_names: Mapping[str, str], names: ShortNames) -> Iterator[Event]:
    """Yield an event for each time that a job started failing or recovered.

    For example, the runs done, failed, failed, done give two events: the first failure, and the recovery.
    A run that is still active, or whose wait was cancelled, has no result and changes nothing. An `ended`
    run, of an `is-leader` line, has an unknown exit code, so the job only "ran again".
    """
    for job in jobs:
        was_ok = True
        for run in reversed(job.runs):
            is_ok = run.state in ("done", "ended")
            is_cancelled = run.state == "stopped" and run.code == CANCELLED_WAIT_CODE
            if run.state != "running" and not is_cancelled and is_ok is not was_ok:
                was_ok = is_ok
                code = f", exit {run.code}" if run.code else ""
                outcome = {"done": "recovered", "ended": "ran again"}.get(run.state, run.state)
                text = f"job {job_names.get(job.job, job.job)} {outcome} on {names.node(run.node)}{code}"
                sentence = cell(text + _election_note(job.election), "" if is_ok else "red")
                yield _event(parse_utc(run.tick), "job-recovered" if is_ok else "job-failing", sentence)


def agent_events(
    events: Iterable[StreamEvent], job_names: Mapping[str, str], names: ShortNames
) -> Iterator[Event]:
    """Describe events from the agent's stream, such as a pause. They have fields, but no sentence."""
    for event in events:
        kind, job = str(event.get("event", "")), str(event.get("job", ""))
        shown = {key: value for key, value in event.items() if key not in HIDDEN_FIELDS and value}
        fields = (Sentence(t"{key}={value:{FIELD_MARKS.get(key, '')}}") for key, value in shown.items())
        reason = names.render(join(" ", (str(event.get("reason", "")), *fields)))
        text = ": ".join(filter(None, (kind.replace("-", " "), job_names.get(job, job), reason)))
        text += _election_note(str(event.get("election", "")))
        yield _event(parse_utc(str(event["at"])), kind, cell(text))


def _election_note(election: str) -> str:
    return "" if election in ("", DEFAULT_ELECTION) else f" (election {election})"
