"""The events that `leader top` has collected. They are worded again only after a change."""

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import replace

from leader.base.snapshot import (
    ClusterStatusView,
    JobView,
    LeadershipHistoryView,
    LeadershipPeriodView,
    StallOrClockJumpView,
)
from leader.display.formatting import has_only_default
from leader.display.short_names import ShortNames
from leader.display.top.events import (
    Event,
    StreamEvent,
    agent_events,
    availability_events,
    incident_events,
    job_events,
    leader_events,
    newest_first,
)
from leader.display.top.memo import LastResult
from leader.display.top.outages import OutageTracker

MAX_EVENTS = 500
REDUNDANT_EVENTS = (
    *("gained", "lost", "leader-changed", "claim-failed", "instance-lost", "instance-back"),
    *("tick-claimed", "job-ended", "job-missed", "job-skipped"),
)
"""The other sources cover these, also for other nodes and earlier times. Single runs would bury the rest."""


class EventLog:
    """Joins the agent's history and event stream, the jobs' runs and the outages into lists of events."""

    def __init__(self) -> None:
        self.outages = OutageTracker()
        self.jobs: Sequence[JobView] = ()
        self._stream: deque[StreamEvent] = deque(maxlen=MAX_EVENTS)
        self._leaderships: Sequence[LeadershipPeriodView] = ()
        self._incidents: Sequence[StallOrClockJumpView] = ()
        self._cluster_events, self._all_events = LastResult[list[Event]](), LastResult[list[Event]]()

    def update_history(self, history: LeadershipHistoryView) -> None:
        """Store the history without its ages, which differ in each response."""
        leaderships = history.leaderships[:MAX_EVENTS]
        self._leaderships = [each if each.ended else replace(each, lasted_ms=0) for each in leaderships]
        self._incidents = [replace(each, ms_ago=0) for each in history.incidents]

    def add(self, event: StreamEvent) -> None:
        """Store an event from the agent's stream."""
        if event.get("event") not in REDUNDANT_EVENTS and "at" in event:
            self._stream.appendleft(event)

    def cluster_events(self, view: ClusterStatusView, names: ShortNames) -> list[Event]:
        """Return the events of the leaders, the nodes and the Redis servers, newest first."""
        has_names, changes = not has_only_default(view.elections), tuple(self.outages.changes)
        server_nodes = view.server_nodes
        return self._cluster_events.get(
            (self._leaderships, self._incidents, changes, names, has_names, server_nodes),
            lambda: newest_first(
                [
                    *leader_events(self._leaderships, names, has_election_names=has_names),
                    *incident_events(self._incidents),
                    *availability_events(changes, names, server_nodes),
                ]
            ),
        )

    def all_events(
        self, view: ClusterStatusView, names: ShortNames, job_names: Mapping[str, str]
    ) -> list[Event]:
        """Return the same, together with the jobs' failures and recoveries and the agent's other events."""
        cluster, stream = self.cluster_events(view, names), tuple(self._stream)
        return self._all_events.get(
            (cluster, self.jobs, stream, job_names),
            lambda: newest_first(
                [*cluster, *job_events(self.jobs, job_names, names), *agent_events(stream, job_names, names)]
            )[:MAX_EVENTS],
        )
