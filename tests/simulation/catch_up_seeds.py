"""The random simulation of late starts: faults from just before the run is due until some minutes after."""

from functools import partial

from leader.base.durations import HOUR_MS
from tests.simulation.catch_up_cluster import BOOT_WALL_MS, SECOND_NS, TICK_AT_S, CatchUpCluster, make_world
from tests.simulation.instance import EMPTY_SNAPSHOT
from tests.simulation.instance_faults import InstanceFaultInjector
from tests.simulation.jobs_fault_schedule import JobSimulation
from tests.simulation.jobs_once import OnceCall
from tests.simulation.jobs_parameters import DATA_FAULTS, draw
from tests.simulation.machine import Disk, HostBehavior
from tests.simulation.node import Node
from tests.simulation.promises import InvariantViolation
from tests.simulation.seeds import SeedResult, run_checked

FAULTS_FROM_S, FAULTS_UNTIL_S, RECOVERY_S = TICK_AT_S - 15, TICK_AT_S + 200, 75
RARE_FAULTS = ("power failure", "all data lost", "empty disk", "slow disk", "full disk", "clock step")
MUST_HAPPEN = (
    *("start: late", "start: on schedule", "late call: in doubt", "late call: refused"),
    *("late start after all data was lost", "power failure just after a start"),
    *(f"fault: {fault}" for fault in (*RARE_FAULTS, "step down")),
)


class CatchUpSimulation(JobSimulation):
    """The faults of the job simulation, and those that erase the traces of a start."""

    def __init__(self, seed: int, *, keeps_log: bool) -> None:
        world = make_world(seed, keeps_log=keeps_log)
        InstanceFaultInjector.__init__(self, world)
        self.climate = draw(world.random)
        world.instances = self.climate.instances
        for name, ahead_ms in zip(world.instances, self.climate.servers_ahead_ms, strict=True):
            self._save_now_and_then(world.add_server(name, BOOT_WALL_MS + ahead_ms))
        self.cluster = CatchUpCluster(world)
        self.cluster.after_start = self._after_start
        self._may_stay_missed = False
        self._kinds = self._by_name() | {
            "power failure": self._power_failure,
            "all data lost": self._lose_all_data,
            "empty disk": self._replace_machine,
            "slow disk": lambda: self._impair_disk(write_s=self.random.choice((1, 10, 40)), load_step_s=1),
            "full disk": lambda: self._impair_disk(files_writable=False),
            "clock step": self._step_clock,
        }
        self._faults = *self.climate.faults, "step down", self.random.choice(DATA_FAULTS + RARE_FAULTS * 2)
        is_called = self.random.random() < 0.5
        for name, clock, ahead_ms in self.climate.nodes:
            node = self.cluster.add_node(
                name, ahead_ms, clock=clock, habits=HostBehavior(strike_tick=self._strike)
            )
            node.start()
            if is_called:
                self.time.at((TICK_AT_S * 1000 - ahead_ms) * SECOND_NS // 1000, self.cluster.call, node)

    def run_all(self) -> None:
        """Inject the faults, end them, and check that the run has started unless there is a reason."""
        self.cluster.run_for(FAULTS_FROM_S)
        self.raging, self.network.weather = True, self.climate.weather
        for _ in range(int(4 * self.climate.faults_per_tick)):
            self.time.at(self._any_time(), self._happen)
            # A launcher may act on an old list, and any permitted user can make such a call.
            self.time.at(self._any_time(), lambda: self.cluster.call_late(self._victim()))
        self.cluster.run_for(FAULTS_UNTIL_S - FAULTS_FROM_S)
        self.calm()
        for node in self.world.nodes.values():
            _repair(node.disk)
        self.cluster.run_for(RECOVERY_S)
        if not (self.cluster.starts or self._may_stay_missed or self._was_claimed()):
            raise InvariantViolation("caught up", "the missed run did not start after all faults had ended")

    def _any_time(self) -> int:
        return int(self.random.uniform(FAULTS_FROM_S, FAULTS_UNTIL_S - 1) * SECOND_NS)

    def _was_claimed(self) -> bool:
        """Return whether a claim was cut short. It may have started the command, for all the others know."""
        return any(server.model.ledger.written for server in self.world.servers.values())

    def _after_start(self, call: OnceCall) -> None:
        if call.nonce.startswith("leader.late-") and all(s.runs_lost for s in self.world.servers.values()):
            self.time.count("late start after all data was lost")
        if self.raging and self.time.chance(0.6):
            self.time.count("power failure just after a start")
            self.time.after(0, self._power_failure, call.node if self.time.chance(0.5) else None)

    def _power_failure(self, stays_down: Node | None = None) -> None:
        self.cluster.power_failure(self.world.instances)
        for node in self.world.nodes.values():
            if node is not stays_down:
                self.later(node.start)

    def _lose_all_data(self) -> None:
        for server in self.world.servers.values():
            server.restart(EMPTY_SNAPSHOT)

    def _replace_machine(self) -> None:
        node, self._may_stay_missed = self._victim(), True
        node.reboot()
        node.disk = Disk(terms=node.disk.terms)  # the election's checkers require growing terms
        self.later(node.start)

    def _impair_disk(self, **state: float) -> None:
        disk = self._victim().disk
        for name, value in state.items():
            setattr(disk, name, value)
        self.later(partial(_repair, disk))

    def _step_clock(self) -> None:
        """Set a node's clock an hour ahead or back, and correct it after a while."""
        node, step_ms, self._may_stay_missed = self._victim(), self.random.choice((-HOUR_MS, HOUR_MS)), True
        self._move_clock(node, step_ms)
        self.later(partial(self._move_clock, node, -step_ms))

    def _move_clock(self, node: Node, step_ms: int) -> None:
        before_ms = node.cron_clock.read_ms(self.time.now)
        node.cron_clock.offset_ms += step_ms
        if node.agent is not None:
            node.agent.cron_status = node.agent.cron_status.with_clock_step(before_ms, before_ms + step_ms)


def _repair(disk: Disk) -> None:
    good = Disk()
    disk.files_writable, disk.write_s, disk.load_step_s = good.files_writable, good.write_s, good.load_step_s


def run_seed(seed: int, *, keeps_log: bool = False) -> SeedResult:
    """Run one seed."""
    simulation = CatchUpSimulation(seed, keeps_log=keeps_log)
    return run_checked(seed, simulation.world, simulation.run_all)
