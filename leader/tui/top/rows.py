"""The rows of the overview's blocks and their sort order, as pure functions of the read model."""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from leader.clock import SECOND_MS
from leader.protocol.snapshot import (
    AgentView,
    ElectionView,
    HistoryView,
    InstanceView,
    JobView,
    NodeView,
    Role,
    RunView,
)
from leader.sanitize import printable
from leader.tui.formatting import brief, cell, leader_cell
from leader.tui.status import STATE_STYLES, NodeState, state_of
from leader.tui.table import Cell, Column, Row
from leader.tui.top.past import Happening, clock_time

LOOK = "bold black on yellow"
"""A background colour keeps the text readable on both dark and light terminals."""
REMARK = Column("", rank=1, min_width=12)
NAME = Column("", min_width=10)
ELECTION = (NAME, NAME, Column(""), Column(""), REMARK)
NODE = (NAME, Column(""), Column("", rank=2), REMARK)
SERVER = (NAME, Column(""), Column(""), Column("", rank=2), REMARK)
JOB = (NAME, Column(""), Column(""), REMARK)
PAST = (Column(""), Column("", min_width=8), Column("", min_width=12))
BAR = 10
CURVE = "▁▂▃▄▅▆▇█"
LOWEST_MS = 0.5
"""The latency at the sparkline's lowest level; each further level doubles it."""
RUNS = 10
RUN_MARKS = {"done": "✔", "running": "▸", "missed": "○"}
BAD_RUN = "✘"


@dataclass(frozen=True, slots=True)
class Reigns:
    """The elections that each node leads, and how long each election has had its leader or been vacant."""

    elections: Mapping[str, list[str]]
    """Election names by leader."""
    led_ms: Mapping[str, int]
    vacant_ms: Mapping[str, int]

    @classmethod
    def of(cls, agent: AgentView, history: HistoryView, wall_ms: int) -> "Reigns":
        """Build the summary from an agent's status and history."""
        elections: dict[str, list[str]] = {}
        for one in agent.elections:
            elections.setdefault(one.leader, []).append(one.election)
        newest = {one.election: one for one in reversed(history.leaderships)}
        led = {name: one.lasted_ms for name, one in newest.items() if not one.ended}
        return cls(elections, led, {n: wall_ms - _wall_ms(o.ended) for n, o in newest.items() if o.ended})


def _wall_ms(at: str) -> int:
    return int(datetime.fromisoformat(at).timestamp()) * SECOND_MS


def _text(text: str, style: str = "") -> Cell:
    """Create a cell from untrusted text, leaving empty text empty instead of showing `-`."""
    return Cell(printable(text), style)


# Elections.


def election_rank(agent: AgentView, one: ElectionView) -> int:
    """Return a sort key that puts leaderless elections first, then those with an overdue renewal."""
    if not one.leader:
        return 0
    return 1 if _is_late(agent, lease_left_ms(agent, one)) else 2


def _is_late(agent: AgentView, left_ms: int) -> bool:
    return 2 * left_ms < agent.lease_ms


def election(agent: AgentView, reigns: Reigns, one: ElectionView) -> Row:
    """Build a row with the leader, remaining lease and time as leader, or with details of the vacancy."""
    if not one.leader:
        return (
            cell(one.election),
            leader_cell(one),
            Cell(""),
            Cell(""),
            _text("; ".join(_vacancy(agent, reigns, one))),
        )
    left_ms = lease_left_ms(agent, one)
    is_late = _is_late(agent, left_ms)
    lasted_ms = one.since_ms if one.role is Role.HOLDER else reigns.led_ms.get(one.election)
    return (
        cell(one.election),
        cell(one.leader, "bold"),
        Cell(bar(left_ms, agent.lease_ms), "red" if is_late else "green"),
        Cell(f"{brief(left_ms):>5}"),
        Cell(f"not renewed for {brief(agent.lease_ms - left_ms)}", "bold")
        if is_late
        else Cell("" if lasted_ms is None else f"leads for {brief(lasted_ms)}"),
    )


def _vacancy(agent: AgentView, reigns: Reigns, one: ElectionView) -> Iterator[str]:
    if one.unknown:
        yield one.unknown
        return
    if one.election in reigns.vacant_ms:
        yield f"for {brief(max(0, reigns.vacant_ms[one.election]) // SECOND_MS * SECOND_MS)}"
    if one.takeover_in_ms is not None and one.role is Role.CANDIDATE and not (agent.pause or agent.unfit):
        yield f"this node may take over in {brief(one.takeover_in_ms)}"
    elif one.reason:
        yield one.reason


def lease_left_ms(agent: AgentView, one: ElectionView) -> int:
    """Return the leader's remaining lease, estimated from a majority's records if another node leads."""
    if one.role is Role.HOLDER:
        return one.remaining_ms
    standing = sorted(vote.standing_ms for vote in one.votes if vote.holder == one.leader)
    if len(standing) < agent.majority:
        return 0
    return max(0, agent.lease_ms - standing[agent.majority - 1])


# Nodes.


def node_rank(agent: AgentView, reigns: Reigns, one: NodeView) -> int:
    """Return a sort key that puts nodes that cannot lead first, then leaders."""
    if state_of(one, agent.lease_ms) is not NodeState.READY:
        return 0
    return 1 if one.name in reigns.elections else 2


def node(agent: AgentView, reigns: Reigns, one: NodeView) -> Row:
    """Build a row with a node's state, its load and the elections that it leads."""
    state = state_of(one, agent.lease_ms)
    led = reigns.elections.get(one.name, [])
    why = f"not seen for {brief(one.seen_ms_ago)}" if state is NodeState.SILENT else one.reason
    leads = f"leads {', '.join(led)}" if led else ""
    remarks = filter(None, ("this node" if one.name == agent.node else "", why, leads))
    return (
        cell(one.name, "bold" if one.name == agent.node else ""),
        Cell(state, "" if state is NodeState.READY else LOOK),
        Cell(f"load {one.vitals.load_per_cpu:.1f}" if one.vitals else ""),
        _text("; ".join(remarks)),
    )


# Servers.


def votes_well(one: InstanceView) -> bool:
    """Return whether a Redis server votes and has no problem."""
    return one.votes and not one.problem


def server(one: InstanceView) -> Row:
    """Build a row with a Redis server's voting state, latency and problem."""
    trip_ms = one.round_trip_ms
    return (
        cell(one.name),
        Cell("votes") if one.votes else Cell("no vote", "bold red"),
        Cell("" if trip_ms is None else f"{trip_ms:5.1f} ms"),
        Cell(curve(one.last_round_trips_ms)),
        _text(one.problem or one.server, "red" if one.problem else ""),
    )


# Jobs.


def runs_well(one: JobView) -> bool:
    """Return whether the job's latest finished run succeeded, or none has finished yet."""
    return next((run.state for run in one.runs if run.state != "running"), "done") == "done"


def job(one: JobView) -> Row:
    """Build a row with a job's recent results and the node and time of its latest run."""
    run = one.runs[0]
    code = f", exit {run.code}" if run.code else ""
    took = "" if run.duration_ms is None else f", took {brief(run.duration_ms)}"
    return (
        cell(one.job),
        Cell(f"{run_marks(one.runs):>{BAR}}", "" if runs_well(one) else "bold red"),
        _text(f"{run.state}{code}", STATE_STYLES.get(run.state, "")),
        cell(f"{brief(run.ms_ago)} ago on {run.node}{took}"),
    )


# Timeline.


def past(today: str, one: Happening) -> Row:
    """Build a row with the time, election and message of a timeline entry."""
    return Cell(clock_time(one.at, today)), _text(one.election), cell(one.sentence, one.style)


# Bars and symbols.


def bar(left_ms: int, whole_ms: int) -> str:
    """Draw the remaining fraction of a duration, rounding up so that only zero looks empty."""
    full = min(BAR, math.ceil(BAR * left_ms / max(1, whole_ms)))
    return "▇" * full + "▁" * (BAR - full)


def curve(each_ms: Iterable[float]) -> str:
    """Draw round-trip times on a logarithmic scale, newest last."""
    steps = (math.ceil(math.log2(max(ms, LOWEST_MS) / LOWEST_MS)) for ms in each_ms)
    return "".join(CURVE[min(step, len(CURVE) - 1)] for step in steps)


def run_marks(runs: Sequence[RunView]) -> str:
    """Return one symbol per run for its result, newest last."""
    return "".join(RUN_MARKS.get(run.state, BAD_RUN) for run in reversed(runs[:RUNS]))
