"""Scripted scenarios of late starts. Each raises `InvariantViolation` if a rule is broken."""

from collections.abc import Callable
from dataclasses import replace

from leader.claims.run_cache import MAX_CACHED_RUNS
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.inventory import GuardedCrontabLine
from leader.model.job_status import JobDisableRecord
from leader.model.runs import RunRecord, RunState
from leader.model.schedule import DAY_MS
from tests.simulation.catch_up_agent import KEY
from tests.simulation.catch_up_cluster import (
    BOOT_WALL_MS,
    CALL_OPTIONS,
    LINE,
    SECOND_NS,
    TICK_AT_S,
    TICK_MS,
    CatchUpCluster,
    make_world,
)
from tests.simulation.instance import EMPTY_SNAPSHOT
from tests.simulation.jobs_once import ManualRun
from tests.simulation.machine import Disk
from tests.simulation.network import NOTICES, REQUESTS, MessageHold
from tests.simulation.node import Node
from tests.simulation.promises import InvariantViolation

CATCH_UP_S = 120
"""Enough time to elect a leader, record the miss, exchange reports and start the run."""
CLAIM, CONFIRM, READ = "claimscheduled", "confirmholder", "readruns"
"""The network's names for three kinds of requests."""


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
        """Run until the job starts, or until the time has passed."""
        self.time.run_until(self.time.now + int(seconds * 10**9), lambda: bool(self.starts))

    def lose_power_at_next_start(self, servers: str = "123") -> Node:
        """Run until the job starts, cut the power before any history is saved, and return its node."""
        self.run_until_start(2 * CATCH_UP_S)
        assert self.starts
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


def _end_outage_and_catch_up(cluster: Scenario) -> None:
    """Let the calls end, restart servers 2 and 3 empty, and expect a late start."""
    cluster.run_for(50)
    assert not cluster.starts
    for name in "23":
        cluster.world.servers[name].restart(EMPTY_SNAPSHOT)
    cluster.finish(1)


def outage_begins_just_before_the_run() -> None:
    """A still has its lease. A claim on the remaining server would count as a start."""
    cluster = Scenario()
    for name in "23":
        cluster.world.servers[name].go_down()
    cluster.run_for(2)
    for node in (cluster.leader(), cluster.b, cluster.c):
        cluster.call(node)
    _end_outage_and_catch_up(cluster)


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


def starter_has_a_slow_disk() -> None:
    """The job starts only once its start is on the disk, however long that takes."""
    cluster = Scenario()
    cluster.a.disk.write_s = 5
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start()
    cluster.start("ABC")
    cluster.finish(1)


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


def late_claim_meets_a_start_that_the_cache_has_evicted() -> None:
    """One server floods the cache with starts of the day before, and the agent has no history."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.run_for(70)
    old_run = RunRecord(KEY[0], "", RunState.DONE, "B", KEY[1], 1, TICK_MS - DAY_MS, 0)
    cluster.a.agent.notice("3", tuple(replace(old_run, nonce=f"old-{n}") for n in range(MAX_CACHED_RUNS)))
    cluster.a.agent.has_history = False
    cluster.call_late(cluster.a)
    cluster.finish(1, seconds=5)


def server_loses_a_grant_while_the_claim_is_pending() -> None:
    """A wins with the grants of servers 1 and 2, but 1 has lost its data since. B then reads only 1 and 3."""
    cluster = Scenario()
    cluster.record_miss_without_launchers()
    for node in (cluster.b, cluster.c):
        node.reboot()
    second_claim = cluster.hold_requests("A", "2", lambda kinds: CLAIM in kinds)
    cluster.hold_requests("A", "3", lambda kinds: CLAIM in kinds)
    cluster.call_late(cluster.a)
    cluster.run_for(1)
    cluster.world.servers["1"].flush()
    cluster.run_for(15)  # A reports in the new data epoch
    cluster.end_hold(second_claim)
    cluster.world.network.cut("A", "1")  # or A would report its running run there
    cluster.world.network.cut("A", "3")
    cluster.lose_power_at_next_start(servers="")
    cluster.world.servers["2"].go_down()
    cluster.start("BC")
    cluster.finish(1)


def former_leader_finds_its_claim_on_a_majority() -> None:
    """A's claim reaches server 2 only after B's check. B then claims at 3, and at 1, which has lost data."""
    cluster = Scenario()
    network = cluster.world.network
    cluster.record_miss_without_launchers()
    cluster.c.reboot()
    # B learns nothing of the claim: it gets no notification, no history from A and no runs from server 1.
    network.holds.append(MessageHold(lambda direction, *_: direction == NOTICES))
    reads_of_b = cluster.hold_requests("B", "1", lambda kinds: READ in kinds)
    delayed_claim = cluster.hold_requests("A", "2", lambda kinds: CLAIM in kinds)
    cluster.hold_requests("A", "3", lambda kinds: CLAIM in kinds)
    cluster.call_late(cluster.a)
    cluster.run_for(0.1)
    cluster.hold_requests("A", "13", lambda kinds: READ not in kinds)
    # A still renews at server 2, so B can read there but cannot take that record yet.
    cluster.hold_requests("A", "2", lambda kinds: kinds.isdisjoint((READ, "renew")))
    cluster.run_for(14)
    assert cluster.leader() is cluster.b
    cluster.b.agent.claim_delay_s = 25
    cluster.call_late(cluster.b)
    cluster.run_for(2.5)
    cluster.hold_requests("B", "2", lambda kinds: not kinds.isdisjoint((READ, CONFIRM, CLAIM)))
    delayed_claim.kept[0]()
    cluster.run_until_start(5)  # A must not start, although it now reads its claim at servers 1 and 2
    cluster.a.reboot()
    cluster.world.servers["1"].flush()
    cluster.end_hold(reads_of_b)
    cluster.finish(1, seconds=35)


def servers_lose_data_just_before_the_launcher_runs() -> None:
    """The launcher's only call waits for the reports on the new data epochs."""
    cluster = Scenario()
    cluster.record_miss_without_launchers()
    for server in cluster.world.servers.values():
        server.runs_lost += 1  # new data epochs begin, and A keeps its lease
    cluster.call_late(cluster.a)
    cluster.run_for(30)
    cluster.finish(1, seconds=0)


def agent_restarts_just_before_the_late_call() -> None:
    """The launcher's only call waits until the agent leads again and has scanned the crontabs."""
    cluster = Scenario()
    cluster.record_miss_without_launchers()
    cluster.a.crash()
    cluster.a.start()
    agent = cluster.a.agent
    agent.cron_status = replace(agent.cron_status, is_stale=True)
    cluster.call_late(cluster.a)
    cluster.run_for(5)
    agent.cron_status = replace(agent.cron_status, is_stale=False)
    cluster.run_for(5)
    cluster.finish(1, seconds=0)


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


def late_call_is_skipped() -> None:
    """The job is disabled between the check and the claim. The run stays missed, so that its alert lasts."""
    cluster = Scenario()
    cluster.record_miss_without_launchers()
    agent = cluster.a.agent
    agent.claim_delay_s = 2
    cluster.call_late(cluster.a)
    cluster.run_for(1)
    agent.set_disable(KEY, JobDisableRecord(TICK_MS + 81_000, None, "", "root", "A"), lambda *_: None)
    cluster.finish(0, seconds=5)
    if [run.state for run in agent.history.get(KEY).runs] != [RunState.MISSED]:
        raise InvariantViolation("told", "the history no longer shows the run as missed")


def late_call_is_no_cron_call() -> None:
    """Only one node makes a late call, so the other nodes' crons would look broken if it counted."""
    cluster, calls = Scenario(), []
    cluster.record_miss_without_launchers()
    cluster.a.agent.jobs.call_listeners.append(calls.append)
    cluster.call_late(cluster.a)
    cluster.finish(1, seconds=5)
    if calls:
        raise InvariantViolation("told", "a late call counts as a call of cron")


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
        late_claim_meets_a_start_that_the_cache_has_evicted,
        *(server_loses_a_grant_while_the_claim_is_pending, former_leader_finds_its_claim_on_a_majority),
        *(servers_lose_data_just_before_the_launcher_runs, agent_restarts_just_before_the_late_call),
        *(stalled_cron_makes_up_for_the_run, operator_clears_the_job, operator_disables_and_enables_the_job),
        *(clock_was_stepped, max_delay_has_passed),
        *(starter_has_a_slow_disk, start_cannot_be_saved, late_call_is_skipped, late_call_is_no_cron_call),
        manual_run_while_a_start_is_saved,
        *(outage_begins_just_before_the_run, outage_begins_between_check_and_claim),
    )
}


def broken_promise(name: str) -> str:
    """Run a scenario, and return the name of the promise that it breaks, or an empty string."""
    try:
        SCENARIOS[name]()
    except InvariantViolation as broken:
        return broken.promise
    return ""
