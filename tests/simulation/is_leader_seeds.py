"""The random simulation of lost `is-leader` runs: periods with faults alternate with calm ones."""

from collections.abc import Callable, Collection
from functools import partial
from itertools import count

from leader.base.clock import SECOND_NS
from leader.model.schedule import MINUTE_MS
from tests.simulation.is_leader_cluster import ONCE_LINE, SERVERS, IsLeaderCluster, is_leader_line
from tests.simulation.is_leader_machine import CURRENT_VERSION, Crontab, IsLeaderMachine
from tests.simulation.promises import InvariantViolation
from tests.simulation.seeds import SeedResult

ROUNDS = 2
FAULT_PERIOD_S, RECOVERY_S, CALM_OPERATIONS = 200, 45, 3
UNTOUCHED = is_leader_line("every-minute"), is_leader_line("every-third-minute", 3)
FAULTS = (
    *("crash", "reboot", "power failure", "all machines replaced", "partition", "majority down"),
    *("dead cron", "hung cron", "missing crontab", "clock step", "forced step-down"),
)
OPERATIONS = "step down", "reload", "restart", "add a line", "remove a line", "reschedule a line"
VERSIONS = "0.2", "0.3", CURRENT_VERSION
MUST_HAPPEN = (
    *(f"fault: {kind}" for kind in FAULTS),
    *(f"operation: {kind}" for kind in OPERATIONS),
    *(f"oldest version: {version}" for version in VERSIONS),
    *("lost run: reported", "calm run", "a hung leader hands over"),
)

Repair = Callable[[], None]
"""Ends a fault."""


class IsLeaderSimulation(IsLeaderCluster):
    """Random faults and operations, which mostly strike the leader, and often around a full minute."""

    def __init__(self, seed: int, *, keeps_log: bool) -> None:
        once_lines = (ONCE_LINE,) if seed % 2 else ()
        super().__init__(seed, (*UNTOUCHED, *once_lines, is_leader_line("edited", 2)), keeps_log=keeps_log)
        self.version = self.random.choices(VERSIONS, weights=(1, 1, 4))[0]
        self.random.choice(self.machines).version = self.version
        self.time.count(f"oldest version: {self.version}")
        self._has_stepped_clock = False
        self._faults_end_at = 0
        self._periods = count(3)
        """The periods of the rescheduled line, which never gets an earlier schedule back."""
        self._faults: dict[str, Callable[[IsLeaderMachine], Repair]] = {
            "crash": self._crash,
            "reboot": lambda machine: self._power_off([machine]),
            "power failure": lambda _: self._power_off(self.machines),
            "all machines replaced": lambda _: self._power_off(self.machines, replaces=True),
            "partition": self._partition,
            "majority down": self._stop_majority,
            "dead cron": self._kill_cron,
            "hung cron": self._hang_cron,
            "missing crontab": self._remove_crontab,
            "clock step": self._step_clock_once,
            "forced step-down": self._force_step_down,
        }

    def run(self) -> None:
        """Run all periods, and check the promises."""
        for machine in self.machines:
            machine.boot()
        self.run_for(RECOVERY_S)
        self._run_calm_period()
        for _ in range(ROUNDS):
            self._run_fault_period()
            self._run_calm_period()

    def _run_fault_period(self) -> None:
        since_ms, before, counts_before = self.true_ms, self.crontab, self.time.counts.copy()
        for _ in range(self.random.randint(1, 3)):
            self._later(self._pick_start_s(), self._inject, self.random.choice(FAULTS))
        for _ in range(self.random.randint(0, 2)):
            self._later(self._pick_start_s(), self._operate, self.random.choice(OPERATIONS))
        self._faults_end_at = self.time.now + FAULT_PERIOD_S * SECOND_NS
        self.run_for(FAULT_PERIOD_S + RECOVERY_S)
        if not self._is_beyond_older_version(before, self.time.counts - counts_before):
            self.checker.check_reported(self._kept(before), since_ms, self.true_ms - RECOVERY_S * 1000 // 3)

    def _is_beyond_older_version(self, before: Crontab, events: Collection[str]) -> bool:
        """Return whether the manual allows an unreported run, because the cluster has an older agent."""
        if self.version == "0.2":
            return "agent starts" in events  # there is no checkpoint, and that agent has observed nothing
        return before != self.crontab and "version 0.3 leads" in events

    def _run_calm_period(self) -> None:
        since_ms, before = self.true_ms, self.crontab
        for _ in range(CALM_OPERATIONS):
            self._operate(self.random.choice(OPERATIONS))
            self.run_for(self.random.uniform(25, 40))
        # A line is known to the cluster once a leader has confirmed a minute with it.
        self.run_for(75)
        self.checker.check_calm(self._kept(before), since_ms, self.true_ms - 3000)

    def _kept(self, before: Crontab) -> Crontab:
        return tuple(line for line in before if line in self.crontab)

    def _pick_start_s(self) -> float:
        if self.time.chance(0.5):
            return self.random.uniform(0, 120)
        next_minute_s = -self.true_ms % MINUTE_MS / 1000 + self.random.choice((0, 60))
        return max(0, next_minute_s + self.random.uniform(-12, 12))

    def _pick_machine(self) -> IsLeaderMachine:
        leader = self.leader()
        return leader if leader and self.time.chance(0.8) else self.random.choice(self.machines)

    def _later(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        self.time.after(int(delay_s * SECOND_NS), action, *arguments)

    # Planned operations.

    def _operate(self, kind: str) -> None:
        machine = self._pick_machine()
        self.time.count(f"operation: {kind}")
        self.time.tell(f"OPERATION {kind} on {machine.node.name}")
        fixed = tuple(line for line in self.crontab if line in (*UNTOUCHED, ONCE_LINE))
        edited = tuple(line for line in self.crontab if line not in fixed)
        match kind:
            case "step down":
                machine.node.ask_to_step_down()
            case "reload":
                machine.node.habits.start_ns = lambda: SECOND_NS
                machine.node.reload()
            case "restart":
                machine.node.stop()
                self._later(20, machine.start_agent)
            case "add a line":
                self.deploy((*self.crontab, is_leader_line(self.time.unique("job-"))), max_delay_s=10)
            case "remove a line":
                self.deploy((*fixed, *edited[1:]), max_delay_s=10)
            case "reschedule a line":
                kept = tuple(line for line in self.crontab if line.job != "edited")
                self.deploy((*kept, is_leader_line("edited", next(self._periods))), max_delay_s=10)

    # Faults.

    def _inject(self, kind: str) -> None:
        machine = self._pick_machine()
        remaining_s = (self._faults_end_at - self.time.now) / SECOND_NS
        duration_s = self.random.uniform(5, self.random.choice((15, remaining_s, remaining_s)))
        self.time.count(f"fault: {kind}")
        self.time.tell(f"FAULT {kind} on {machine.node.name} for {duration_s:.1f} s")
        self._later(duration_s, self._faults[kind](machine))

    def _crash(self, machine: IsLeaderMachine) -> Repair:
        machine.node.crash()
        machine.is_reloading = False
        return machine.start_agent

    def _partition(self, machine: IsLeaderMachine) -> Repair:
        self.cut_off(machine)
        return partial(self.reconnect, machine)

    def _stop_majority(self, _machine: IsLeaderMachine) -> Repair:
        for name in SERVERS[:2]:
            self.world.servers[name].go_down()
        return self._start_servers

    def _kill_cron(self, machine: IsLeaderMachine) -> Repair:
        machine.kill_cron()
        return machine.start_cron

    def _hang_cron(self, machine: IsLeaderMachine) -> Repair:
        machine.is_hung = machine.cron_started_at is not None
        return machine.restart_cron

    def _remove_crontab(self, machine: IsLeaderMachine) -> Repair:
        machine.has_crontab = False
        return lambda: machine.install(self.crontab)

    def _force_step_down(self, machine: IsLeaderMachine) -> Repair:
        machine.node.step_down()
        return lambda: None

    def _power_off(self, machines: list[IsLeaderMachine], *, replaces: bool = False) -> Repair:
        def boot(machine: IsLeaderMachine) -> None:
            if replaces and not machine.is_on:
                machine.node.disk.files.clear()
                machine.install(self.crontab)
            machine.boot(cron_delay_s=self.random.uniform(0, 3))

        def boot_all() -> None:
            for machine in machines:
                self._later(self.random.uniform(0, 3), boot, machine)

        for machine in machines:
            machine.power_off()
        return boot_all

    def _start_servers(self) -> None:
        for server in self.world.servers.values():
            if not server.up:
                server.restart()

    def _step_clock_once(self, machine: IsLeaderMachine) -> Repair:
        # After steps of 45 s in total, no run is surely due for three hours.
        if self._has_stepped_clock:
            return lambda: None
        self._has_stepped_clock = True
        step_ms = self.random.choice((-1, 1)) * self.random.randint(2000, 20_000)
        self.step_clock(machine, step_ms)
        return partial(self.step_clock, machine, -step_ms)


def run_seed(seed: int, *, keeps_log: bool = False) -> SeedResult:
    """Run the simulation for one seed."""
    simulation, result = IsLeaderSimulation(seed, keeps_log=keeps_log), SeedResult(seed)
    try:
        simulation.run()
    except InvariantViolation as violation:
        result.broken, result.what = violation.promise, str(violation)
    result.counts, result.log = simulation.time.counts, tuple(simulation.time.log or ())
    return result
