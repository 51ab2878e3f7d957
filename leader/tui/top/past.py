"""The timeline of leader changes, incidents, and job failures and recoveries.

These are pure functions of the read model. Times are UTC.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from leader.base.immutable import immutable
from leader.base.snapshot import JobView, LeadershipHistoryView, LeadershipPeriodView
from leader.tui.formatting import short_duration
from leader.tui.history import CAUSE_STYLES

StreamEvent = Mapping[str, Any]
MAX_LEADERSHIPS = 100
"""The maximum number of leaderships in the timeline."""
MAX_HAND_OVER_GAP_MS = 1000
"""A planned leader change with a shorter gap than this is shown as a hand-over."""
JOB_FAILING_EVENT, JOB_RECOVERED_EVENT = "job-failing", "job-recovered"


@immutable
class DashboardTimelineEntry:
    """A timestamped message in the dashboard's timeline, such as a leader change or a job failure.

    `election` is empty if the message concerns only this node.
    """

    at: str
    election: str
    message: str
    style: str = ""


def build_timeline(history: LeadershipHistoryView, jobs: Iterable[JobView]) -> list[DashboardTimelineEntry]:
    """Merge recent leader changes, job state changes and incidents, newest first."""
    entries = [
        *_leadership_entries(history.leaderships[:MAX_LEADERSHIPS]),
        *(entry for job in jobs for entry in _job_entries(job)),
        *(DashboardTimelineEntry(entry.at, "", entry.sentence, "red") for entry in history.incidents),
    ]
    return sorted(entries, key=lambda entry: entry.at, reverse=True)


def past_events(history: LeadershipHistoryView) -> list[StreamEvent]:
    """Convert past leader changes, freezes and clock jumps to the agent's event format, newest first."""
    entries: list[StreamEvent] = [
        {"event": entry.kind, "at": entry.at, "reason": entry.sentence} for entry in history.incidents
    ]
    for entry in history.leaderships[:MAX_LEADERSHIPS]:
        common = {"election": entry.election, "term": entry.term, "holder": entry.node}
        entries.append({"event": "leader-changed", "at": entry.began, **common})
        if entry.ended:
            entries.append(
                {"event": "ended", "at": entry.ended, "reason": entry.reason, "cause": entry.cause, **common}
            )
    return sorted(entries, key=lambda event: str(event["at"]), reverse=True)


def job_events(jobs: Iterable[JobView]) -> Iterator[StreamEvent]:
    """Yield the timeline's job failures and recoveries in the agent's event format."""
    for job in jobs:
        for entry in _job_entries(job):
            name = JOB_FAILING_EVENT if entry.style else JOB_RECOVERED_EVENT
            yield {"event": name, "at": entry.at, "election": entry.election, "reason": entry.message}


def clock_time(at: str, today: str) -> str:
    """Shorten the ISO 8601 UTC timestamp `at` for display.

    The result is "HH:MM:SS" if it has the same date as `today`, and "MM-DD HH:MM" otherwise.
    """
    day, _, time = at.partition("T")
    return time.rstrip("Z") if today.startswith(day) else f"{day[5:]} {time[:5]}"


def _leadership_entries(leaderships: Iterable[LeadershipPeriodView]) -> Iterator[DashboardTimelineEntry]:
    """Yield the dashboard's timeline entries for leader changes.

    There is one entry for the end of each leadership. One more per election marks the start of its oldest
    listed leadership. `leaderships` must be ordered newest first.
    """
    successors: dict[str, LeadershipPeriodView] = {}
    for entry in leaderships:
        if entry.ended:
            yield DashboardTimelineEntry(
                entry.ended,
                entry.election,
                _describe_end(entry, successors.get(entry.election)),
                CAUSE_STYLES.get(entry.cause, ""),
            )
        successors[entry.election] = entry
    for oldest in successors.values():
        yield DashboardTimelineEntry(oldest.began, oldest.election, f"{oldest.node} leads")


def _job_entries(job: JobView) -> Iterator[DashboardTimelineEntry]:
    """Yield a dashboard timeline entry for each time that the job started failing or recovered."""
    was_ok = True
    for run in reversed(job.runs):
        if run.state == "running":
            continue
        is_ok = run.state == "done"
        if is_ok is not was_ok:
            code = f", exit {run.code}" if run.code else ""
            message = f"recovered on {run.node}" if is_ok else f"{run.state} on {run.node}{code}"
            yield DashboardTimelineEntry(
                run.tick, job.election, f"job {job.job} {message}", "" if is_ok else "red"
            )
        was_ok = is_ok


def _describe_end(entry: LeadershipPeriodView, successor: LeadershipPeriodView | None) -> str:
    """Describe why a leadership ended and which node took over."""
    was_lost = CAUSE_STYLES.get(entry.cause) == "red"
    message = f"{entry.node} {'lost it' if was_lost else 'gave it up'}"
    if successor is not None:
        gap = "" if entry.gap_ms is None else f" {short_duration(entry.gap_ms)} later"
        message = f"{message}, {successor.node} leads{gap}"
        if not was_lost and entry.gap_ms is not None and entry.gap_ms < MAX_HAND_OVER_GAP_MS:
            message = f"{entry.node} handed over to {successor.node}"
    # The former leader calls itself "this node", but "this node's agent" is the one that observed it.
    reason = re.sub(r"this node(?!'s)", "it", entry.reason)
    return f"{message}: {reason}" if reason else message
