"""The entry that this node publishes in the registry."""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Protocol

from leader import __version__
from leader.base import clock
from leader.base.durations import MILLISECOND_NS, SECOND_NS
from leader.base.plurals import MAX_LISTED_NAMES
from leader.base.snapshot import UNSAVED_TERM, HostResourceUsage
from leader.config.model import Config
from leader.election.configuration import quorum_voters
from leader.election.eligibility import EligibilityTracker
from leader.election.leadership_status import claim_rejection
from leader.election.rules.elector import Elector
from leader.election.rules.events import Instant, LeadershipEndCause
from leader.election.rules.quorum import lower_median
from leader.election.shutdown import HandoverBlockingJobs
from leader.election.worker import RedisElectionWorker, responding_workers
from leader.membership.entry import (
    CONFIG_REFUSED,
    EXITING,
    HOSTS_SERVER,
    PAUSED_INDEFINITELY,
    QUORUM_CHANGE,
    SYNC_FAILING,
    NodeRegistryEntry,
    PublishedLeadershipEndCause,
    digest_hosted_server,
    encode,
    published_features,
)
from leader.membership.reader import MAX_REGISTRATION_CHARS
from leader.membership.registry import NodeRegistry
from leader.model.cron_readiness import CronReadinessReport
from leader.model.node_cron import NodeCronStatus
from leader.model.services import ServiceReport
from leader.node.disk_monitor import StateDiskMonitor
from leader.node.health_checker import HealthChecker
from leader.node.namesakes import NamesakeTracker
from leader.node.origin_monitor import OriginMonitor
from leader.node.pause import NodePause, PauseBeforeExit
from leader.node.successor_waiter import SuccessorWaiter
from leader.problems.kinds import ALERTED_KINDS
from leader.records.store import SharedRecordStore

ENTRY_CACHE_NS = 20 * MILLISECOND_NS
"""How long an encoded entry is reused: a heartbeat goes to all servers at once."""

MIN_VITALS_INTERVAL_S = 60
CLOCK_JITTER_MS = 100
MAX_BLOCKS = 8
"""Any user can open a block in every election, and that must not overfill the entry."""


def stable_seconds(offset_ms: int, previous_s: int | None) -> int:
    """Truncate a clock offset to seconds, ignoring jitter: every node must fetch each changed entry."""
    low, high = int((offset_ms - CLOCK_JITTER_MS) / 1000), int((offset_ms + CLOCK_JITTER_MS) / 1000)
    return previous_s if previous_s is not None and low <= previous_s <= high else int(offset_ms / 1000)


def vitals_interval_ns(nodes: int) -> int:
    """Return the interval at which a node publishes its load, memory and disk usage, in nanoseconds.

    The interval grows with the number of `nodes`, because every node reads every update. The whole cluster
    then publishes at most one update per second on average.
    """
    return max(MIN_VITALS_INTERVAL_S, nodes) * SECOND_NS


def encode_within_limit(entry: NodeRegistryEntry) -> str:
    """Encode an entry, and shorten its explanations if the other nodes would ignore it for its size.

    The configuration's limit leaves them no room: a node with 150 long election names needs 23,000 characters
    for those, and would add 12,000 on losing all its leaderships at once.
    """
    while len(text := encode(entry)) > MAX_REGISTRATION_CHARS and (entry.ended or entry.reason):
        if entry.ended:
            entry = replace(entry, ended=entry.ended[1:])
        else:
            entry = replace(entry, reason=entry.reason[: len(entry.reason) // 2])
    return text


class PublishedFeatureState(Protocol):
    """The parts of this node's registry entry that come from supervised features."""

    is_config_refused: bool
    hosted_servers: tuple[str, ...]
    """The addresses of the Redis servers on this machine."""

    def cron_report(self, elector: Elector, now: Instant) -> CronReadinessReport:
        """Return whether this node's cron can start an election's jobs."""

    def cron_status(self) -> NodeCronStatus:
        """Return the status of this node's cron and crontabs."""

    def service_reports(self) -> tuple[ServiceReport, ...] | None:
        """Return the state of this node's services, or None if it is unknown."""

    def own_ends(self) -> tuple[PublishedLeadershipEndCause, ...]:
        """Return the reasons why this node recently stopped being leader."""

    def failed(self) -> Collection[str]:
        """Return the names of the features that are down."""


@dataclass(slots=True)
class NodeRegistryEntryBuilder:
    """Build this node's registry entry. `addresses` maps Redis server names to addresses."""

    config: Config
    incarnation: str
    addresses: Mapping[str, str]
    electors: Mapping[str, Elector]
    eligibility: EligibilityTracker
    health_checker: HealthChecker
    disk: StateDiskMonitor
    origin: OriginMonitor
    namesakes: NamesakeTracker
    workers: Mapping[str, RedisElectionWorker]
    registry: NodeRegistry
    successor_waiter: SuccessorWaiter
    features: PublishedFeatureState
    records: SharedRecordStore
    guards: HandoverBlockingJobs
    is_draining: Callable[[], bool]
    current_pause: Callable[[], NodePause | None]
    _started_ms: int = field(default_factory=clock.wall_ms)
    _last_entry: NodeRegistryEntry | None = None
    _text: str = ""
    _built_at: Instant = 0
    _vitals: HostResourceUsage | None = None
    _vitals_at: Instant = 0

    def text(self) -> str:
        """Return the status that this node publishes to the other nodes through Redis, as JSON."""
        now = clock.now_ns()
        if not self._text or now - self._built_at > ENTRY_CACHE_NS:
            entry, self._built_at = self._build(now), now
            if entry != self._last_entry:
                self._last_entry, self._text = entry, encode_within_limit(entry)
        return self._text

    def _build(self, now: Instant) -> NodeRegistryEntry:
        responding = responding_workers(self.workers, now)
        untried = [worker for worker in self.workers.values() if not (worker.failure or worker.replied_at)]
        forbidden, pause = self.eligibility.reasons, self.current_pause()
        is_exiting = isinstance(pause, PauseBeforeExit)
        is_sync_failing = bool(self.records.sync_problem)
        # A node that has never read the alerts raises none, so the others must choose another sender.
        can_send = self.records.has_synced or not is_sync_failing
        unhealthy_reason = describe_unfitness(self.eligibility, self.electors.values(), now)
        cause = None if LeadershipEndCause.PAUSED in forbidden else self.eligibility.unhealthy_cause
        return NodeRegistryEntry(
            node=self.config.node.name,
            version=__version__,
            generation=self.config.quorum.generation,
            started_ms=self._started_ms,
            incarnation=self.incarnation,
            contends=all(
                elector.may_contend(now) and not elector.disk_fails(now)
                for elector in self.electors.values()
                if elector.settings.priority > 0
            ),
            paused=LeadershipEndCause.PAUSED in forbidden,
            fit=not unhealthy_reason,
            reason=forbidden.get(LeadershipEndCause.PAUSED, unhealthy_reason),
            is_moved=cause is LeadershipEndCause.MOVED,
            awaits_health_check=cause is LeadershipEndCause.UNFIT and self.eligibility.awaits_first_check,
            vitals=self._recent_vitals(now),
            sees_majority=quorum_voters(self.config.quorum).spare_votes(
                worker.name for worker in (*responding, *untried)
            )
            >= 0,
            priorities={name: elector.settings.priority for name, elector in self.electors.items()},
            roles={name: str(elector.role(now)) for name, elector in self.electors.items()},
            processes={self.addresses[worker.name]: worker.process for worker in responding},
            readiness={
                name: self.features.cron_report(elector, now) for name, elector in self.electors.items()
            },
            ended=self.features.own_ends(),
            ahead_s=self._ahead_s(),
            leaves=self.successor_waiter.is_waiting or self.is_draining(),
            cron=self.features.cron_status(),
            services=self.features.service_reports(),
            alert_kinds=ALERTED_KINDS,
            disk_fault=self.disk.fault,
            former_cluster=self.origin.former_fingerprint,
            rivals=self.origin.rivals[:MAX_LISTED_NAMES],
            source=self.origin.source,
            has_namesake=self.namesakes.has_namesake,
            hosted_server=digest_hosted_server(self.features.hosted_servers),
            crashed_blocks=tuple(self.guards.crashed_blocks()[:MAX_BLOCKS]),
            waiting_blocks=tuple(self.guards.waiting_blocks(now)[:MAX_BLOCKS]),
            features=published_features(
                self.features.failed(),
                has_receivers=bool(self.config.jobs.on_trouble) and can_send,
                rejection=claim_rejection(self.electors.values(), now),
                marks={
                    QUORUM_CHANGE: self.config.quorum.previous is not None,
                    CONFIG_REFUSED: self.features.is_config_refused,
                    HOSTS_SERVER: bool(self.features.hosted_servers),
                    SYNC_FAILING: is_sync_failing,
                    PAUSED_INDEFINITELY: pause is not None and pause.until_ms is None and not is_exiting,
                    EXITING: is_exiting,
                },
            ),
        )

    def _ahead_s(self) -> int | None:
        ahead_ms = clock_ahead_ms(self.workers.values())
        previous_s = self._last_entry.ahead_s if self._last_entry else None
        return None if ahead_ms is None else stable_seconds(ahead_ms, previous_s)

    def _recent_vitals(self, now: Instant) -> HostResourceUsage | None:
        if self._vitals is None or now - self._vitals_at > vitals_interval_ns(len(self.registry.nodes())):
            self._vitals, self._vitals_at = self.health_checker.vitals, now
        return self._vitals


def describe_unfitness(eligibility: EligibilityTracker, electors: Iterable[Elector], now: Instant) -> str:
    """Return why this node is unhealthy, or "". That includes being unable to save a term (R9)."""
    cannot_save = any(elector.disk_fails(now) for elector in electors)
    return eligibility.unhealthy_reason or (UNSAVED_TERM if cannot_save else "")


def clock_ahead_ms(workers: Iterable[RedisElectionWorker]) -> int | None:
    """Return how far the local clock is ahead of the Redis servers' median, or None if that is unknown."""
    clocks = [wall_ms for worker in workers if (wall_ms := worker.instance.wall_ms())]
    return clock.wall_ms() - lower_median(clocks) if clocks else None
