"""Scripted outages and losses of data. Each raises `InvariantViolation` if a rule is broken."""

from collections.abc import Callable
from dataclasses import replace

from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.inventory import GuardedCrontabLine
from tests.simulation.catch_up_cluster import (
    BOOT_WALL_MS,
    CALL_OPTIONS,
    LINE,
    SECOND_NS,
    TICK_AT_S,
    CatchUpCluster,
    make_world,
)
from tests.simulation.instance import EMPTY_SNAPSHOT
from tests.simulation.jobs_once import ManualRun
from tests.simulation.machine import Disk
from tests.simulation.network import REQUESTS, MessageHold
from tests.simulation.node import Node
from tests.simulation.promises import InvariantViolation
from tests.simulation.scenario_mutants import CAUGHT_UP, ONCE, collect_scenarios, kills

EVIDENCE = "leader/jobs/catch_up/evidence.py"
TICK_CLAIM = "leader/jobs/claims/tick_claim.py"
COORDINATOR = "leader/jobs/claims/coordinator.py"
START_FILE = "leader/jobs/catch_up/start_file.py"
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

    def hold_requests(
        self, node: str, servers: str, matches: Callable[[frozenset[str]], bool]
    ) -> MessageHold:
        """Hold back a node's requests to these servers. `matches` gets a request's kinds of operations."""
        hold = MessageHold(
            lambda direction, place, server, kinds: (
                direction == REQUESTS and place == node and server in servers and matches(kinds)
            )
        )
        self.world.network.holds.append(hold)
        return hold

    def end_hold(self, hold: MessageHold) -> None:
        """Let further messages pass. Those that were held back are lost."""
        self.world.network.holds.remove(hold)

    def run_until_start(self, seconds: float) -> None:
        """Run until the job's next start, or until the time has passed."""
        count = len(self.starts)
        self.time.run_until(self.time.now + int(seconds * 10**9), lambda: len(self.starts) > count)

    def lose_power_at_next_start(self, servers: str = "123") -> Node:
        """Run until the job starts, cut the power before any history is saved, and return its node."""
        self.run_until_start(2 * CATCH_UP_S)
        assert self.starts
        self.power_failure(servers)
        self.run_for(2)  # a new agent would receive the notifications that are in flight
        return self.starts[-1].node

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


@kills("reports are not enough", CAUGHT_UP, EVIDENCE, "(intact | covered)", "(intact)")
def all_machines_were_off() -> None:
    """The servers lose their data, and every node reports that it has not started the run."""
    cluster = Scenario()
    cluster.power_failure()
    cluster.start("ABC")
    cluster.finish(1)


@kills("intact servers are not enough", CAUGHT_UP, EVIDENCE, "epoch.since_ms <= since_ms", "False")
def all_machines_were_replaced() -> None:
    """The servers have kept their data, so the old nodes are not needed."""
    cluster = Scenario()
    cluster.power_failure(servers="")
    cluster.add_node("D").start()
    cluster.finish(1)


def _end_outage_and_catch_up(cluster: Scenario) -> None:
    """Let the calls end, restart servers 2 and 3 empty, and expect a late start."""
    cluster.run_for(50)
    assert not cluster.starts
    for name in "23":
        cluster.world.servers[name].restart(EMPTY_SNAPSHOT)
    cluster.finish(1)


@kills(
    "a scheduled call claims as an outage begins",
    CAUGHT_UP,
    TICK_CLAIM,
    "return self._tally.is_holder_confirmed",
    "return not self.request.is_late or self._tally.is_holder_confirmed",
)
def outage_begins_just_before_the_run() -> None:
    """A still has its lease. A claim on the remaining server would count as a start."""
    cluster = Scenario()
    for name in "23":
        cluster.world.servers[name].go_down()
    cluster.run_for(2)
    for node in (cluster.leader(), cluster.b, cluster.c):
        cluster.call(node)
    _end_outage_and_catch_up(cluster)


@kills(
    "a late call claims as an outage begins",
    CAUGHT_UP,
    TICK_CLAIM,
    "return self._tally.is_holder_confirmed",
    "return self.request.is_late or self._tally.is_holder_confirmed",
)
def outage_begins_between_check_and_claim() -> None:
    """The late call claims nothing, so the run stays missed and a later call can start it."""
    cluster = Scenario()
    cluster.record_miss_without_launchers()
    cluster.a.agent.claim_delay_s = 2
    cluster.call_late(cluster.a)
    cluster.run_for(1)
    for name in "23":
        cluster.world.servers[name].go_down()
    _end_outage_and_catch_up(cluster)


@kills("a data loss is ignored", ONCE, EVIDENCE, "epoch.since_ms <= since_ms", "True")
@kills("only the leader reports", ONCE, EVIDENCE, "if may_have_led and ", "if False and ")
def starter_stays_down() -> None:
    """The only trace of the start is on a machine that is off."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start()
    cluster.start("BC")
    cluster.finish(1)


@kills("a node that has left is not needed", ONCE, EVIDENCE, " or left_ms > since_ms")
def starter_stays_down_until_it_counts_as_left() -> None:
    """A node that left after the scheduled time is still needed."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start()
    cluster.start("BC")
    cluster.finish(1, seconds=680)


@kills("one intact server is enough", ONCE, EVIDENCE, "if voters.has_majority(intact):", "if intact:")
def only_the_server_without_the_start_keeps_its_data() -> None:
    """One intact server is no majority."""
    cluster = Scenario()
    cluster.world.network.cut("A", "3")
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start(servers="12")
    cluster.start("BC")
    cluster.finish(1)


@kills("a start is not saved", ONCE, EVIDENCE, "if key not in self.last_start_ms:", "if True:")
@kills(
    "the coordinator saves no start",
    ONCE,
    COORDINATOR,
    "if not self._saved_starts.requires_saving(",
    "if True or self._saved_starts.requires_saving(",
)
def starter_returns() -> None:
    """Its history lacks the start, but its start record has it."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start()
    cluster.start("ABC")
    cluster.finish(1)


@kills(
    "a start precedes the end of its write",
    ONCE,
    START_FILE,
    "return await asyncio.shield(self._write)",
    "return True",
)
def starter_has_a_slow_disk() -> None:
    """The job starts only once its start is on the disk, however long that takes."""
    cluster = Scenario()
    cluster.a.disk.write_s = 5
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start()
    cluster.start("ABC")
    cluster.finish(1)


@kills(
    "a manual run ignores a start that is being saved",
    "no overlap",
    COORDINATOR,
    " or tick.decision is JobClaimDecision.YOURS",
)
def manual_run_while_a_start_is_saved() -> None:
    """The claim is won but not yet in the history. A manual run that may not overlap is refused."""
    cluster = Scenario()
    cluster.a.disk.write_s = 5
    cluster.call(cluster.a)
    cluster.run_for(1)
    options = replace(CALL_OPTIONS, overlaps=False)
    manual = ManualRun(cluster.a, options, 1, cluster, 10 * SECOND_NS, f"{MANUAL_NONCE_PREFIX}A")
    manual.ask()
    cluster.finish(1, seconds=5)
    if manual.is_running:
        raise InvariantViolation("no overlap", "the manual run overlaps with the scheduled one")


@kills("an unsaved start is granted", ONCE, COORDINATOR, "tick.reject(JobClaimDecision.UNSAVED)", "pass")
@kills("a failed write counts as saved", ONCE, START_FILE, "return not self._is_failing", "return True")
def start_cannot_be_saved() -> None:
    """The call is refused, so the late start after a power failure is the only one."""
    cluster = Scenario()
    cluster.a.disk.files_writable = False
    cluster.call(cluster.a)
    cluster.run_for(0.1)
    cluster.power_failure()
    cluster.run_for(2)
    cluster.a.disk.files_writable = True
    cluster.start("ABC")
    cluster.finish(1)


@kills("an empty disk vouches for the past", ONCE, EVIDENCE, ".get(key, now_ms)", ".get(key, 0)")
def starter_returns_with_an_empty_disk() -> None:
    """It cannot vouch for the time before."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start().disk = Disk(terms=cluster.a.disk.terms)
    cluster.start("ABC")
    cluster.finish(1)


@kills("a report outlives its data epochs", ONCE, EVIDENCE, " if epoch.id in report.epochs")
def late_starter_stays_down() -> None:
    """The others still have its report from before the late start."""
    cluster = Scenario()
    cluster.power_failure()
    cluster.start("ABC")
    starter = cluster.lose_power_at_next_start()
    cluster.start("ABC".replace(starter.name, ""))
    cluster.finish(1)


@kills(
    "only the leader's candidates report",
    ONCE,
    EVIDENCE,
    "if may_have_led and ",
    "if node == own_node and may_have_led and ",
)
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


SCENARIOS, MUTANTS, broken_promise = collect_scenarios(globals())
