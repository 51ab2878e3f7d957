"""The timeline of leader changes, incidents, and job failures and recoveries.

These are pure functions of the read model. Times are UTC.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from leader.protocol.snapshot import HistoryView, JobView, LeadershipView
from leader.tui.formatting import brief
from leader.tui.history import CAUSE_STYLES

Event = Mapping[str, Any]
RECENT = 100
"""The maximum number of leaderships in the timeline."""
AT_ONCE_MS = 1000
"""A planned leader change with a shorter gap than this is shown as a hand-over."""


@dataclass(frozen=True, slots=True)
class Happening:
    """A timestamped message about an election or, if `election` is empty, about this node."""

    at: str
    election: str
    sentence: str
    style: str = ""


def happenings(history: HistoryView, jobs: Iterable[JobView]) -> list[Happening]:
    """Merge recent leader changes, job state changes and incidents, newest first."""
    told = [
        *_of_leaderships(history.leaderships[:RECENT]),
        *(one for job in jobs for one in _of_job(job)),
        *(Happening(one.at, "", one.sentence, "red") for one in history.incidents),
    ]
    return sorted(told, key=lambda one: one.at, reverse=True)


def past_events(history: HistoryView) -> list[Event]:
    """Convert the history to the format of the agent's event stream, newest first."""
    told: list[Event] = [
        {"event": one.kind, "at": one.at, "reason": one.sentence} for one in history.incidents
    ]
    for one in history.leaderships[:RECENT]:
        about = {"election": one.election, "term": one.term, "holder": one.node}
        told.append({"event": "leader-changed", "at": one.began, **about})
        if one.ended:
            told.append(
                {"event": "ended", "at": one.ended, "reason": one.reason, "cause": one.cause, **about}
            )
    return sorted(told, key=lambda event: str(event["at"]), reverse=True)


def clock_time(at: str, today: str) -> str:
    """Shorten an ISO 8601 UTC timestamp to the time of day, with month and day unless it is today."""
    day, _, time = at.partition("T")
    return time.rstrip("Z") if today.startswith(day) else f"{day[5:]} {time[:5]}"


def _of_leaderships(leaderships: Iterable[LeadershipView]) -> Iterator[Happening]:
    """Yield the end of each leadership and the start of the oldest one in each election."""
    following: dict[str, LeadershipView] = {}
    for one in leaderships:
        if one.ended:
            yield Happening(
                one.ended,
                one.election,
                _end(one, following.get(one.election)),
                CAUSE_STYLES.get(one.cause, ""),
            )
        following[one.election] = one
    for oldest in following.values():
        yield Happening(oldest.began, oldest.election, f"{oldest.node} leads")


def _of_job(job: JobView) -> Iterator[Happening]:
    """Yield an entry for each known run at which the job started failing or recovered."""
    was_well = True
    for run in reversed(job.runs):
        if run.state == "running":
            continue
        is_well = run.state == "done"
        if is_well is not was_well:
            code = f", exit {run.code}" if run.code else ""
            said = f"recovered on {run.node}" if is_well else f"{run.state} on {run.node}{code}"
            yield Happening(run.tick, job.election, f"job {job.job} {said}", "" if is_well else "red")
        was_well = is_well


def _end(one: LeadershipView, after: LeadershipView | None) -> str:
    """Describe why a leadership ended and which node took over."""
    was_lost = CAUSE_STYLES.get(one.cause) == "red"
    did = f"{one.node} {'lost it' if was_lost else 'gave it up'}"
    if after is not None:
        gap = "" if one.gap_ms is None else f" {brief(one.gap_ms)} later"
        did = f"{did}, {after.node} leads{gap}"
        if not was_lost and one.gap_ms is not None and one.gap_ms < AT_ONCE_MS:
            did = f"{one.node} handed over to {after.node}"
    return f"{did}: {one.reason.replace('this node', 'it')}" if one.reason else did
