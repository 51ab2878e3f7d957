"""The agent's implementation of the backend protocol in `leader.server.source`.

Each response is computed from the agent's components at request time. Only requests from `once` change
state here.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace

from leader import __version__, clock
from leader.agent import view
from leader.agent.control import Steering
from leader.agent.election_driver import Conductor
from leader.agent.eligibility import Contention
from leader.agent.event_bus import Change, Changes, Listener
from leader.agent.history import History
from leader.agent.instance_worker import Lane, answering
from leader.agent.membership import OtherClusters, Registry
from leader.agent.notifications import Messages
from leader.agent.runs import Jobs
from leader.config.model import Config
from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.gap import LATE_MS
from leader.protocol.runs import Run
from leader.protocol.snapshot import AgentView, HistoryView, JobView, Leadership
from leader.protocol.tick_claim import Tick, Wish
from leader.server.peers import Peer, why_forbidden, why_not_claim
from leader.server.source import INCIDENTS, About, Control, Figures


@dataclass(frozen=True, slots=True)
class Parts:
    """The agent components that the API backend reads from."""

    config: Config
    conductor: Conductor
    contention: Contention
    lanes: Mapping[str, Lane]
    registry: Registry
    jobs: Jobs
    changes: Changes
    history: History
    steering: Steering
    other_clusters: OtherClusters
    messages: Messages


class Answers:
    """Serve API requests from the current state of the agent."""

    def __init__(self, parts: Parts) -> None:
        self._config = parts.config
        self._lease_ms = parts.config.quorum.held_lease_ms
        self._voters = parts.config.quorum.voters()
        self._conductor = parts.conductor
        self._contention = parts.contention
        self._lanes = parts.lanes
        self._registry = parts.registry
        self._jobs = parts.jobs
        self._changes = parts.changes
        self._history = parts.history
        self._steering = parts.steering
        self._other_clusters = parts.other_clusters
        self._messages = parts.messages
        self._counts = ChangeCounts(parts.changes)

    def about(self) -> About:
        """Return the cluster name, node name and lease duration."""
        return About(self._config.cluster, self._config.node.name, self._lease_ms)

    def forbids(self, peer: Peer | None) -> str:
        """Return why a client may not control the agent; empty for root, our user and `[api] group`."""
        return why_forbidden(peer, self._config.api.group)

    def forbids_claims(self, peer: Peer | None) -> str:
        """Return why a client may not claim ticks; empty for administrators and `[jobs] users`."""
        return why_not_claim(peer, self._config.api.group, self._config.jobs.users)

    def control(self) -> Control:
        """Return the handler for step-down, pause, resume and forget requests."""
        return self._steering

    async def claim(self, wish: Wish) -> Tick | None:
        """Try to claim a tick and return the decided claim, or None if the agent stops first.

        While this node is resuming its leadership after a restart, even a non-blocking request waits
        briefly.
        """
        if not self.is_known(wish.election):
            wish = replace(wish, wait_ms=max(wish.wait_ms, min(self._lease_ms // 5, LATE_MS // 2)))
        return await self._jobs.claim(wish)

    def why_not_claimed(self, election: str) -> str:
        """Explain why no node claimed a tick of this election."""
        now = clock.now_ns()
        elector = self._conductor.electors[election]
        answer = view.leadership(elector, now)
        return view.why_not(elector, answer, now) if not answer.leader else "no majority accepted the claim"

    def run_connected(self, run: Run) -> Callable[[], None]:
        """Mark a run's `once` client as connected until the returned function is called."""
        return self._jobs.connect(run)

    def run_ended(self, run: Run) -> asyncio.Event:
        """Report a run's result; return an event that is set once a majority has stored it."""
        return self._jobs.ended(run)

    async def jobs(self, only: str = "") -> tuple[JobView, ...]:
        """Fetch the recent runs of all jobs, or of the named job, from Redis."""
        await self._jobs.look(only)
        return self._jobs.views(only)

    def elections(self) -> Collection[str]:
        """Return the names of the elections that this node takes part in."""
        return self._conductor.electors.keys()

    def is_known(self, election: str) -> bool:
        """Return False while the agent is still trying to resume leadership after a restart."""
        return not self._conductor.resumes(election)

    async def known(self, election: str) -> None:
        """Wait until resuming after a restart has succeeded or failed, which takes one lease at most."""
        await self._conductor.resumed(election)

    def leadership(self, election: str) -> Leadership:
        """Return this node's leadership status, computed now (rule R6)."""
        return view.leadership(self._conductor.electors[election], clock.now_ns())

    def view(self) -> AgentView:
        """Return a snapshot of elections, Redis servers, nodes and jobs."""
        now = clock.now_ns()
        quorum, pause = self._config.quorum, self._steering.pause_now
        spare = self._spare(now)
        elections = tuple(view.election_view(elector, now) for elector in self._conductor.electors.values())
        return AgentView(
            cluster=self._config.cluster,
            node=self._config.node.name,
            version=__version__,
            lease_ms=self._lease_ms,
            generation=quorum.generation,
            changes=quorum.changes,
            majority=quorum.majority,
            tolerates=max(-1, spare),
            verdict=verdict(len(answering(self._lanes, now)), len(self._lanes), spare),
            pause=pause.view() if pause else None,
            unfit=self._contention.unfit,
            elections=elections,
            instances=tuple(view.instance_view(lane, now) for lane in self._lanes.values()),
            nodes=view.with_roles_now(self._registry.views(now), elections),
            jobs=self._jobs.views(most=1),
            other_clusters=self._other_clusters.names,
            untold=self._messages.problem,
        )

    def history(self) -> HistoryView:
        """Return the past leaderships and incidents that this node recorded."""
        return HistoryView(self._history.leaderships(clock.now_ns()), self._history.incidents())

    def figures(self) -> Figures:
        """Return the metrics collected since the agent started."""
        counts, runs = self._counts, self._jobs.ledger.counts
        return Figures(
            gained=counts.gained,
            resumed=counts.resumed,
            lost=counts.lost,
            failed_claims=counts.failed_claims,
            incidents=counts.incidents,
            round_trips={lane.name: lane.round_trips.histogram for lane in self._lanes.values()},
            runs={(job, str(state)): n for job, states in runs.items() for state, n in states.items()},
        )

    def unready(self) -> list[str]:
        """List reasons for not being ready; empty if a majority responds and accepts the configuration."""
        now = clock.now_ns()
        reasons = []
        if (spare := self._spare(now)) < 0:
            voting = len(answering(self._lanes, now))
            reasons.append(
                f"{voting} of {len(self._lanes)} Redis servers responded within the last lease, "
                f"{-spare} too few"
            )
        barred = (elector.electorate.bar(now) for elector in self._conductor.electors.values())
        reasons += {view.bar_sentence(bar): None for bar in barred if bar}
        return reasons

    def _spare(self, now: Instant) -> int:
        """Return how many more Redis servers may fail; negative if the majority is already lost."""
        return self._voters.spare([lane.name for lane in answering(self._lanes, now)])

    def alive(self) -> bool:
        """Return whether the agent is making progress: no elector's timer is a lease overdue."""
        return clock.now_ns() - self._conductor.wake_at < self._lease_ms * NS_PER_MS

    def guard(self, election: str, listener: Listener) -> Callable[[], None]:
        """Make handovers wait for a job until the returned function is called."""
        return self._conductor.guards.join(election, listener)

    def subscribe(self, listener: Listener) -> Callable[[], None]:
        """Pass each agent event to the listener until the returned function is called."""
        return self._changes.subscribe(listener)


def verdict(answering: int, instances: int, spare: int) -> str:
    """Summarize in one line whether there is a majority and how many more servers may fail."""
    if spare < 0:
        return (
            f"no majority: {answering} of {instances} Redis servers respond, "
            "and this node cannot lead without "
            f"{-spare} more"
        )
    more = "none may fail" if spare == 0 else f"{spare} more may fail"
    return f"{answering} of {instances} Redis servers respond; {more}"


class ChangeCounts:
    """Counters of leadership changes, failed claims and incidents since the process started."""

    def __init__(self, changes: Changes) -> None:
        self.gained: Counter[str] = Counter()
        self.resumed: Counter[str] = Counter()
        self.lost: Counter[tuple[str, str]] = Counter()
        self.failed_claims: Counter[str] = Counter()
        self.incidents: Counter[str] = Counter()
        changes.subscribe(self._count)

    def _count(self, change: Change) -> None:
        event, election = str(change["event"]), str(change.get("election", ""))
        match event:
            case "gained":
                (self.resumed if change["resumed"] else self.gained)[election] += 1
            case "lost":
                self.lost[election, str(change["cause"])] += 1
            case "claim-failed":
                self.failed_claims[election] += 1
            case _ if event in INCIDENTS:
                self.incidents[event] += 1
            case _:
                pass
