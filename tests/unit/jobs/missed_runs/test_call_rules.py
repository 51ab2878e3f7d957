"""A miss counts only if the cluster confirms it, and its alert says only what is known."""

from dataclasses import replace

import pytest

from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.base.steps import run_at_once
from leader.jobs.missed_runs.call_rules import (
    UnconfirmedMiss,
    check_crontabs,
    check_history,
    has_run_from_former_line,
    is_confirmed,
    is_false_miss,
)
from leader.jobs.missed_runs.schedule_check import DRIFT_PERIOD_MS
from leader.model.gap import DEFAULT_GAP_MS, LINE_NONCE_PREFIX
from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_status import JobDisableRecord
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus, UnguardedPeriod
from leader.model.runs import RunRecord, RunState
from leader.model.schedule import TimeZone
from leader.problems.problem_rules import find_problems
from tests.simulation.alert_cluster import START_MS, AlertCluster, CronEntry
from tests.unit.alerts.cluster_steps import NIGHT, SYNC, sent
from tests.unit.jobs.missed_runs.states import DUE_MS, MOVED, OTHER, PAY, at, node

EMPTY, NOW_MS = JobHistory(("pay", "default")), START_MS + HOUR_MS


def miss_at(tick_ms: int, job: str = "pay", leader: str = "a") -> UnconfirmedMiss:
    """Build a miss on the follower b."""
    run = RunRecord(job, "miss", RunState.MISSED, "b", "default", 0, tick_ms)
    return UnconfirmedMiss(run, DEFAULT_GAP_MS, leader)


def history_of(minutes: range | list[int], state: str = "done") -> JobHistory:
    """Build a history with a run in each of these minutes."""
    history = EMPTY
    for at_ms in (START_MS + minute * MINUTE_MS for minute in minutes):
        run = JobHistoryEntry(f"n{at_ms}", state, "a", 1, at_ms, at_ms, gap_ms=DEFAULT_GAP_MS)
        history = history.with_skip(run) if state == "skipped" else history.with_runs([run])
    return history


@pytest.mark.parametrize(
    ("history", "is_missed"),
    [
        pytest.param(EMPTY, True, id="first run"),
        pytest.param(history_of([*range(-20, 0), *range(1, 10)]), True, id="covered"),
        pytest.param(history_of([0], "missed"), True, id="reported by another node"),
        pytest.param(history_of(range(100, 120)), True, id="runs from a clock that was ahead"),
        pytest.param(history_of([0]), False, id="started"),
        pytest.param(history_of([0], "skipped"), False, id="skipped"),
        pytest.param(history_of(range(11)), False, id="start was trimmed"),
        pytest.param(history_of(range(11), "skipped"), False, id="skip was trimmed"),
        pytest.param(history_of([-2, -1, *range(4, 14)]), False, id="older leader's runs were never seen"),
    ],
)
def test_miss_needs_a_history_that_covers_its_time_and_has_no_start(
    history: JobHistory, *, is_missed: bool
) -> None:
    """The follower's call comes slightly after the leader's."""
    assert bool(check_history(miss_at(START_MS + 20), history, None, NOW_MS)) == is_missed


@pytest.mark.parametrize(("since_ms", "is_missed"), [(START_MS - 1, False), (START_MS + 1, True)])
def test_run_of_disabled_job_is_not_missed(since_ms: int, *, is_missed: bool) -> None:
    """A follower that is cut off does not learn of the disable."""
    disable = JobDisableRecord(since_ms, None, "", "root", "a")
    assert bool(check_history(miss_at(START_MS), EMPTY, disable, NOW_MS)) == is_missed


@pytest.mark.parametrize(
    ("leader", "in_crontab", "is_recorded"), [("a", True, False), ("a", False, True), ("", True, True)]
)
def test_miss_waits_for_unknown_crontabs_without_limit_only_if_the_leader_can_report_it(
    leader: str, *, in_crontab: bool, is_recorded: bool
) -> None:
    """The history is trimmed meanwhile, which must not refute a miss that it has confirmed."""
    miss = check_history(miss_at(START_MS, leader=leader), EMPTY, None, START_MS)
    later = history_of(range(1, 15))
    later = replace(later, runs=tuple(run._replace(in_crontab=in_crontab) for run in later.runs))
    assert check_history(miss, later, None, NOW_MS) == miss
    assert not is_confirmed(miss, later, START_MS + DRIFT_PERIOD_MS - 1)
    assert is_confirmed(miss, later, NOW_MS) == is_recorded
    assert is_confirmed(replace(miss, needs_crontab_check=False), later, START_MS)


@pytest.mark.parametrize(
    ("entry", "first_pass", "is_missed"),
    [
        (CronEntry("pay", daily_at=30), [-30], False),
        (CronEntry("pay", daily_at=30), [], True),
        (CronEntry("pay", every=30), [-30], True),
    ],
)
def test_call_in_repeated_hour_is_not_missed_if_the_job_ran_in_the_first_pass(
    entry: CronEntry, first_pass: list[int], *, is_missed: bool
) -> None:
    """The follower's cron was restarted. A line with wildcards is due in both passes."""
    cluster = AlertCluster([entry], zone=TimeZone("Test", HOUR_MS, ((START_MS, 0),)))
    nodes = cluster.state("b").inventories
    miss = check_crontabs(miss_at(START_MS + 30 * MINUTE_MS + 1000), nodes)
    assert bool(check_history(miss, history_of(first_pass), None, NOW_MS)) == is_missed


@pytest.fixture
def cluster() -> AlertCluster:
    """Start at 00:03, with a job for every minute and one for 00:08."""
    return AlertCluster([SYNC, NIGHT])


def job_messages(cluster: AlertCluster) -> list[str]:
    """Return the problems of jobs that the notifications have reported."""
    entries = (entry for _, entry in cluster.messages if entry.reports_problem)
    return [entry.alert.problem.message for entry in entries if entry.alert.problem.job]


@pytest.mark.parametrize("minutes", [3, 13])
def test_cut_off_follower_reports_no_job_as_missed_or_failing(cluster: AlertCluster, minutes: int) -> None:
    """The leader starts every run, and a long one is active."""
    cluster.record("long", "running", cluster.now_ms)
    cluster.cut_off = "c"
    cluster.run(minutes)
    (outage,) = (problem for problem in find_problems(cluster.state("c")) if problem.kind == "no-majority")
    assert outage.detail == f"this node saw no start of: {'night, ' * (minutes > 5)}sync"
    cluster.cut_off = ""
    cluster.run(5)
    assert job_messages(cluster) == []
    assert not any(job.failures for job in cluster.jobs.values())


@pytest.mark.parametrize("names", ["a", "abc"])
def test_call_without_majority_is_reported_when_the_majority_returns(names: str) -> None:
    """The clock step makes the run not surely due, so only the call shows the miss."""
    cluster = AlertCluster([NIGHT], names)
    for machine in cluster.machines.values():
        status = replace(machine.inventory.status, clock_stepped_ms=START_MS)
        machine.inventory = replace(machine.inventory, status=status)
    cluster.has_majority = False
    cluster.run(30)
    cluster.has_majority = True
    cluster.run(4)
    assert job_messages(cluster) == ["night was missed while no leader was known"]


def test_alert_names_no_leader_for_the_time_in_which_its_sender_was_down(cluster: AlertCluster) -> None:
    """The sender's history shows that a led throughout, although all machines were off."""
    cluster.now_ms += 10 * MINUTE_MS
    cluster.boot("abc")
    cluster.run(6)
    assert sorted(job_messages(cluster)) == ["night was missed", "sync was missed"]


def test_alert_says_that_no_node_led_if_its_sender_observed_the_gap(cluster: AlertCluster) -> None:
    """The gap is known only if this node saw both its start and its end."""
    cluster.has_majority = False
    cluster.run(6)
    cluster.has_majority = True
    cluster.run(1)
    state = cluster.state("a")
    current, previous = state.leaderships()
    state = replace(state, leaderships=lambda: (current, replace(previous, gap_ms=6 * MINUTE_MS)))
    assert "night was missed while no node led" in [problem.message for problem in find_problems(state)]


def start_late(cluster: AlertCluster, tick_ms: int) -> None:
    """Record a success that refutes the timer's miss at `tick_ms`."""
    cluster.record("timer", "done", tick_ms + 20_000)


def test_refuted_miss_withdraws_its_unsent_alert(cluster: AlertCluster) -> None:
    """The next alert is again a first one, which waits a minute."""
    for _ in range(2):
        tick_ms = cluster.now_ms
        cluster.record("timer", "missed", tick_ms)
        assert sent(cluster, 1) == []
        start_late(cluster, tick_ms)
        assert sent(cluster, 5) == []
    cluster.record("timer", "failed", cluster.now_ms)
    assert sent(cluster, 3) == ["failed"]


def test_refuted_miss_whose_alert_was_sent_gets_a_recovery(cluster: AlertCluster) -> None:
    """Otherwise the last message would be wrong."""
    tick_ms = cluster.now_ms
    cluster.record("timer", "missed", tick_ms)
    assert sent(cluster, 2) == ["missed"]
    start_late(cluster, tick_ms)
    assert sent(cluster, 5) == ["recovered"]


def test_alert_that_is_withdrawn_during_its_delivery_gets_a_recovery(cluster: AlertCluster) -> None:
    """The alert command was already running."""
    tick_ms, cluster.is_receiver_up = cluster.now_ms, False
    cluster.record("timer", "missed", tick_ms)
    cluster.run(2)
    engine = cluster.machines["a"].engine
    (notification,) = run_at_once(engine.due(cluster.state("a"), "pager", HOUR_MS))
    start_late(cluster, tick_ms)
    cluster.run(1)
    run_at_once(engine.record_delivery("pager", [notification], cluster.now_ms))
    cluster.is_receiver_up = True
    assert sent(cluster, 5) == ["recovered"]


@pytest.mark.parametrize("was_reported", [False, True])
def test_withdrawn_alert_neither_hides_nor_repeats_an_earlier_failure(
    cluster: AlertCluster, *, was_reported: bool
) -> None:
    """The miss had replaced the failure in the job's alert."""
    cluster.is_receiver_up = was_reported
    for state in ("failed", "done"):
        cluster.record("timer", state, cluster.now_ms)
        cluster.run(3)
    tick_ms, cluster.is_receiver_up = cluster.now_ms, False
    cluster.record("timer", "missed", tick_ms)
    cluster.run(1)
    start_late(cluster, tick_ms)
    cluster.is_receiver_up = True
    assert [text.split()[0] for text in sent(cluster, 70)][:1] == ([] if was_reported else ["failed"])


@pytest.mark.parametrize("does_leader_claim", [True, False])
def test_waiting_is_leader_call_is_no_miss_if_the_leaders_line_only_asks(*, does_leader_claim: bool) -> None:
    """The call began before this node knew the leader's lines."""
    line = GuardedCrontabLine("pay", guard=CronGuardCommand.IS_LEADER, is_claiming=True)
    lines = {"a": replace(line, is_claiming=does_leader_claim), "b": line}
    nodes = {name: NodeCronSnapshot(name, inventory=CrontabInventory((own,))) for name, own in lines.items()}
    assert bool(check_crontabs(miss_at(START_MS), nodes)) == does_leader_claim


@pytest.mark.parametrize(
    ("leaders_job", "in_crontab", "is_missed"),
    [("pay", False, True), ("edited", False, False), ("edited", True, True)],
    ids=["same line", "edited line", "removed system line"],
)
def test_personal_line_is_missed_only_if_the_leader_has_it(
    leaders_job: str, *, in_crontab: bool, is_missed: bool
) -> None:
    """The leader has only a personal line, and the follower's line is gone by the end of the wait."""
    line = GuardedCrontabLine(
        leaders_job,
        guard=CronGuardCommand.IS_LEADER,
        user="alice",
        file="/var/spool/cron/crontabs/alice",
        may_claim=False,
        is_claiming=True,
    )
    nodes = {
        "a": NodeCronSnapshot("a", inventory=CrontabInventory((line,))),
        "b": NodeCronSnapshot("b", inventory=CrontabInventory()),
    }
    miss = miss_at(START_MS)
    miss = replace(miss, run=replace(miss.run, nonce=f"{LINE_NONCE_PREFIX}1"), in_crontab=in_crontab)
    assert bool(check_crontabs(miss, nodes)) == is_missed


CONVERTED = GuardedCrontabLine("report")
FORMER = GuardedCrontabLine("daily", guard=CronGuardCommand.IS_LEADER, file="other", is_claiming=True)


def node_with(name: str, lines, changed_ms: int = START_MS) -> NodeCronSnapshot:
    """Build the snapshot of a node with these lines."""
    return NodeCronSnapshot(name, NodeCronStatus("digest", changed_ms), CrontabInventory(tuple(lines)))


@pytest.mark.parametrize(
    ("own_lines", "leader_lines", "has_run"),
    [
        pytest.param([CONVERTED], [FORMER], True, id="other name"),
        pytest.param([CONVERTED], [replace(FORMER, job="report", is_claiming=False)], True, id="only asks"),
        pytest.param([CONVERTED], [replace(FORMER, job="report")], False, id="claims the same name"),
        pytest.param([CONVERTED, FORMER], [FORMER], False, id="new job beside another"),
        pytest.param([CONVERTED], [replace(FORMER, user="app")], False, id="other user"),
        pytest.param([CONVERTED], [replace(FORMER, schedule=NIGHT.schedule())], False, id="other schedule"),
        pytest.param([], [FORMER], False, id="call without a line"),
    ],
)
def test_former_line_has_the_user_and_schedule_and_is_gone_from_this_node(own_lines, leader_lines, has_run):
    """It may be in another file."""
    own, leader = node_with("b", own_lines), node_with("a", leader_lines)
    assert has_run_from_former_line(CONVERTED.job_key, START_MS + MINUTE_MS, own, leader) is has_run


def test_former_line_no_longer_counts_once_the_run_is_reported_as_missed():
    """The crontabs have then differed for too long to be in a deploy."""
    own, leader = node_with("b", [CONVERTED]), node_with("a", [FORMER])
    assert not has_run_from_former_line(CONVERTED.job_key, START_MS + DRIFT_PERIOD_MS, own, leader)


def test_line_without_its_guard_on_the_leader_is_a_former_line():
    """The deploy that adds the guard has reached only the follower."""
    leader = replace(
        node_with("a", []), unguarded_periods={CONVERTED.job_key: UnguardedPeriod(START_MS, None)}
    )
    assert has_run_from_former_line(CONVERTED.job_key, START_MS, node_with("b", [CONVERTED]), leader)


@pytest.mark.parametrize(
    ("own", "minute", "is_false"),
    [
        pytest.param(node("b", PAY), 0, False, id="on time"),
        pytest.param(node("b", PAY), 0.74, False, id="late within the gap"),
        pytest.param(node("b", PAY), 0.75, True, id="later"),
        pytest.param(node("b", PAY, MOVED), 5, False, id="a second line is due"),
        pytest.param(node("b"), 5, False, id="no line"),
        pytest.param(node("b", PAY, is_stale=True), 5, False, id="stale scan"),
        pytest.param(node("b", replace(PAY, is_predictable=False)), 5, False, id="random delay"),
        pytest.param(node("b", PAY, clock_stepped_ms=at(4)), 5, False, id="clock step"),
        pytest.param(
            node("b", replace(PAY, zone=TimeZone("Test", 0, ((at(60), HOUR_MS),)))), 5, False, id="DST"
        ),
    ],
)
def test_call_is_no_miss_if_its_job_was_surely_not_due(own, minute, is_false):
    """A user or a script has made such a call. The job is due at 02:00."""
    assert is_false_miss(PAY.job_key, at(minute), own, leader=None) is is_false


CONDITIONAL = replace(PAY, guard=CronGuardCommand.IS_LEADER, is_claiming=True, is_predictable=False)
ASKING = replace(PAY, guard=CronGuardCommand.IS_LEADER)


@pytest.mark.parametrize(
    ("own", "leader", "is_false"),
    [
        pytest.param(node("b", PAY, changed_ms=at(-9)), node("a", MOVED), True, id="deployed here"),
        pytest.param(node("b", PAY), node("a", MOVED, changed_ms=at(-9)), True, id="deployed there"),
        pytest.param(node("b", PAY), node("a", MOVED, changed_ms=at(-10)), False, id="deploy is stuck"),
        pytest.param(node("b", PAY), node("a", changed_ms=at(-1)), False, id="leader without lines"),
        pytest.param(node("b", PAY), node("a", PAY, changed_ms=at(-1)), False, id="same line"),
        pytest.param(
            node("b", PAY), node("a", PAY, changed_ms=at(-0.9)), True, id="cron may not have it yet"
        ),
        pytest.param(node("b", PAY, MOVED), node("a", PAY, changed_ms=at(-1)), True, id="one of two lines"),
        pytest.param(node("b", PAY), node("a", PAY, ASKING), True, id="a second line only asks"),
        pytest.param(node("b", PAY, CONDITIONAL), node("a", PAY), True, id="a test may have failed there"),
        pytest.param(
            node("a", CONDITIONAL), node("a", CONDITIONAL), False, id="the test passed on the leader"
        ),
        pytest.param(node("b", OTHER, changed_ms=at(-0.9)), node("a", OTHER), True, id="just replaced"),
        pytest.param(node("b", OTHER, changed_ms=at(-1)), node("a", OTHER), False, id="timer"),
        pytest.param(node("b", changed_ms=at(0)), node("a", OTHER), False, id="crontab has vanished"),
        pytest.param(node("b", OTHER, changed_ms=at(0)), node("a", PAY), False, id="replaced only here"),
    ],
)
def test_call_is_no_miss_while_the_leader_may_have_another_version_of_the_line(own, leader, is_false):
    """The call is at 02:00, and a deploy may take ten minutes."""
    assert is_false_miss(PAY.job_key, DUE_MS, own, leader) is is_false


@pytest.mark.parametrize(
    ("lines", "had_line", "in_crontab"), [([PAY], False, True), ([], True, True), ([], False, False)]
)
def test_checked_miss_belongs_to_a_cron_job_if_it_has_or_had_a_line(lines, had_line, in_crontab):
    """The call may have come before the first scan had ended."""
    miss = replace(miss_at(DUE_MS), in_crontab=had_line)
    checked = check_crontabs(miss, {"b": node("b", *lines)})
    assert checked == replace(miss, needs_crontab_check=False, in_crontab=in_crontab)


def test_call_is_no_miss_if_any_node_ran_the_job_without_its_guard():
    """An alert would invite a second run."""
    unguarded = replace(node("c"), unguarded_periods={PAY.job_key: UnguardedPeriod(at(-1))})
    assert check_crontabs(miss_at(DUE_MS), {"b": node("b", PAY), "c": unguarded}) is None


@pytest.mark.parametrize(
    ("own_lines", "nonce", "leader"),
    [
        pytest.param([PAY], f"{LINE_NONCE_PREFIX}1", node("a"), id="protected line"),
        pytest.param([], "once", node("a"), id="leader once"),
        pytest.param([], f"{LINE_NONCE_PREFIX}1", NodeCronSnapshot("a"), id="leader without a scan"),
        pytest.param([], f"{LINE_NONCE_PREFIX}1", node("c"), id="unknown leader"),
    ],
)
def test_line_that_the_leader_lacks_excuses_only_a_personal_call(own_lines, nonce, leader):
    """The leader must also be known to lack it."""
    miss = miss_at(DUE_MS)
    miss = replace(miss, run=replace(miss.run, nonce=nonce))
    assert check_crontabs(miss, {"b": node("b", *own_lines), leader.node: leader})


@pytest.mark.parametrize(
    ("since_ms", "until_ms", "is_missed"), [(START_MS, START_MS + 1, False), (START_MS - 1, START_MS, True)]
)
def test_timed_disable_excuses_calls_from_its_start_until_before_its_end(since_ms, until_ms, is_missed):
    """At its end, the job is due again."""
    disable = JobDisableRecord(since_ms, until_ms, "", "root", "a")
    assert bool(check_history(miss_at(START_MS), EMPTY, disable, NOW_MS)) == is_missed


@pytest.mark.parametrize(
    ("changes", "trimmed_ms_before", "is_missed"),
    [
        ({}, DEFAULT_GAP_MS, True),
        ({}, DEFAULT_GAP_MS - 1, False),
        ({"gap_ms": HOUR_MS}, DEFAULT_GAP_MS, True),
        ({"repeats_ms": START_MS - HOUR_MS}, HOUR_MS, False),
    ],
)
def test_miss_needs_a_history_that_reaches_back_to_the_leaders_call(changes, trimmed_ms_before, is_missed):
    """That may have come up to 45 s earlier, or in the first pass of a repeated hour."""
    history = replace(EMPTY, trimmed_ms=START_MS - trimmed_ms_before)
    assert bool(check_history(replace(miss_at(START_MS), **changes), history, None, NOW_MS)) == is_missed


@pytest.mark.parametrize(("needs_history_check", "is_recorded"), [(True, False), (False, True)])
def test_miss_without_crontabs_is_confirmed_after_ten_minutes_only_by_the_history(
    needs_history_check, is_recorded
):
    """No wait replaces the read from a majority."""
    miss = replace(miss_at(START_MS), needs_history_check=needs_history_check)
    assert is_confirmed(miss, EMPTY, START_MS + DRIFT_PERIOD_MS) == is_recorded
