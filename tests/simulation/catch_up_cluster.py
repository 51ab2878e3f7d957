"""A simulated cluster with one daily job that may be caught up, and the checker of its starts.

A late start is never a second start, unless both calls have `LEADER_RERUN`. The simulated launchers keep no
stamps, and any node records a miss without confirming it, so only the agents' rules prevent one.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial

from leader.base.durations import DAY_MS, HOUR_MS, MILLISECOND_NS
from leader.model.gap import late_nonce_prefix
from leader.model.inventory import GuardedCrontabLine
from leader.model.schedule import Schedule as CronSchedule
from tests.simulation.catch_up_agent import CatchUpAgent, ModelDataEpochs
from tests.simulation.instance import EMPTY_SNAPSHOT
from tests.simulation.jobs_once import JOB, OnceCall, OnceCallObserver, Schedule
from tests.simulation.node import Node
from tests.simulation.promises import InvariantViolation
from tests.simulation.timeline import WALL_MS
from tests.simulation.world import World

SECOND_NS = 1000 * MILLISECOND_NS
TICK_MS = (WALL_MS // DAY_MS + 1) * DAY_MS
"""The scheduled time of the only run."""
TICK_AT_S = 80
"""The simulation time at which it is due. The data epochs and start records are old enough by then."""
BOOT_WALL_MS = TICK_MS - TICK_AT_S * 1000
MISS_DELAY_MS = 60_000
LAUNCH_INTERVAL_S = 15
JOB_DURATION_NS = 2 * SECOND_NS
CALL_OPTIONS = Schedule(period_ms=TICK_MS, gap_ms=45_000, wait_ms=30_000)
LINE = GuardedCrontabLine(
    JOB, schedule=CronSchedule("0 0 * * *", minutes=1, hours=1), catch_up_ms=6 * HOUR_MS, can_start_late=True
)


def make_world(seed: int, *, keeps_log: bool = False, line: GuardedCrontabLine = LINE) -> World:
    """Return a world with three server names, whose agents have this line."""
    agent_type = type("Agent", (CatchUpAgent,), {"line": line, "epochs": ModelDataEpochs()})
    return World(seed, ("1", "2", "3"), keeps_log=keeps_log, agent_type=agent_type)


class CatchUpCluster(OnceCallObserver):
    """Cron, the launchers and the detection of misses on all nodes of a world."""

    def __init__(self, world: World) -> None:
        self.world, self.time = world, world.time
        self.starts: list[OnceCall] = []
        self.late_start_ban = ""
        """The reason why no late start is allowed, if any."""
        self.has_launchers = True
        self.has_rerun = False
        """Whether the following calls have `LEADER_RERUN`."""
        self.after_start: Callable[[OnceCall], None] = lambda _call: None
        for server in world.servers.values():
            server.on_ticks = world.agent_type.epochs.on_ticks
        self._every_interval()

    def add_node(self, name: str, ahead_ms: int = 0, **settings: object) -> Node:
        """Add a node without starting its agent."""
        node = self.world.add_node(name, **settings)
        node.cron_clock.offset_ms = BOOT_WALL_MS + ahead_ms
        return node

    def run_for(self, seconds: float) -> None:
        """Advance the simulation."""
        self.time.run_until(self.time.now + int(seconds * SECOND_NS))

    def call(self, node: Node, tick_ms: int = TICK_MS, job: str = JOB) -> None:
        """Call a job as cron does, at this time by the node's clock."""
        self._send(node, tick_ms, job, "")

    def call_late(self, node: Node, tick_ms: int = TICK_MS, job: str = JOB) -> None:
        """Call a job as the launcher does."""
        prefix = late_nonce_prefix(node.cron_clock.read_ms(self.time.now) - tick_ms)
        self._send(node, tick_ms, job, self.time.unique(f"{prefix}{node.place}"))

    def _send(self, node: Node, tick_ms: int, job: str, nonce: str) -> None:
        options = replace(CALL_OPTIONS, period_ms=tick_ms, rerun_ms=LINE.catch_up_ms if self.has_rerun else 0)
        call = OnceCall(node, options, 1, self, JOB_DURATION_NS, nonce)
        call.job = job
        self.time.tell(f"{node.place} calls once: {call.nonce}")
        node.jobs.append(call)
        call.ask()

    def _every_interval(self) -> None:
        self.time.after(LAUNCH_INTERVAL_S * SECOND_NS, self._every_interval)
        for node in self.world.nodes.values():
            agent = node.agent
            if agent is None or agent.frozen:
                continue
            agent.act(partial(self.record_misses, node))
            for run in agent.missed_runs() if self.has_launchers else ():
                if not run.obstacle:
                    self.call_late(node, run.tick_ms, run.job)

    def record_misses(self, node: Node) -> None:
        """Record each past run of the node's lines as missed. The history drops those that have started."""
        until_ms = node.cron_clock.read_ms(self.time.now) - MISS_DELAY_MS - 1
        for line in node.agent.inventory.lines:
            for due_ms in line.due_times(BOOT_WALL_MS, until_ms):
                node.agent.history.record_missed((line.job, line.election), due_ms, node.name)

    def started(self, once: OnceCall) -> None:
        """Check a start."""
        self.starts.append(once)
        starts = [call for call in self.starts if call.job == once.job]
        late = [call for call in starts if call.nonce.startswith("leader.late-")]
        self.time.count("start: late" if once in late else "start: on schedule")
        is_requested_rerun = late == [once] and all(call.schedule.rerun_ms for call in starts)
        # Two starts on schedule are the subject of the job simulation.
        if late and len(starts) > 1 and not is_requested_rerun:
            raise InvariantViolation("once", f"{once.nonce} started after {starts[0].nonce}")
        if late and self.late_start_ban:
            raise InvariantViolation("late", f"{once.nonce} started although {self.late_start_ban}")
        self.after_start(once)

    def power_failure(self, servers: Iterable[str] = "123") -> None:
        """Turn all machines off, and have these servers restart without their data a second later."""
        for node in self.world.nodes.values():
            node.reboot()
        for name in servers:
            # A server that restarted at once would still receive the requests that are in flight.
            self.world.servers[name].go_down()
            self.time.after(SECOND_NS, self.world.servers[name].restart, EMPTY_SNAPSHOT)
