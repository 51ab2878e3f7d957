"""The rows of the overview's blocks: one line for each thing, and which ones are to be looked at first.

Pure functions from the read model to cells.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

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
"""A colour behind the word: it can be read on a dark and on a light background."""
MS_PER_S = 1000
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
"""What takes no longer stands lowest in the curve; each step is twice as long."""
RUNS = 10
RUN_MARKS = {"done": "✔", "running": "▸", "missed": "○"}
BAD_RUN = "✘"


@dataclass(frozen=True, slots=True)
class Reigns:
    """Who leads what, and for how long each election has had its leader, or none."""

    elections: Mapping[str, list[str]]
    """By node."""
    led_ms: Mapping[str, int]
    vacant_ms: Mapping[str, int]

    @classmethod
    def of(cls, agent: AgentView, history: HistoryView, wall_ms: int) -> "Reigns":
        """As an agent sees and remembers it."""
        elections: dict[str, list[str]] = {}
        for one in agent.elections:
            elections.setdefault(one.leader, []).append(one.election)
        newest = {one.election: one for one in reversed(history.leaderships)}
        led = {name: one.lasted_ms for name, one in newest.items() if not one.ended}
        return cls(elections, led, {n: wall_ms - _wall_ms(o.ended) for n, o in newest.items() if o.ended})


def _wall_ms(at: str) -> int:
    return int(datetime.fromisoformat(at).timestamp()) * MS_PER_S


def _text(text: str, style: str = "") -> Cell:
    """What others wrote; unlike a cell of a table, nothing stays nothing."""
    return Cell(printable(text), style)


# Elections.


def election_rank(agent: AgentView, one: ElectionView) -> int:
    """First those without a leader, then those whose leader is late to renew the lease."""
    if not one.leader:
        return 0
    return 1 if _is_late(agent, lease_left_ms(agent, one)) else 2


def _is_late(agent: AgentView, left_ms: int) -> bool:
    return 2 * left_ms < agent.lease_ms


def election(agent: AgentView, reigns: Reigns, one: ElectionView) -> Row:
    """Who leads, how much is left of the lease, for how long; or for how long nobody does, and what next."""
    if not one.leader:
        return (
            cell(one.election),
            leader_cell(one),
            Cell(""),
            Cell(""),
            _text("; ".join(_vacancy(reigns, one))),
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


def _vacancy(reigns: Reigns, one: ElectionView) -> Iterator[str]:
    if one.unknown:
        yield one.unknown
        return
    if one.election in reigns.vacant_ms:
        yield f"for {brief(max(0, reigns.vacant_ms[one.election]) // MS_PER_S * MS_PER_S)}"
    if one.takeover_in_ms is not None and one.role is Role.CANDIDATE:
        yield f"this node may follow in {brief(one.takeover_in_ms)}"
    elif one.reason:
        yield one.reason


def lease_left_ms(agent: AgentView, one: ElectionView) -> int:
    """How long the leader's lease lasts; another node's by the records that a majority of the servers has."""
    if one.role is Role.HOLDER:
        return one.remaining_ms
    standing = sorted(vote.standing_ms for vote in one.votes if vote.holder == one.leader)
    if len(standing) < agent.majority:
        return 0
    return max(0, agent.lease_ms - standing[agent.majority - 1])


# Nodes.


def node_rank(agent: AgentView, reigns: Reigns, one: NodeView) -> int:
    """First those that could not lead, then those that do."""
    if state_of(one, agent.lease_ms) is not NodeState.READY:
        return 0
    return 1 if one.name in reigns.elections else 2


def node(agent: AgentView, reigns: Reigns, one: NodeView) -> Row:
    """What it leads, whether it could, and how its machine does."""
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
    """Whether nothing is wrong with it."""
    return one.votes and not one.problem


def server(one: InstanceView) -> Row:
    """Whether it votes, how fast it answers, and what is wrong with it."""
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
    """Whether its newest run that is over went well."""
    return next((run.state for run in one.runs if run.state != "running"), "done") == "done"


def job(one: JobView) -> Row:
    """How its last runs ended, and the newest one's node and time."""
    run = one.runs[0]
    code = f", exit {run.code}" if run.code else ""
    took = "" if run.duration_ms is None else f", took {brief(run.duration_ms)}"
    return (
        cell(one.job),
        Cell(f"{run_marks(one.runs):>{BAR}}", "" if runs_well(one) else "bold red"),
        _text(f"{run.state}{code}", STATE_STYLES.get(run.state, "")),
        cell(f"{brief(run.ms_ago)} ago on {run.node}{took}"),
    )


# What happened.


def past(today: str, one: Happening) -> Row:
    """When and where, and what."""
    return Cell(clock_time(one.at, today)), _text(one.election), cell(one.sentence, one.style)


# Figures as signs.


def bar(left_ms: int, whole_ms: int) -> str:
    """What is left of a duration; as long as anything is, the bar is not empty."""
    full = min(BAR, math.ceil(BAR * left_ms / max(1, whole_ms)))
    return "▇" * full + "▁" * (BAR - full)


def curve(each_ms: Iterable[float]) -> str:
    """How long each answer took, the newest last."""
    steps = (math.ceil(math.log2(max(ms, LOWEST_MS) / LOWEST_MS)) for ms in each_ms)
    return "".join(CURVE[min(step, len(CURVE) - 1)] for step in steps)


def run_marks(runs: Sequence[RunView]) -> str:
    """How each run ended, the newest last."""
    return "".join(RUN_MARKS.get(run.state, BAD_RUN) for run in reversed(runs[:RUNS]))
