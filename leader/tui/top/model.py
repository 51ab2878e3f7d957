"""The data behind `leader top`: cached status, history, jobs and events, with durations kept current.

This module does no I/O. Callers pass in the time in nanoseconds.
"""

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from leader.clock import MILLISECOND_NS
from leader.protocol.snapshot import (
    AgentView,
    ElectionView,
    HistoryView,
    InstanceView,
    JobView,
    NodeView,
    RunView,
)
from leader.tui.decode import read_agent, read_history, read_job
from leader.tui.top.past import Event, past_events

KEPT_EVENTS = 500
LATEST = "9999"
NO_HISTORY = HistoryView((), ())


@dataclass
class LastHeard:
    """The agent's latest responses and when they arrived; `view` is None until the first one."""

    view: AgentView | None = None
    heard_ns: int = 0
    answers: bool = False
    events: deque[Event] = field(default_factory=lambda: deque(maxlen=KEPT_EVENTS))
    history: HistoryView = NO_HISTORY
    history_ns: int = 0
    recalls: bool = False
    """Whether `events` has been backfilled from the history."""
    ledger: tuple[JobView, ...] = ()
    """All jobs with their recent runs; the status contains only the latest runs."""
    ledger_ns: int = 0

    def hear(self, document: Mapping[str, Any], now: int) -> None:
        """Store a status response.

        Raises:
            ValueError: The response is incompatible with this version.
        """
        self.view, self.heard_ns, self.answers = read_agent(document), now, True

    def recall(self, document: Mapping[str, Any], now: int) -> None:
        """Store a history response; the first one also backfills the event list.

        Raises:
            ValueError: The response is incompatible with this version.
        """
        self.history, self.history_ns = read_history(document), now
        if not self.recalls:
            self.recalls = True
            since = str(self.events[-1]["at"]) if self.events else LATEST
            earlier = [event for event in past_events(self.history) if event["at"] < since]
            self.events.extend(earlier[: KEPT_EVENTS - len(self.events)])

    def count(self, document: Mapping[str, Any], now: int) -> None:
        """Store a jobs response.

        Raises:
            ValueError: The response is incompatible with this version.
        """
        self.ledger, self.ledger_ns = tuple(map(read_job, document.get("jobs", ()))), now

    def note(self, event: Event) -> None:
        """Add an event to the front of the list."""
        self.events.appendleft(event)

    def aged(self, now: int) -> AgentView | None:
        """Return the status with all durations advanced to `now`."""
        return None if self.view is None else _aged(self.view, _passed_ms(self.heard_ns, now))

    def past(self, now: int) -> HistoryView:
        """Return the history with ongoing leaderships and incident ages advanced to `now`."""
        passed_ms = _passed_ms(self.history_ns, now)
        lasting = (
            one if one.ended else replace(one, lasted_ms=one.lasted_ms + passed_ms)
            for one in self.history.leaderships
        )
        incidents = (replace(one, ms_ago=one.ms_ago + passed_ms) for one in self.history.incidents)
        return HistoryView(tuple(lasting), tuple(incidents))

    def runs(self, jobs: Iterable[JobView], now: int) -> tuple[JobView, ...]:
        """Return these jobs with their cached earlier runs appended."""
        passed_ms = _passed_ms(self.ledger_ns, now)
        known = {(job.job, job.election): _job(job, passed_ms).runs for job in self.ledger}
        return tuple(_with_earlier(job, known.get((job.job, job.election), ())) for job in jobs)


def _passed_ms(since: int, now: int) -> int:
    return max(0, (now - since) // MILLISECOND_NS)


def _with_earlier(job: JobView, known: Sequence[RunView]) -> JobView:
    """Append the cached runs that the job does not already contain."""
    newest = {(run.tick, run.node) for run in job.runs}
    return replace(job, runs=(*job.runs, *(run for run in known if (run.tick, run.node) not in newest)))


def _aged(view: AgentView, ms: int) -> AgentView:
    return replace(
        view,
        elections=tuple(_election(election, ms) for election in view.elections),
        instances=tuple(_instance(instance, ms) for instance in view.instances),
        nodes=tuple(_node(node, ms) for node in view.nodes),
        jobs=tuple(_job(job, ms) for job in view.jobs),
    )


def _election(election: ElectionView, ms: int) -> ElectionView:
    takeover = election.takeover_in_ms
    return replace(
        election,
        since_ms=election.since_ms + ms,
        remaining_ms=max(0, election.remaining_ms - ms),
        takeover_in_ms=None if takeover is None else max(0, takeover - ms),
        votes=tuple(replace(vote, standing_ms=vote.standing_ms + ms) for vote in election.votes),
    )


def _instance(instance: InstanceView, ms: int) -> InstanceView:
    answered = instance.answered_ms_ago
    return instance if answered is None else replace(instance, answered_ms_ago=answered + ms)


def _node(node: NodeView, ms: int) -> NodeView:
    return replace(node, seen_ms_ago=node.seen_ms_ago + ms)


def _job(job: JobView, ms: int) -> JobView:
    return replace(job, runs=tuple(replace(run, ms_ago=run.ms_ago + ms) for run in job.runs))
