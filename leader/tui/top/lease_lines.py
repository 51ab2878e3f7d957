"""The header's line for each election: who leads, and how much of the lease is left."""

import math
from collections.abc import Iterator

from leader.base.durations import SECOND_MS
from leader.base.sanitize import printable
from leader.base.snapshot import (
    ClusterStatusView,
    ElectionRole,
    ElectionView,
    LeadershipHistoryView,
    LeadershipPeriodView,
)
from leader.model.cluster_state import parse_utc
from leader.tui.formatting import has_only_default, leader_cell, short_duration
from leader.tui.local_time import with_local_times
from leader.tui.table import StyledText
from leader.tui.top.lines import ScreenLine

BAR_WIDTH = 10


def lease_lines(
    agent: ClusterStatusView, history: LeadershipHistoryView, wall_ms: int, max_lines: int
) -> Iterator[ScreenLine]:
    """Yield the first elections: those without a leader, then those whose lease renewal is overdue."""
    elections = sorted(agent.elections, key=lambda view: (bool(view.leader), not _is_late(agent, view)))
    for view in elections[:max_lines]:
        newest = next((entry for entry in history.leaderships if entry.election == view.election), None)
        name = StyledText("" if has_only_default(elections) else printable(f"{view.election}: "))
        if view.leader:
            yield name, leader_cell(view), *_lease(agent, view, newest)
        elif agent.tolerates < 0:  # the verdict has the cause
            yield name, StyledText(leader_cell(view).text)
        else:
            yield (
                name,
                leader_cell(view),
                StyledText(printable("  " + "; ".join(_vacancy(agent, view, newest, wall_ms)))),
            )


def _is_late(agent: ClusterStatusView, view: ElectionView) -> bool:
    return 2 * lease_left_ms(agent, view) < agent.lease_ms


def _lease(
    agent: ClusterStatusView, view: ElectionView, newest: LeadershipPeriodView | None
) -> Iterator[StyledText]:
    left_ms, is_late = lease_left_ms(agent, view), _is_late(agent, view)
    yield StyledText(" (this node)  " if view.leader == agent.node else "  ")
    yield StyledText("lease ", "dim")
    yield StyledText(progress_bar(left_ms, agent.lease_ms), "red" if is_late else "green")
    yield StyledText(f" {short_duration(left_ms):>5}  ")
    if is_late:
        yield StyledText(f"not renewed for {short_duration(agent.lease_ms - left_ms)}", "bold")
    elif newest and (newest.node, newest.ended) == (view.leader, ""):  # unlike the role, it outlasts a reload
        yield StyledText(f"leads for {short_duration(newest.lasted_ms)}")
    elif view.role is ElectionRole.HOLDER:
        yield StyledText(f"leads for {short_duration(view.since_ms)}")


def _vacancy(
    agent: ClusterStatusView, view: ElectionView, newest: LeadershipPeriodView | None, wall_ms: int
) -> Iterator[str]:
    if view.unknown:
        yield view.unknown
        return
    if newest and newest.ended:
        yield f"for {short_duration(max(0, wall_ms - parse_utc(newest.ended)) // SECOND_MS * SECOND_MS)}"
    may_lead = view.role is ElectionRole.CANDIDATE and not (agent.pause or agent.unfit)
    if may_lead and view.takeover_in_ms is not None:
        yield f"this node may take over in {short_duration(view.takeover_in_ms)}"
    elif view.reason:
        yield with_local_times(view.reason)


def lease_left_ms(agent: ClusterStatusView, view: ElectionView) -> int:
    """Return the time until the leader's lease expires.

    If another node leads, this is estimated from its last renewal on a majority of the Redis servers.
    """
    if view.role is ElectionRole.HOLDER:
        return view.remaining_ms
    record_ages = sorted(vote.standing_ms for vote in view.votes if vote.holder == view.leader)
    if len(record_ages) < agent.majority:
        return 0
    return max(0, agent.lease_ms - record_ages[agent.majority - 1])


def progress_bar(left_ms: int, total_ms: int) -> str:
    """Draw the remaining fraction of a duration, rounding up so that only zero looks empty."""
    full = min(BAR_WIDTH, math.ceil(BAR_WIDTH * left_ms / max(1, total_ms)))
    return "▇" * full + "▁" * (BAR_WIDTH - full)
