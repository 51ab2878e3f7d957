"""The rows of the overview's blocks and their sort order, as pure functions of the read model."""

import math
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime

from leader.base.durations import SECOND_MS
from leader.base.immutable import immutable
from leader.base.sanitize import printable
from leader.base.snapshot import (
    ClusterStatusView,
    ElectionRole,
    ElectionView,
    LeadershipHistoryView,
    NodeView,
    RedisServerView,
)
from leader.tui.formatting import cell, leader_cell, short_duration
from leader.tui.job_list import JobStatusPresenter
from leader.tui.status import NodeEligibilityState, is_observer, node_state
from leader.tui.table import StyledText, TableColumn, TableRow
from leader.tui.top.past import DashboardTimelineEntry, clock_time

WARNING_STYLE = "bold black on yellow"
"""A background colour keeps the text readable on both dark and light terminals."""
REMARK = TableColumn("", rank=1, min_width=12)
NAME = TableColumn("", min_width=10)
ELECTION_COLUMNS = (NAME, NAME, TableColumn(""), TableColumn(""), REMARK)
NODE_COLUMNS = (NAME, TableColumn(""), TableColumn("", rank=2), REMARK)
SERVER_COLUMNS = (NAME, TableColumn(""), TableColumn(""), TableColumn("", rank=2), REMARK)
JOB_COLUMNS = (
    TableColumn("", min_width=20),
    TableColumn("", rank=2),
    TableColumn(""),
    TableColumn("", rank=3),
    TableColumn("", rank=5),
    TableColumn("", rank=1),
    TableColumn("", rank=4),
    TableColumn("", rank=6),
)
TIMELINE_COLUMNS = (TableColumn(""), TableColumn("", min_width=8), TableColumn("", min_width=12))
BAR_WIDTH = 10
SPARKLINE_LEVELS = "▁▂▃▄▅▆▇█"
SPARKLINE_BASE_MS = 0.5
"""The latency at the sparkline's lowest level; each further level doubles it."""


@immutable
class LeadershipSummary:
    """A summary of the current leaders, for the dashboard.

    It holds the elections that each node leads, and the time since each election gained or lost its leader.
    """

    elections: Mapping[str, list[str]]
    """Election names by leader."""
    led_ms: Mapping[str, int]
    vacant_ms: Mapping[str, int]

    @classmethod
    def from_views(
        cls, agent: ClusterStatusView, history: LeadershipHistoryView, wall_ms: int
    ) -> "LeadershipSummary":
        """Summarize which node leads each election and for how long, from an agent's status and history."""
        elections: dict[str, list[str]] = {}
        for view in agent.elections:
            elections.setdefault(view.leader, []).append(view.election)
        newest = {view.election: view for view in reversed(history.leaderships)}
        led = {name: view.lasted_ms for name, view in newest.items() if not view.ended}
        return cls(elections, led, {n: wall_ms - _wall_ms(o.ended) for n, o in newest.items() if o.ended})


def _wall_ms(at: str) -> int:
    return int(datetime.fromisoformat(at).timestamp()) * SECOND_MS


def _text(text: str, style: str = "") -> StyledText:
    """Create a cell from untrusted text, leaving empty text empty instead of showing `-`."""
    return StyledText(printable(text), style)


# Elections.


def election_rank(agent: ClusterStatusView, view: ElectionView) -> int:
    """Return a sort key: elections without a leader first, then those whose lease renewal is overdue."""
    if not view.leader:
        return 0
    return 1 if _is_late(agent, lease_left_ms(agent, view)) else 2


def _is_late(agent: ClusterStatusView, left_ms: int) -> bool:
    return 2 * left_ms < agent.lease_ms


def election_row(agent: ClusterStatusView, leaders: LeadershipSummary, view: ElectionView) -> TableRow:
    """Build an election's table row with its leader, remaining lease and time as leader.

    If there is no leader, the row describes that situation instead.
    """
    if not view.leader:
        return (
            cell(view.election),
            leader_cell(view),
            StyledText(""),
            StyledText(""),
            _text("; ".join(_vacancy(agent, leaders, view))),
        )
    left_ms = lease_left_ms(agent, view)
    is_late = _is_late(agent, left_ms)
    lasted_ms = view.since_ms if view.role is ElectionRole.HOLDER else leaders.led_ms.get(view.election)
    return (
        cell(view.election),
        cell(view.leader, "bold"),
        StyledText(progress_bar(left_ms, agent.lease_ms), "red" if is_late else "green"),
        StyledText(f"{short_duration(left_ms):>5}"),
        StyledText(f"not renewed for {short_duration(agent.lease_ms - left_ms)}", "bold")
        if is_late
        else StyledText("" if lasted_ms is None else f"leads for {short_duration(lasted_ms)}"),
    )


def _vacancy(agent: ClusterStatusView, leaders: LeadershipSummary, view: ElectionView) -> Iterator[str]:
    if view.unknown:
        yield view.unknown
        return
    if view.election in leaders.vacant_ms:
        yield f"for {short_duration(max(0, leaders.vacant_ms[view.election]) // SECOND_MS * SECOND_MS)}"
    if (
        view.takeover_in_ms is not None
        and view.role is ElectionRole.CANDIDATE
        and not (agent.pause or agent.unfit)
    ):
        yield f"this node may take over in {short_duration(view.takeover_in_ms)}"
    elif view.reason:
        yield view.reason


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


# Nodes.


def node_rank(agent: ClusterStatusView, leaders: LeadershipSummary, view: NodeView) -> int:
    """Return a node's sort key: 0 if it cannot lead, 1 if it is a leader, and 2 otherwise."""
    if node_state(view, agent.lease_ms) is not NodeEligibilityState.READY:
        return 0
    return 1 if view.name in leaders.elections else 2


def node_row(agent: ClusterStatusView, leaders: LeadershipSummary, view: NodeView) -> TableRow:
    """Build a row with a node's state, its load and the elections that it leads."""
    state = node_state(view, agent.lease_ms)
    led = leaders.elections.get(view.name, [])
    reason = (
        f"not seen for {short_duration(view.seen_ms_ago)}"
        if state is NodeEligibilityState.SILENT
        else view.reason
    )
    role = f"leads {', '.join(led)}" if led else "observer" if is_observer(view.roles) else ""
    remarks = filter(None, ("this node" if view.name == agent.node else "", reason, role))
    return (
        cell(view.name, "bold" if view.name == agent.node else ""),
        StyledText(state, "" if state is NodeEligibilityState.READY else WARNING_STYLE),
        StyledText(f"load {view.vitals.load_per_cpu:.1f}" if view.vitals else ""),
        _text("; ".join(remarks)),
    )


# Servers.


def is_server_healthy(view: RedisServerView) -> bool:
    """Return whether a Redis server counts towards the quorum and has no reported problem."""
    return view.votes and not view.problem


def server_row(view: RedisServerView) -> TableRow:
    """Build a row with a Redis server's voting state, latency and problem."""
    trip_ms = view.round_trip_ms
    return (
        cell(view.name),
        StyledText("votes") if view.votes else StyledText("no vote", "bold red"),
        StyledText("" if trip_ms is None else f"{trip_ms:5.1f} ms"),
        StyledText(sparkline(view.last_round_trips_ms)),
        _text(
            view.problem.removeprefix(f"Redis server {view.name} ") or view.server,
            "red" if view.problem else "",
        ),
    )


# Jobs.


def job_row(job: JobStatusPresenter) -> TableRow:
    """Build a row with a job's recent results, last and next run, schedule and crontab line."""
    run = job.displayed_run
    return (
        job.name(),
        job.recent(),
        job.result(),
        cell(job.describe_run()),
        cell("" if job.duration_ms(run) is None else f"took {job.duration(run).text}"),
        job.next_run(prefix="next in "),
        cell(job.schedule),
        cell(job.short_location),
    )


# Timeline.


def timeline_row(today: str, entry: DashboardTimelineEntry) -> TableRow:
    """Build a row with the time, election and message of a timeline entry."""
    return StyledText(clock_time(entry.at, today)), _text(entry.election), cell(entry.message, entry.style)


# Bars and symbols.


def progress_bar(left_ms: int, total_ms: int) -> str:
    """Draw the remaining fraction of a duration, rounding up so that only zero looks empty."""
    full = min(BAR_WIDTH, math.ceil(BAR_WIDTH * left_ms / max(1, total_ms)))
    return "▇" * full + "▁" * (BAR_WIDTH - full)


def sparkline(round_trips_ms: Iterable[float]) -> str:
    """Draw round-trip times on a logarithmic scale, newest last."""
    steps = (math.ceil(math.log2(max(ms, SPARKLINE_BASE_MS) / SPARKLINE_BASE_MS)) for ms in round_trips_ms)
    return "".join(SPARKLINE_LEVELS[min(step, len(SPARKLINE_LEVELS) - 1)] for step in steps)
