"""A simulated machine whose crontab changes, and an agent that learns of each change through a scan."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from types import SimpleNamespace

from leader.inventory.local_inventory import SCAN_FAILED
from leader.membership.entry import FEATURES, OWED_LINES
from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine, NodeCronSnapshot
from leader.model.schedule import HOUR_MS, MINUTE_MS, Schedule, TimeZone
from tests.simulation.catch_up_agent import CatchUpAgent
from tests.simulation.catch_up_cluster import LINE, SECOND_NS, TICK_MS
from tests.simulation.node import Node


@dataclass(frozen=True)
class CrontabEntry:
    """A daily line. `job` says which lines are the same job to their owner; the product never sees it."""

    job: str
    minute: int
    name: str = ""
    """The name that the guard uses, if it is not `job`."""
    guard: CronGuardCommand = CronGuardCommand.LEADER_ONCE
    zone_minutes: int = 0
    file: str = "/etc/cron.d/jobs"
    duration_s: int = 2

    @property
    def due_ms(self) -> int:
        """The scheduled time on the simulated day."""
        return TICK_MS + (self.minute - self.zone_minutes) * MINUTE_MS

    @cached_property
    def line(self) -> GuardedCrontabLine:
        """The line as a scan reports it."""
        has_catch_up = self.guard != CronGuardCommand.IS_LEADER
        return GuardedCrontabLine(
            self.name or self.job,
            guard=self.guard,
            schedule=Schedule(f"{self.minute} 0 * * *", minutes=1 << self.minute, hours=1),
            zone=TimeZone("local", self.zone_minutes * MINUTE_MS),
            file=self.file,
            catch_up_ms=6 * HOUR_MS * has_catch_up,
            can_start_late=has_catch_up,
            has_launcher=has_catch_up,
        )


Crontab = tuple[CrontabEntry, ...]


@dataclass(eq=False)
class Machine:
    """A node with its true crontab, which cron reads at once."""

    node: Node
    crontab: Crontab
    is_on: bool = False
    cron_runs: bool = True
    scan_s: float = 0.5
    scan_fails: bool = False
    is_older: bool = False
    """Whether it runs a release that keeps no record of the lines."""
    refused_jobs: set[str] = field(default_factory=set)
    """The jobs that its launcher does not start."""
    published: NodeCronSnapshot | None = None

    def boot(self) -> None:
        """Start cron and the agent."""
        self.is_on = True
        self.node.start()

    def power_off(self) -> None:
        """End all processes at once."""
        self.is_on = False
        self.node.reboot()

    def install(self, crontab: Crontab, noticed_after_s: float = 2) -> None:
        """Replace the crontab. The agent notices that at its next poll."""
        self.crontab = crontab
        if (agent := self.node.agent) is not None:
            self.node.network.time.after(int(noticed_after_s * SECOND_NS), agent.scan)


class DeployAgent(CatchUpAgent):
    """An agent that scans its machine. The simulation derives a class with all `machines`, by name."""

    line = LINE
    machines: Mapping[str, Machine]

    def _make_components(self) -> None:
        self.machine = self.machines[self.setup.node]
        self.registry._decode = self._decode_entry
        super()._make_components()
        self.inventory = None
        if self.machine.is_older:
            self.owed_lines.update = lambda: None

    def _decode_entry(self, node: str, _text: str) -> SimpleNamespace:
        features = set(FEATURES) - {OWED_LINES} if self.machines[node].is_older else FEATURES
        is_leader = self._promises.leader("default") is self.machines[node].node.agent
        roles = {"default": "holder" if is_leader else "candidate"}
        return SimpleNamespace(
            entry=SimpleNamespace(priorities={"default": 1}, features=features, roles=roles)
        )

    def start(self) -> None:
        """Start the agent and its first scan."""
        super().start()
        self.scan()

    def scan(self) -> None:
        """Begin a scan of the crontab."""
        self._set_scan_state(is_stale=True)
        self._time.after(int(self.machine.scan_s * SECOND_NS), self._end_scan)

    def _end_scan(self) -> None:
        if self.machine.scan_fails:
            self.inventory = replace(self.inventory or CrontabInventory(), scan_errors=(SCAN_FAILED,))
        else:
            self.inventory = CrontabInventory(tuple(entry.line for entry in self.machine.crontab))
        self._set_scan_state(is_stale=False)

    def _set_scan_state(self, *, is_stale: bool) -> None:
        if not self.dead:
            self.cron_status = replace(self.cron_status, is_stale=is_stale)
            self.machine.published = self.inventories()[self.setup.node]
            self.on_scan()

    def inventories(self) -> Mapping[str, NodeCronSnapshot]:
        """Return the last scan of this node, and of each registered one."""
        others = {name: self.machines[name].published for name in self.registry.nodes()}
        status = replace(self.cron_status, cron_running=self.machine.cron_runs)
        return others | {self.setup.node: NodeCronSnapshot(self.setup.node, status, self.inventory)}
