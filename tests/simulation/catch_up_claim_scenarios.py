"""Scripted races of a late call with other calls, and what forbids or cancels a late start."""

from collections.abc import Callable
from dataclasses import replace

from leader.base.durations import DAY_MS
from leader.jobs.claims.run_cache import MAX_CACHED_RUNS
from leader.model.inventory import GuardedCrontabLine
from leader.model.job_status import JobDisableRecord
from leader.model.runs import RunRecord, RunState
from tests.simulation.catch_up_agent import KEY
from tests.simulation.catch_up_cluster import LINE, TICK_MS
from tests.simulation.catch_up_scenarios import Scenario
from tests.simulation.network import NOTICES, MessageHold
from tests.simulation.promises import InvariantViolation
from tests.simulation.scenario_mutants import CAUGHT_UP, LATE, ONCE, TOLD, collect_scenarios, kills

EVIDENCE = "leader/jobs/catch_up/evidence.py"
SELECTION = "leader/jobs/catch_up/selection.py"
SERVICE = "leader/jobs/catch_up/service.py"
TICK_CLAIM = "leader/jobs/claims/tick_claim.py"
CHECKS = "leader/jobs/claims/claim_checks.py"
HISTORY = "leader/model/job_history.py"
DISABLES = "leader/jobs/history/disables.py"
STORE = "leader/jobs/history/store.py"
COORDINATOR = "leader/jobs/claims/coordinator.py"
CLAIM, CONFIRM, READ = "claimscheduled", "confirmholder", "readruns"
"""The network's names for three kinds of requests."""


@kills(
    "a check is valid in a later term",
    ONCE,
    TICK_CLAIM,
    "context.holder.term != self.request.checked_term",
    "False",
)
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


@kills(
    "a late claim compares starts as a scheduled one does",
    ONCE,
    TICK_CLAIM,
    "        if self.request.is_late:\n",
    "        if False:\n",
)
def late_claim_meets_an_old_start() -> None:
    """The agent first saw the start more than a gap ago, and has no history."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.run_for(70)
    cluster.a.agent.has_history = False
    cluster.call_late(cluster.a)
    cluster.finish(1, seconds=5)


@kills(
    "a late claim ignores a start that the cache has evicted",
    ONCE,
    TICK_CLAIM,
    " and not self._forbids_late_call(run)",
)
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


@kills("a node reports during its pending claim", ONCE, EVIDENCE, " and key not in claiming")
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


@kills("a late claim wins after its leadership has ended", ONCE, TICK_CLAIM, "return may_win and ", "return ")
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


@kills(
    "a brief doubt refuses a late call", CAUGHT_UP, SERVICE, "result == NOT_MISSED", "result != NO_MAJORITY"
)
def servers_lose_data_just_before_the_launcher_runs() -> None:
    """The launcher's only call waits for the reports on the new data epochs."""
    cluster = Scenario()
    cluster.record_miss_without_launchers()
    for server in cluster.world.servers.values():
        server.runs_lost += 1  # new data epochs begin, and A keeps its lease
    cluster.call_late(cluster.a)
    cluster.run_for(30)
    cluster.finish(1, seconds=0)


@kills(
    "a scan of the crontabs refuses a late call",
    CAUGHT_UP,
    SERVICE,
    "if not self._cluster.inventories()[self._node].are_lines_reliable:",
    "if False:",
)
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


@kills("cron may repeat a late start", ONCE, CHECKS, "store.late_start_of_same_tick(request)", "None")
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


@kills("a clear does not cancel", LATE, HISTORY, "self.last_clear_ms >= tick_ms or ")
def operator_clears_the_job() -> None:
    """A clear cancels the late start."""

    def clear(cluster: Scenario) -> None:
        history = cluster.a.agent.history
        history.update(replace(history.get(KEY), cleared_ms=TICK_MS + 80_000))

    _ban_late_start("the job was cleared", clear)


@kills("a past disable does not cancel", LATE, DISABLES, "record.version >= wall_ms or ")
def operator_disables_and_enables_the_job() -> None:
    """The disable cancels the late start, although it no longer applies."""

    def disable_and_enable(cluster: Scenario) -> None:
        for disable in (JobDisableRecord(TICK_MS + 80_000, None, "", "root", "A"), None):
            cluster.a.agent.history.disables.put(":".join(KEY), disable)

    _ban_late_start("the job was disabled", disable_and_enable)


@kills("the skip of a late call replaces its miss", TOLD, COORDINATOR, " and not tick.request.is_late:", ":")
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


@kills("a late call counts as a call of cron", TOLD, COORDINATOR, "if request.is_late:", "if False:")
def late_call_is_no_cron_call() -> None:
    """Only one node makes a late call, so the other nodes' crons would look broken if it counted."""
    cluster, calls = Scenario(), []
    cluster.record_miss_without_launchers()
    cluster.a.agent.jobs.call_listeners.append(calls.append)
    cluster.call_late(cluster.a)
    cluster.finish(1, seconds=5)
    if calls:
        raise InvariantViolation("told", "a late call counts as a call of cron")


@kills("a clock step is ignored", LATE, SELECTION, "is_near_step or ")
def clock_was_stepped() -> None:
    """Cron may make up for the run itself."""

    def step(cluster: Scenario) -> None:
        cluster.a.agent.cron_status = cluster.a.agent.cron_status.with_clock_step(TICK_MS, TICK_MS + 80_000)

    _ban_late_start("a clock was stepped", step)


@kills("any delay is allowed", LATE, SELECTION, " <= line.catch_up_ms")
def max_delay_has_passed() -> None:
    """The launchers return too late."""
    _ban_late_start("its max delay has passed", lambda _cluster: None, replace(LINE, catch_up_ms=70_000))


SCENARIOS, MUTANTS, broken_promise = collect_scenarios(globals())
