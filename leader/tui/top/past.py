"""What happened: leaderships, incidents, and jobs that began or ceased to go wrong, a sentence each.

Pure functions from the read model; times are UTC.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from leader.protocol.snapshot import HistoryView, JobView, LeadershipView
from leader.tui.formatting import brief
from leader.tui.history import CAUSE_STYLES

Event = Mapping[str, Any]
RECENT = 100
"""So many leaderships are told of, at most."""
AT_ONCE_MS = 1000
"""After a planned hand-over the next node leads within this."""


@dataclass(frozen=True, slots=True)
class Happening:
    """One thing that happened at a moment, in an election or, without one, on this node."""

    at: str
    election: str
    sentence: str
    style: str = ""


def happenings(history: HistoryView, jobs: Iterable[JobView]) -> list[Happening]:
    """All that a screen has room for, the newest first."""
    told = [
        *_of_leaderships(history.leaderships[:RECENT]),
        *(one for job in jobs for one in _of_job(job)),
        *(Happening(one.at, "", one.sentence, "red") for one in history.incidents),
    ]
    return sorted(told, key=lambda one: one.at, reverse=True)


def past_events(history: HistoryView) -> list[Event]:
    """What an agent would have told of them as events, the newest first."""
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
    """The time of day, or month, day and time if that was not today; both are UTC as in JSON."""
    day, _, time = at.partition("T")
    return time.rstrip("Z") if today.startswith(day) else f"{day[5:]} {time[:5]}"


def _of_leaderships(leaderships: Iterable[LeadershipView]) -> Iterator[Happening]:
    """How each ended; of the oldest one of an election that it began."""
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
    """When it went wrong for the first time, and when it ran well again, as far as its runs are known."""
    was_well = True
    for run in reversed(job.runs):
        if run.state == "running":
            continue
        is_well = run.state == "done"
        if is_well is not was_well:
            code = f", exit {run.code}" if run.code else ""
            said = f"ran well again on {run.node}" if is_well else f"{run.state} on {run.node}{code}"
            yield Happening(run.tick, job.election, f"job {job.job} {said}", "" if is_well else "red")
        was_well = is_well


def _end(one: LeadershipView, after: LeadershipView | None) -> str:
    """Who led no more, who did then, and why."""
    was_lost = CAUSE_STYLES.get(one.cause) == "red"
    did = f"{one.node} {'lost it' if was_lost else 'gave it up'}"
    if after is not None:
        gap = "" if one.gap_ms is None else f" {brief(one.gap_ms)} later"
        did = f"{did}, {after.node} leads{gap}"
        if not was_lost and one.gap_ms is not None and one.gap_ms < AT_ONCE_MS:
            did = f"{one.node} handed over to {after.node}"
    return f"{did}: {one.reason.replace('this node', 'it')}" if one.reason else did
