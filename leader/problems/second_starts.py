"""The event for a scheduled run that two leaders have both started.

That needs a split, in which each leader has a majority of its own: typically the old and the new primary
of a cluster's only server. Nothing can tell while it lasts, but the job's history has both starts afterwards.

Two starts within the job's gap do not prove a split. A history also has such pairs without any fault:

- A claim that reached only a minority is stored as interrupted, although its command never began.
- `--rerun-interrupted` asks for a second start.
- After a clock was set back, a new run can get the time of an old one.

Only the agent that grants a run can tell these cases from a split. So that agent sets `is_first_start` if it
takes the run for the first start of its tick, and a pair is reported only if the run of the later term has
this mark.

A claimed run that still waits for a parent or a lock does not count as a start. One of the two runs is then
normally cancelled.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import permutations
from typing import NamedTuple

from leader.base.sentence import Sentence, join
from leader.model.cluster_state import ClusterState
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.runs import FINISHED_STATES
from leader.problems.job_problems import job_problem
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from leader.problems.unstarted_runs import is_unstarted


class DoubledRun(NamedTuple):
    """Two starts of one scheduled run: by the leader of an earlier term, and by that of a later one."""

    old: JobHistoryEntry
    new: JobHistoryEntry

    @property
    def split(self) -> str:
        """The ID of the split, which consists of its two terms. That of a later split sorts higher."""
        return f"{self.new.term:016}-{self.old.term:016}"


def second_start_event(state: ClusterState, job: JobHistory) -> Problem | None:
    """Return the event for the latest split that has doubled a run of the job. Its `subject` is the split."""
    # Two claims are no second start if one of them never began its command.
    doubled = [
        runs for runs in _find_doubled_runs(job) if not any(is_unstarted(state, job, run) for run in runs)
    ]
    if not doubled:
        return None
    split = max(run.split for run in doubled)
    first, *later = sorted((run for run in doubled if run.split == split), key=lambda run: run.new.tick_ms)
    # One node may have led in both terms, and is then named once.
    places = (Sentence(t"on {node:node}") for node in dict.fromkeys((first.old.node, first.new.node)))
    outcome = "started twice, " + join(" and ", places)
    return replace(
        job_problem(state, job, first.new, ProblemKind.SECOND_START, outcome),
        subject=split,
        detail=f"so did {len(later)} more of its runs" if later else "",
        at_ms=min(first.old.tick_ms, first.new.tick_ms),
    )


def _find_doubled_runs(job: JobHistory) -> Iterator[DoubledRun]:
    """Yield each pair of scheduled starts whose later leader knew nothing of the earlier one's.

    Say that web1 starts the run of 02:00 in term 7, and web2 starts it in term 8 with `is_first_start`.
    """
    if len({run.term for run in job.runs}) < 2:  # noqa: PLR2004 - two leaders
        return
    # A result proves a start too, so the earlier run needs no mark.
    started = (run for run in job.runs if run.is_first_start or run.state in FINISHED_STATES)
    for old, new in permutations((run for run in started if not run.is_manual), 2):
        if old.term < new.term and new.is_first_start and _is_within_both_gaps(old, new):
            yield DoubledRun(old, new)


def _is_within_both_gaps(old: JobHistoryEntry, new: JobHistoryEntry) -> bool:
    # While a line is edited its gap can differ, and each leader rightly applies its own.
    distance_ms = abs(new.tick_ms - old.tick_ms)
    return distance_ms < new.gap_ms and (distance_ms < old.gap_ms or not old.is_recorded_by_its_node)
