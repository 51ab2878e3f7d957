"""A simulated cluster of three machines whose cron runs `leader is-leader && job`."""

from functools import partial

from leader.base.clock import SECOND_NS
from leader.election.rules.events import NS_PER_MS, LeadershipEndCause, StepDownRequested
from leader.model.inventory import CronGuardCommand, GuardedCrontabLine
from leader.model.schedule import DAY_MS, MINUTE_MS, Schedule
from tests.simulation.agent import HEARTBEAT_NS
from tests.simulation.cron_agent import START_MS, call_once
from tests.simulation.is_leader_agent import IsLeaderAgent
from tests.simulation.is_leader_checker import LostRunChecker
from tests.simulation.is_leader_machine import Crontab, IsLeaderMachine
from tests.simulation.jobs_once import JOB, OnceCallObserver
from tests.simulation.world import World

SERVERS = "1", "2", "3"
ONCE_LINE = GuardedCrontabLine(JOB)
"""Only the calls of a `once` line show that a cron hangs."""
CRON_WAKEUP_MS = 1000
"""How far into the minute cron calls, at the earliest. It may take another second."""


def is_leader_line(job: str, period_minutes: int = 1) -> GuardedCrontabLine:
    """Return a line that is due every few minutes."""
    minutes = sum(1 << minute for minute in range(0, 60, period_minutes))
    schedule = Schedule(f"*/{period_minutes} * * * *", minutes=minutes)
    return GuardedCrontabLine(job, guard=CronGuardCommand.IS_LEADER, schedule=schedule)


class IsLeaderCluster(OnceCallObserver):
    """Three servers and three machines, which are off at first. The simulation starts at a full minute."""

    def __init__(self, seed: int, crontab: Crontab, *, keeps_log: bool = False) -> None:
        self.world = World(seed, SERVERS, keeps_log=keeps_log)
        self.time, self.random = self.world.time, self.world.random
        self.world.promises.check_cron_handover = lambda *_: None  # `cron_checker.py` judges the hand-overs
        self.checker = LostRunChecker(self.time)
        self.checker.installed_ms = dict.fromkeys(crontab, START_MS - DAY_MS)
        self.crontab = crontab
        """The crontab of the latest deploy."""
        by_name: dict[str, IsLeaderMachine] = {}
        self.world.agent_type = partial(IsLeaderAgent, by_name, self.checker)
        for name in SERVERS:
            self.world.add_server(name)
        by_name |= {name: IsLeaderMachine(self.world.add_node(name), crontab) for name in "ABC"}
        self.machines = list(by_name.values())
        self._last_minute_ms = dict.fromkeys(self.machines, START_MS)
        self.time.after(self.random.randrange(SECOND_NS), self._every_second)

    @property
    def true_ms(self) -> int:
        """The time on an accurate wall clock."""
        return START_MS + self.time.now // NS_PER_MS

    def run_for(self, seconds: float) -> None:
        """Advance the simulation."""
        self.time.run_until(self.time.now + int(seconds * SECOND_NS))

    def leader(self) -> IsLeaderMachine | None:
        """Return the machine on which `is-leader` succeeds now, if any."""
        agent = self.world.leader()
        return agent.machine if agent else None

    # Operations and faults.

    def deploy(self, crontab: Crontab, max_delay_s: float = 0) -> None:
        """Install a crontab on each machine after a random delay, even on one that is off."""
        self.crontab = crontab
        for line in crontab:
            self.checker.installed_ms.setdefault(line, min(machine.wall_ms for machine in self.machines))
        for machine in self.machines:
            delay_ns = int(self.random.uniform(0, max_delay_s) * SECOND_NS)
            self.time.after(delay_ns, lambda machine=machine: machine.install(self.crontab))

    def step_clock(self, machine: IsLeaderMachine, step_ms: int) -> None:
        """Step a machine's clock. Its agent notices that at the next heartbeat, and steps down."""
        self.checker.on_clock_step(machine.wall_ms, machine.wall_ms + step_ms)
        machine.step_clock(step_ms)
        if (agent := machine.node.agent) is not None:
            event = StepDownRequested("clock step", cause=LeadershipEndCause.CLOCK_JUMPED, cooldown=False)
            self.time.after(self.random.randrange(HEARTBEAT_NS), agent.tell, event)

    def cut_off(self, machine: IsLeaderMachine) -> None:
        """Block a machine's traffic to all servers."""
        for name in SERVERS:
            self.world.network.cut(machine.node.place, name)

    def reconnect(self, machine: IsLeaderMachine) -> None:
        """End `cut_off`."""
        self.world.network.mend(machine.node.place, *SERVERS)

    # Cron.

    def _every_second(self) -> None:
        self.time.after(SECOND_NS, self._every_second)
        for machine in self.machines:
            minute_ms = (machine.wall_ms - CRON_WAKEUP_MS) // MINUTE_MS * MINUTE_MS
            # After a step back, cron does not repeat a minute.
            if minute_ms > self._last_minute_ms[machine]:
                self._last_minute_ms[machine] = minute_ms
                self._run_cron(machine, minute_ms)

    def _run_cron(self, machine: IsLeaderMachine, minute_ms: int) -> None:
        minute_at = self.time.now - (machine.wall_ms - minute_ms) * NS_PER_MS
        # A daemon starts no job of the minute in which it was started.
        if machine.cron_started_at is None or machine.cron_started_at > minute_at:
            return
        leads = self.leader() is machine
        if machine.is_hung:
            if leads:
                self.checker.on_hung_leader(machine, minute_ms)
            return
        for line in machine.installed:
            if line == ONCE_LINE:
                call_once(machine.node, machine, minute_ms // MINUTE_MS, self)
            elif leads and any(line.due_times(minute_ms - 1, minute_ms)):
                self.time.tell(f"{machine.node.name} starts {line.job}")
                self.checker.starts[line, minute_ms] += 1
