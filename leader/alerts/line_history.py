"""The cluster's memory of since when it has had each crontab line.

A node dates a line by its file, so a rewritten file or a new machine makes an old line look new. That would
hide the runs that were due before, such as those during an outage. The node that checks an election's
schedule therefore also records the lines, and checks those runs too.

The cluster has a line while all live candidates with reliable lines have it. During a rollout they differ,
and only each node's own dates count.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from leader.alerts.cluster_state import ClusterState
from leader.alerts.missed_runs import CALL_TIMEOUT_MS, DueRun, MissedRunCheckpoint, search_start_ms
from leader.base.capacity import MAX_LINES
from leader.inventory.model import CronGuardCommand, GuardedCrontabLine, NodeCronSnapshot
from leader.inventory.schedule import HOUR_MS, MINUTE_MS

REFRESH_INTERVAL_MS = HOUR_MS
"""How often an unchanged history is written, to show that it is still maintained."""
REMOVAL_DELAY_MS = 3 * MINUTE_MS
"""How long a line may have been gone before a check notices."""
MAX_ABSENCE_MS = HOUR_MS
"""How long new machines may take to receive a line, before it counts as removed."""
MAX_REMEMBERED_LINES = 2 * MAX_LINES
FINGERPRINT_CHARS = 16


class RememberedLine(NamedTuple):
    """The period in which the cluster has had a line."""

    since_ms: int
    until_ms: int | None = None
    """None while the cluster has the line."""
    checked_ms: int = 0
    """The checkpoint when the line disappeared. Later runs up to `until_ms` are checked if it returns."""


class LineHistory(NamedTuple):
    """One election's lines by fingerprint, and the time at which they were last written."""

    lines: Mapping[str, RememberedLine]
    updated_ms: int


def update_line_history(
    state: ClusterState, election: str, history: LineHistory | None, checkpoint: MissedRunCheckpoint
) -> tuple[LineHistory, MissedRunCheckpoint]:
    """Return the new history, and the checkpoint with the runs that only the history shows to be due."""
    history = history or LineHistory({}, 0)
    # An older agent may take over the check at any time, and would not record the removal of a line.
    if any(node in state.alive for node in state.nodes_without_line_history):
        return (LineHistory({}, state.now_ms) if history.lines else history), checkpoint
    # An older agent advances the checkpoint but not the history, so lines may have come and gone unrecorded.
    if history.lines and checkpoint.checked_ms > history.updated_ms + REFRESH_INTERVAL_MS:
        history = LineHistory({}, state.now_ms)
    nodes = [n for n in state.candidates(election) if n.are_lines_reliable and n.has_lines(election)]
    lines: dict[str, RememberedLine] = {}
    runs = list(checkpoint.deferred)
    for fingerprint, line in _common_lines(nodes, election).items():
        remembered = history.lines.get(fingerprint)
        if remembered is not None:
            runs += _unchecked_runs(nodes, line, remembered, checkpoint.checked_ms, state.now_ms)
        if remembered is None or remembered.until_ms is not None:
            remembered = RememberedLine(max(node.line_installed_ms(line) for node in nodes))
        lines[fingerprint] = remembered
    for fingerprint, remembered in history.lines.items():
        if fingerprint not in lines and len(lines) < MAX_REMEMBERED_LINES:
            absent = _as_absent(remembered, checkpoint.checked_ms, state.now_ms)
            if absent is not None:
                lines[fingerprint] = absent
    is_outdated = abs(state.now_ms - history.updated_ms) >= REFRESH_INTERVAL_MS
    if lines != history.lines or (lines and is_outdated):
        history = LineHistory(lines, state.now_ms)
    return history, checkpoint._replace(deferred=tuple(dict.fromkeys(runs)))


def _common_lines(nodes: Sequence[NodeCronSnapshot], election: str) -> dict[str, GuardedCrontabLine]:
    """Return the predictable `once` lines that all these nodes have, by fingerprint."""
    versions = [
        {
            _fingerprint(line): line
            for line in node.lines(election)
            # An `is-leader` line never calls the agent, so all its runs would look missed.
            if line.is_predictable and line.guard != CronGuardCommand.IS_LEADER
        }
        for node in {id(node.inventory): node for node in nodes}.values()
    ]
    if not versions:
        return {}
    return {key: line for key, line in versions[0].items() if all(key in other for other in versions)}


def _fingerprint(line: GuardedCrontabLine) -> str:
    # The dates of offset changes are left out, because each scan lists them for a different period.
    offsets = sorted({line.zone.offset_ms, *(offset for _, offset in line.zone.changes)})
    text = " ".join((*line.key, line.zone.name, *map(str, offsets)))
    return hashlib.blake2b(text.encode(errors="replace"), digest_size=FINGERPRINT_CHARS // 2).hexdigest()


def _as_absent(line: RememberedLine, checked_ms: int, now_ms: int) -> RememberedLine | None:
    """Return the entry of a line that the cluster lacks now, or None if it can be forgotten."""
    if line.until_ms is not None:
        return line if abs(now_ms - line.until_ms) < MAX_ABSENCE_MS else None
    # The line may have been removed on purpose, so no later run is due, even if it returns.
    until_ms = now_ms - REMOVAL_DELAY_MS
    return RememberedLine(line.since_ms, until_ms, checked_ms) if checked_ms < until_ms else None


def _unchecked_runs(
    nodes: Sequence[NodeCronSnapshot],
    line: GuardedCrontabLine,
    remembered: RememberedLine,
    checked_ms: int,
    now_ms: int,
) -> Iterator[DueRun]:
    """Yield the runs that were surely due while the cluster had the line, if no node's dates cover them."""
    until_ms = now_ms - CALL_TIMEOUT_MS
    if remembered.until_ms is not None:
        checked_ms, until_ms = remembered.checked_ms, min(until_ms, remembered.until_ms)
    elif any(
        node.line_installed_ms(line) <= max(remembered.since_ms, checked_ms - MINUTE_MS) for node in nodes
    ):
        return  # `check_schedule` finds these runs itself
    start_ms = search_start_ms(line.schedule, line.zone, checked_ms, until_ms)
    if start_ms is None:
        return
    # Nodes differ only in their clock steps here, so one of each kind is enough.
    for node in {node.status.clock_stepped_ms: node for node in nodes}.values():
        backdated = replace(node, installed_ms={line.key: remembered.since_ms})
        yield from (DueRun(line.job, at) for at in backdated.surely_due_times(line, start_ms, until_ms))
