"""Scripted scenarios of late starts. Each raises `InvariantViolation` if a rule is broken."""

from collections.abc import Callable
from dataclasses import replace

from leader.inventory.model import GuardedCrontabLine
from leader.job_history.status import JobDisableRecord
from tests.simulation.catch_up_agent import KEY
from tests.simulation.catch_up_cluster import (
    BOOT_WALL_MS,
    LINE,
    TICK_AT_S,
    TICK_MS,
    CatchUpCluster,
    make_world,
)
from tests.simulation.machine import Disk
from tests.simulation.node import Node
from tests.simulation.promises import InvariantViolation

CATCH_UP_S = 120
"""Enough time to elect a leader, record the miss, exchange reports and start the run."""


class Scenario(CatchUpCluster):
    """Nodes A, B and C on three servers. A leads when the run is due, which is now."""

    def __init__(self, line: GuardedCrontabLine = LINE) -> None:
        world = make_world(0, line=line)
        for name in world.instances:
            world.add_server(name, BOOT_WALL_MS)
        super().__init__(world)
        self.a, self.b, self.c = map(self.add_node, "ABC")
        self.a.start()
        self.run_for(15)
        self.start("BC")
        self.run_for(TICK_AT_S - 15)

    def start(self, names: str) -> None:
        """Start these nodes' agents."""
        for name in names:
            self.world.nodes[name].start()

    def leader(self) -> Node:
        """Return the leader's node."""
        return next(node for node in self.world.nodes.values() if node.agent is self.world.leader())

    def lose_power_at_next_start(self, servers: str = "123") -> Node:
        """Run until the job starts, cut the power before any history is saved, and return its node."""
        assert self.time.run_until(self.time.now + 2 * CATCH_UP_S * 10**9, lambda: bool(self.starts))
        self.power_failure(servers)
        self.run_for(2)  # a new agent would receive the notifications that are in flight
        return self.starts[0].node

    def record_miss_without_launchers(self) -> None:
        """Run until the miss is recorded."""
        self.has_launchers = False
        self.run_for(80)

    def finish(self, expected_starts: int, seconds: float = CATCH_UP_S) -> None:
        """Let the launchers work, and check the number of starts."""
        self.has_launchers = True
        self.run_for(seconds)
        if len(self.starts) != expected_starts:
            raise InvariantViolation("caught up", f"{len(self.starts)} starts instead of {expected_starts}")


def all_machines_were_off() -> None:
    """The servers lose their data, and every node reports that it has not started the run."""
    cluster = Scenario()
    cluster.power_failure()
    cluster.start("ABC")
    cluster.finish(1)


def all_machines_were_replaced() -> None:
    """The servers have kept their data, so the old nodes are not needed."""
    cluster = Scenario()
    cluster.power_failure(servers="")
    cluster.add_node("D").start()
    cluster.finish(1)


def starter_stays_down() -> None:
    """The only trace of the start is on a machine that is off."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start()
    cluster.start("BC")
    cluster.finish(1)


def starter_stays_down_until_it_counts_as_left() -> None:
    """A node that left after the scheduled time is still needed."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start()
    cluster.start("BC")
    cluster.finish(1, seconds=680)


def only_the_server_without_the_start_keeps_its_data() -> None:
    """One intact server is no majority."""
    cluster = Scenario()
    cluster.world.network.cut("A", "3")
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start(servers="12")
    cluster.start("BC")
    cluster.finish(1)


def starter_returns() -> None:
    """Its history lacks the start, but its start record has it."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start()
    cluster.start("ABC")
    cluster.finish(1)


def starter_returns_with_an_empty_disk() -> None:
    """It cannot vouch for the time before."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start().disk = Disk(terms=cluster.a.disk.terms)
    cluster.start("ABC")
    cluster.finish(1)


def late_starter_stays_down() -> None:
    """The others still have its report from before the late start."""
    cluster = Scenario()
    cluster.power_failure()
    cluster.start("ABC")
    starter = cluster.lose_power_at_next_start()
    cluster.start("ABC".replace(starter.name, ""))
    cluster.finish(1)


def starter_is_unknown_to_the_next_leader() -> None:
    """D joins while A is down, and starts the run late. Only B and C have seen D."""
    cluster = Scenario()
    cluster.a.reboot()
    cluster.has_launchers = False
    newcomer = cluster.add_node("D")
    newcomer.start()
    cluster.run_for(80)
    if cluster.leader() is not newcomer:
        cluster.leader().step_down("D")
        cluster.run_for(15)
    cluster.has_launchers = True
    assert cluster.lose_power_at_next_start() is newcomer
    cluster.start("A")
    cluster.run_for(20)
    cluster.start("BC")
    cluster.finish(1)


def leader_changes_between_check_and_claim() -> None:
    """While A is cut off after its check, another leader starts the run and is lost with all data."""
    cluster = Scenario()
    cluster.record_miss_without_launchers()
    cluster.a.agent.claim_delay_s = 33
    cluster.call_late(cluster.a)
    cluster.run_for(1)
    for name in "123":
        cluster.world.network.cut("A", name)
    cluster.run_for(15)
    cluster.call_late(cluster.leader())
    cluster.run_for(1)
    for node in (cluster.b, cluster.c):
        node.reboot()
    for server in cluster.world.servers.values():
        server.flush()
    cluster.world.network.cuts.clear()
    cluster.finish(1, seconds=60)


def late_claim_meets_an_old_start() -> None:
    """The agent first saw the start more than a gap ago, and has no history."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.run_for(70)
    cluster.a.agent.has_history = False
    cluster.call_late(cluster.a)
    cluster.finish(1, seconds=5)


def stalled_cron_makes_up_for_the_run() -> None:
    """Cron continues, triggers the launcher, and then calls the job itself."""
    cluster = Scenario()
    cluster.finish(1, seconds=90)
    cluster.call(cluster.a, TICK_MS + 90_000)
    cluster.finish(1, seconds=5)


def _ban_late_start(
    reason: str, action: Callable[[Scenario], object], line: GuardedCrontabLine = LINE
) -> None:
    cluster = Scenario(line)
    cluster.record_miss_without_launchers()
    cluster.a.agent.act(lambda: action(cluster))
    cluster.late_start_ban = reason
    cluster.run_for(3)
    cluster.finish(0, seconds=30)


def operator_clears_the_job() -> None:
    """A clear cancels the late start."""

    def clear(cluster: Scenario) -> None:
        history = cluster.a.agent.history
        history.update(replace(history.get(KEY), cleared_ms=TICK_MS + 80_000))

    _ban_late_start("the job was cleared", clear)


def operator_disables_and_enables_the_job() -> None:
    """The disable cancels the late start, although it no longer applies."""

    def disable_and_enable(cluster: Scenario) -> None:
        for disable in (JobDisableRecord(TICK_MS + 80_000, None, "", "root", "A"), None):
            cluster.a.agent.history.disables.put(":".join(KEY), disable)

    _ban_late_start("the job was disabled", disable_and_enable)


def clock_was_stepped() -> None:
    """Cron may make up for the run itself."""

    def step(cluster: Scenario) -> None:
        cluster.a.agent.cron_status = cluster.a.agent.cron_status.with_clock_step(TICK_MS, TICK_MS + 80_000)

    _ban_late_start("a clock was stepped", step)


def max_delay_has_passed() -> None:
    """The launchers return too late."""
    _ban_late_start("its max delay has passed", lambda _cluster: None, replace(LINE, catch_up_ms=70_000))


SCENARIOS = {
    scenario.__name__: scenario
    for scenario in (
        *(all_machines_were_off, all_machines_were_replaced, starter_stays_down, starter_returns),
        *(starter_stays_down_until_it_counts_as_left, only_the_server_without_the_start_keeps_its_data),
        *(starter_returns_with_an_empty_disk, late_starter_stays_down, starter_is_unknown_to_the_next_leader),
        *(leader_changes_between_check_and_claim, late_claim_meets_an_old_start),
        *(stalled_cron_makes_up_for_the_run, operator_clears_the_job, operator_disables_and_enables_the_job),
        *(clock_was_stepped, max_delay_has_passed),
    )
}


def broken_promise(name: str) -> str:
    """Run a scenario, and return the name of the promise that it breaks, or an empty string."""
    try:
        SCENARIOS[name]()
    except InvariantViolation as broken:
        return broken.promise
    return ""
