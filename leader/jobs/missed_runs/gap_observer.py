"""Apply `gaps.py` and `cron_interruptions.py` to this node's elections, registry and cron."""

from collections import deque
from collections.abc import Iterator, Mapping

from leader.base import clock
from leader.base.event_bus import AgentEvent
from leader.config.model import Config
from leader.election.driver import ElectionDriver
from leader.election.leadership_status import last_renewal, sees_majority
from leader.election.rules.calls import LeaseHolder, LeaseRecord, LeaseState
from leader.election.rules.elector import Elector
from leader.election.rules.events import LeadershipEndCause
from leader.jobs.inventory.local_inventory import LocalCrontabInventory
from leader.jobs.missed_runs.cron_interruptions import CronInterruptionDetector
from leader.jobs.missed_runs.gaps import (
    LastKnownLeader,
    LeaderCronOutageTracker,
    LeaderlessPeriod,
    LeaderlessPeriodTracker,
)
from leader.membership.entry import IS_LEADER_COVERAGE
from leader.membership.registry import NodeRegistry
from leader.model.cron_readiness import CronReadiness
from leader.model.node_cron import NodeCronSnapshot

MAX_PENDING_PERIODS = 100


class GapObserver:
    """Collects the periods in which an election had no leader with a working cron."""

    def __init__(
        self,
        config: Config,
        driver: ElectionDriver,
        cron: LocalCrontabInventory,
        registry: NodeRegistry,
        leaders: Mapping[str, LastKnownLeader],
    ) -> None:
        """`leaders` has each election's last known leader from before a restart."""
        self._node, lease_ms = config.node.name, config.quorum.held_lease_ms
        self._driver = driver
        self._cron = cron
        self._registry = registry
        self._trackers = {
            name: LeaderlessPeriodTracker(self._node, lease_ms, leaders.get(name)) for name in driver.electors
        }
        self._cron_outages = {name: LeaderCronOutageTracker(name, lease_ms) for name in driver.electors}
        self._interruptions = {name: CronInterruptionDetector(name) for name in driver.electors}
        self.pending: deque[tuple[str, LeaderlessPeriod]] = deque(maxlen=MAX_PENDING_PERIODS)
        """The unreported periods that ended with a new leadership, each with its election."""

    def leaders(self) -> dict[str, LastKnownLeader]:
        """Return each election's last known leader."""
        return {name: tracker.last for name, tracker in self._trackers.items() if tracker.last}

    def on_record(self, election: str, record: LeaseRecord) -> None:
        """Note the time at which another node renewed or released its lease, as announced by Redis."""
        if record.holder is None or record.holder.node == self._node:
            return
        tracker = self._trackers[election]
        observe = tracker.on_end if record.state is LeaseState.RELEASED else tracker.on_renewal
        observe(record.holder.term, clock.wall_ms())

    def on_event(self, event: AgentEvent, *, is_reloaded: bool) -> None:
        """Note changes of leader, and stalls of this process. A reload does not count as downtime."""
        match event:
            case {"event": "gained", "election": str(election), "term": int(term), "resumed": bool(resumed)}:
                tracker, was_down = self._trackers[election], resumed and not is_reloaded
                self._add(election, tracker.on_leading(term, clock.wall_ms(), was_down=was_down))
            case {"event": "lost", "election": str(election), "term": int(term)}:
                self._trackers[election].on_end(term, clock.wall_ms())
            case {"event": "leader-changed", "election": str(election)}:
                self._observe_lease(election)
            case {"event": "frozen" | "suspended"}:
                for tracker in self._trackers.values():
                    tracker.on_disconnected()

    async def observe_earlier_releases(self) -> None:
        """Wait for a majority, and note the leases that were released before this agent started."""
        electors = self._driver.electors
        await self._driver.wait_until(
            lambda: all(sees_majority(elector, clock.now_ns()) for elector in electors.values())
        )
        for election, elector in electors.items():
            for holder in _released_holders(elector):
                self._trackers[election].on_released_at_start(holder.term, holder.node, clock.wall_ms())

    def observe(self) -> None:
        """Look at the leases and the leaders' crons. Call this at each heartbeat."""
        for election in self._trackers:
            self._observe_lease(election)
            self._observe_cron(election)

    def find_interruptions(self) -> Iterator[tuple[NodeCronSnapshot, str, LeaderlessPeriod]]:
        """Yield each new interruption of this leader's cron, with the lines that outlasted it."""
        for election, detector in self._interruptions.items():
            found = detector.observe(self._cron.current, self._cron.cron_daemon)
            elector = self._driver.electors[election]
            if found is None or not (term := elector.leading_term(clock.now_ns())):
                continue
            since_ms = max(found.since_ms, clock.to_wall_ms(elector.role_since))
            period = LeaderlessPeriod(since_ms, found.until_ms, self._node, self._node, term, found.cause)
            if since_ms < found.until_ms:
                yield found.node, election, period

    def overlooks_all_lines(self, node: str, election: str) -> bool:
        """Return whether a node has 0.8, and so claims to have no line while its cron runs this node's."""
        inventory, (_, entry) = self._cron.current.inventory, self._registry.nodes().get(node, (0, None))
        if inventory is None or entry is None or node == self._node:
            return False
        return election in inventory.elections_unknown_to_0_8 and IS_LEADER_COVERAGE not in entry.features

    def _observe_lease(self, election: str) -> None:
        elector, tracker = self._driver.electors[election], self._trackers[election]
        now, now_ms = clock.now_ns(), clock.wall_ms()
        if term := elector.leading_term(now):
            self._add(election, tracker.on_leading(term, now_ms))
        elif not sees_majority(elector, now):
            tracker.on_disconnected()
        elif (holder := elector.election_state.current_holder(now)) is None:
            for released in _released_holders(elector):
                tracker.on_end(released.term, now_ms)
        elif holder.node != self._node:
            renewed_ms = clock.to_wall_ms(last_renewal(elector, holder))
            self._add(election, tracker.on_other_leader(holder.term, holder.node, renewed_ms))

    def _observe_cron(self, election: str) -> None:
        last = self._trackers[election].last
        if last is None:
            return
        entries = self._registry.nodes()

        def state_of(node: str) -> CronReadiness:
            report = (entries[node][1].readiness or {}).get(election) if node in entries else None
            if report is None or self.overlooks_all_lines(node, election):
                return CronReadiness.UNKNOWN
            return report.state

        def was_unfit(node: str) -> bool:
            published = entries[node][1].ended if node in entries else ()
            ends = sorted((end.term, end.cause) for end in published if end.election == election)
            return bool(ends) and ends[-1][1] == LeadershipEndCause.UNFIT

        tracker = self._cron_outages[election]
        if period := tracker.observe(self._cron.current, last.node, state_of, was_unfit, clock.wall_ms()):
            shorter = [item for item in self.pending if (item[0], item[1].term) == (election, period.term)]
            for item in shorter:
                self.pending.remove(item)
            self.pending.append((election, period))

    def _add(self, election: str, period: LeaderlessPeriod | None) -> None:
        """Queue a period without a leader, to be checked later for skipped jobs.

        Checking now would slow the change of leader, and the crontabs may not have been read yet.
        """
        if period is not None:
            self._cron_outages[election].on_leader_change(period)
            self.pending.append((election, period))


def _released_holders(elector: Elector) -> list[LeaseHolder]:
    records = (tracker.record for tracker in elector.election_state.trackers.values())
    return [r.holder for r in records if r is not None and r.holder and r.state is LeaseState.RELEASED]
