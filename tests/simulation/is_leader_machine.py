"""A simulated machine with a crontab and a cron daemon, as the real inventory observes it."""

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

from leader.base.clock import SECOND_NS
from leader.cron_failover.detector import SavedCronObservations
from leader.cron_failover.policy import SavedCronHandoverState
from leader.election.rules.events import NS_PER_MS, LeadershipEndCause
from leader.inventory import local_inventory
from leader.inventory.scan_client import CrontabScanResult
from leader.membership.entry import PublishedLeadershipEndCause
from leader.model.inventory import (
    CronDaemonObservation,
    CrontabInventory,
    GuardedCrontabLine,
    NodeCronSnapshot,
)
from leader.model.schedule import DAY_MS
from tests.simulation.cron_agent import ELECTION, START_MS
from tests.simulation.event_loop import Replacement
from tests.simulation.node import Node

SCAN_S = 0.5
CURRENT_VERSION = "0.4"

Crontab = tuple[GuardedCrontabLine, ...]


@dataclass(eq=False)
class IsLeaderMachine:
    """The true state of one machine. It also has the fields of `CronHost` that `CronAgent` uses."""

    node: Node
    crontab: Crontab
    version: str = CURRENT_VERSION
    is_on: bool = False
    has_crontab: bool = True
    modified_ms: int = START_MS - DAY_MS
    """The modification time of the crontab file."""
    cron_started_at: int | None = None
    """The simulation time at which the running cron daemon started."""
    is_hung: bool = False
    is_reloading: bool = False
    clock_ahead_ms: int = 0
    published: NodeCronSnapshot | None = None
    ended: tuple[PublishedLeadershipEndCause, ...] = ()
    evidence: SavedCronObservations = field(default_factory=SavedCronObservations)
    memory: SavedCronHandoverState = field(default_factory=SavedCronHandoverState)
    announces_calls = True
    has_guard = is_near_offset_change = False

    def __post_init__(self) -> None:
        self.time = self.node.network.time
        self.step_clock(0)

    @property
    def wall_ms(self) -> int:
        """The time on this machine's wall clock."""
        return self.node.cron_clock.read_ms(self.time.now)

    @property
    def installed(self) -> Crontab:
        """The lines that cron reads now."""
        return self.crontab if self.has_crontab else ()

    def scan(self, node: str) -> NodeCronSnapshot:
        """Return the inventory that this machine's agent has published."""
        return self.published or NodeCronSnapshot(node)

    def on_leadership_end(self, term: int, cause: LeadershipEndCause) -> None:
        """Publish why this machine's leadership has ended."""
        self.ended = (PublishedLeadershipEndCause(ELECTION, term, cause, ""),)

    # Operations and faults.

    def boot(self, cron_delay_s: float = 0) -> None:
        """Start the agent, and cron after a delay."""
        if not self.is_on:
            self.is_on = True
            self.node.start()
            self.time.after(int(cron_delay_s * SECOND_NS), self.start_cron)

    def power_off(self) -> None:
        """End all processes at once, and lose the runtime directory."""
        self.is_on = self.is_reloading = False
        self.kill_cron()
        self.node.reboot()
        self.evidence, self.memory = SavedCronObservations(), SavedCronHandoverState()

    def start_agent(self) -> None:
        """Start the agent, unless the machine is off."""
        if self.is_on:
            self.node.start()

    def start_cron(self) -> None:
        """Start cron, unless it runs or the machine is off."""
        if self.is_on and self.cron_started_at is None:
            self.cron_started_at = self.time.now

    def kill_cron(self) -> None:
        """End cron, even if it hangs."""
        self.cron_started_at, self.is_hung = None, False

    def restart_cron(self) -> None:
        """Replace cron with a new daemon."""
        self.kill_cron()
        self.start_cron()

    def install(self, crontab: Crontab) -> None:
        """Write the crontab file."""
        self.crontab, self.has_crontab, self.modified_ms = crontab, True, self.wall_ms

    def step_clock(self, step_ms: int) -> None:
        """Step the wall clock."""
        self.clock_ahead_ms += step_ms
        self.node.cron_clock.offset_ms = START_MS + self.clock_ahead_ms

    # The I/O of `LocalCrontabInventory`.

    def replacements(self) -> Iterator[Replacement]:
        """Yield the functions through which the inventory sees this machine."""
        yield local_inventory, "configured_cron_root", Path
        yield local_inventory, "CronDaemonMonitor", lambda: SimulatedCronMonitor(self)
        yield local_inventory, "CrontabChangeDetector", SimpleNamespace(take=self._watch_crontab)
        yield local_inventory, "run_in_thread", _run_at_once
        yield local_inventory, "scan", self._scan_crontab

    def _watch_crontab(self, _root: Path) -> SimpleNamespace:
        seen = self.has_crontab, self.modified_ms
        return SimpleNamespace(
            may_block=False, is_current=lambda: seen == (self.has_crontab, self.modified_ms)
        )

    async def _scan_crontab(self, *_request: object) -> CrontabScanResult:
        result = CrontabScanResult(CrontabInventory(self.installed), repr(self.installed), self.modified_ms)
        await asyncio.sleep(SCAN_S)
        return result


class SimulatedCronMonitor:
    """Stands for `CronDaemonMonitor`. A daemon's start time serves as its process ID."""

    def __init__(self, machine: IsLeaderMachine) -> None:
        self.daemon: CronDaemonObservation | None = None
        self._machine = machine

    def is_running(self) -> bool:
        """Return whether cron runs now."""
        started_at, now_ms = self._machine.cron_started_at, self._machine.wall_ms
        self.daemon = None
        if started_at is not None:
            age_ms = (self._machine.time.now - started_at) // NS_PER_MS
            self.daemon = CronDaemonObservation(started_at, now_ms - age_ms, now_ms)
        return self.daemon is not None


async def _run_at_once(function: Callable[[], object]) -> object:
    return function()
