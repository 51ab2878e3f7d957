"""The rule for slow runs, its boundary with stuck runs, and the life of its alert."""

from dataclasses import replace

import pytest

from leader.api.job_settings import FOREVER_MS
from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.run_details import RunStage, RunTicket
from leader.problems.problem_rules import find_problems
from leader.problems.slow_runs import describe_awaited, is_slow
from tests.simulation.alert_cluster import AlertCluster, CronEntry

KEY = "dump", "default"
RUN = JobHistoryEntry("run", "running", "a", 1, 1000, 1000)
JOB = JobHistory(KEY, (RUN,))
WAITING = RunTicket(stage=RunStage.QUEUED)
SLOW = "prod: dump is slow on a: still running after 1m"
ENDED = "prod: resolved: dump has ended its slow run"


@pytest.mark.parametrize(
    ("ticket", "longest_ms", "limit_ms"),
    [
        (RunTicket(), 0, DAY_MS),
        (RunTicket(), HOUR_MS, DAY_MS),
        (RunTicket(), 10 * HOUR_MS, 30 * HOUR_MS),
        (RunTicket(slow_after_ms=MINUTE_MS, max_run_ms=HOUR_MS), DAY_MS, MINUTE_MS),
        (RunTicket(slow_after_ms=HOUR_MS, waited_ms=MINUTE_MS), 0, HOUR_MS),
        (WAITING._replace(max_run_ms=HOUR_MS), 0, DAY_MS),
    ],
)
def test_run_becomes_slow_at_its_limit(ticket, longest_ms, limit_ms):
    """The time counts from the call."""
    job, at_ms = replace(JOB, longest_success_ms=longest_ms), RUN.started_ms + limit_ms
    assert (is_slow(job, RUN, ticket, at_ms - 1), is_slow(job, RUN, ticket, at_ms)) == (False, True)


@pytest.mark.parametrize(
    ("job", "run", "ticket"),
    [
        (JOB, RUN, RunTicket(slow_after_ms=FOREVER_MS)),
        (JOB, RUN, RunTicket(max_run_ms=DAY_MS)),
        (JOB, RUN._replace(state="done"), RunTicket()),
        (JOB.with_clear(2000), RUN, RunTicket()),
    ],
)
def test_exempt_ended_or_cleared_run_is_not_slow(job, run, ticket):
    """A year has passed."""
    assert not is_slow(job, run, ticket, 365 * DAY_MS)


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"blocker": "index", "lock": "db"}, "index"),
        ({"blocker": "dump"}, "its previous run"),
        ({"lock": "db"}, "the lock db"),
        ({"lock": "dump:default"}, "its turn"),
        ({"lock": "db", "stage": RunStage.AWAITING_PARENTS}, "its turn"),
    ],
)
def test_wait_names_the_job_or_else_the_shared_lock(fields, expected):
    """A private lock has no name that a user knows."""
    assert describe_awaited(JOB, WAITING._replace(**fields)) == expected


def set_ticket(cluster, **fields):
    """Give all runs this ticket."""
    cluster.overrides["run_ticket"] = lambda _key, _run: RunTicket(**fields)


@pytest.fixture
def cluster():
    """Provide a cluster in which `dump` has just started, and may take a minute."""
    cluster = AlertCluster([CronEntry("dump", daily_at=600), CronEntry("other", daily_at=600)])
    cluster.record("dump", "running", cluster.now_ms)
    set_ticket(cluster, slow_after_ms=MINUTE_MS)
    return cluster


def skip_runs(cluster, count):
    """Skip one run of `dump` in each of the next minutes."""
    for _ in range(count):
        cluster.run(1)
        cluster.record("dump", "skipped", cluster.now_ms)


@pytest.mark.parametrize(
    "change",
    [
        lambda cluster: cluster.record("dump", "done", cluster.now_ms),
        lambda cluster: cluster.install("abc", [CronEntry("other", daily_at=600)]),
        lambda cluster: set_ticket(cluster, max_run_ms=HOUR_MS),
    ],
    ids=["another run succeeds", "the line is removed", "the limit no longer applies"],
)
def test_alert_stays_open_until_the_run_ends(cluster, change):
    """None of these changes ends the hung command."""
    cluster.run(3)
    change(cluster)
    cluster.run(10)
    assert cluster.summaries == [SLOW]
    cluster.finish("dump")
    cluster.run(3)
    assert cluster.summaries == [SLOW, ENDED]


def test_alert_stays_open_while_the_silent_node_may_return(cluster):
    """The run may only be cut off."""
    cluster.run(3)
    cluster.power_off("a")
    cluster.finish("dump", "interrupted")
    cluster.overrides["recently_seen"] = {"a"}
    cluster.run(4)
    assert "slow run" not in str(cluster.summaries)
    cluster.overrides["recently_seen"] = set()
    cluster.run(3)
    assert "slow run" in str(cluster.summaries)


def test_clear_ends_the_alert_of_an_active_run(cluster):
    """It is not raised again."""
    cluster.run(3)
    cluster.jobs[KEY] = cluster.jobs[KEY].with_clear(cluster.now_ms)
    cluster.run(10)
    assert cluster.summaries == [SLOW, "prod: resolved: dump was cleared by an operator"]


def test_run_that_ends_before_its_notification_causes_only_one(cluster):
    """A new alert waits a minute for others."""
    cluster.run(1)
    cluster.finish("dump")
    cluster.run(5)
    assert cluster.summaries == ["prod: resolved: dump took too long, and has ended its slow run"]


def test_stuck_alert_replaces_the_slow_one(cluster):
    """Only one problem is listed, and only one recovery is sent."""
    skip_runs(cluster, 3)
    cluster.run(60)
    assert [problem.kind for problem in find_problems(cluster.state("a"))] == ["stuck"]
    cluster.finish("dump")
    cluster.run(3)
    stuck = "prod: dump is stuck on a: 3 runs were skipped since it started"
    assert cluster.summaries == [SLOW, stuck, "prod: resolved: dump is no longer stuck"]


@pytest.mark.parametrize(
    ("ticket", "age_minutes", "count"),
    [
        ({"stage": RunStage.QUEUED}, 600, None),
        ({"waited_ms": 14 * MINUTE_MS}, 600, None),
        ({"waited_ms": 13 * MINUTE_MS}, 72, None),
        ({"waited_ms": 13 * MINUTE_MS}, 73, "3"),
        ({"waited_ms": 2 * MINUTE_MS}, 600, "at least 10"),
    ],
)
def test_neither_a_wait_nor_its_skips_count_as_stuck(cluster, ticket, age_minutes, count):
    """A run was skipped in each of the first 15 minutes. The history keeps ten of them."""
    now_ms = cluster.now_ms + age_minutes * MINUTE_MS
    set_ticket(cluster, **ticket)
    skip_runs(cluster, 15)
    messages = [problem.message for problem in find_problems(replace(cluster.state("a"), now_ms=now_ms))]
    assert messages == ([f"dump is stuck on a: {count} runs were skipped since it started"] if count else [])


@pytest.mark.parametrize(
    ("ticket", "age_hours", "kinds"),
    [
        ({"stage": RunStage.QUEUED}, 29, []),
        ({"stage": RunStage.QUEUED}, 90, ["slow"]),
        ({}, 1, ["stuck"]),
    ],
)
def test_usual_wait_raises_the_limit_for_slow_but_not_for_stuck(cluster, ticket, age_hours, kinds):
    """The job's longest success took 30 hours, of which its command needed a minute."""
    now_ms = cluster.now_ms + age_hours * HOUR_MS
    set_ticket(cluster, **ticket)
    cluster.record("dump", "done", cluster.now_ms - 2 * DAY_MS)
    skip_runs(cluster, 3)
    cluster.jobs[KEY] = replace(cluster.jobs[KEY], longest_success_ms=30 * HOUR_MS)
    cluster.overrides["without_waits"] = lambda job: replace(job, longest_success_ms=MINUTE_MS)
    problems = find_problems(replace(cluster.state("a"), now_ms=now_ms))
    assert [problem.kind for problem in problems] == kinds


def test_without_a_majority_only_the_runs_own_node_lists_it(cluster):
    """Another node would not have heard of its end."""
    cluster.run(2)
    cluster.has_majority = False
    assert [node for node in "ab" for each in find_problems(cluster.state(node)) if each.kind == "slow"] == [
        "a"
    ]


def test_hundreds_of_slow_runs_are_all_reported_in_one_message(cluster):
    """They are more than the table of the other new kinds holds."""
    for number in range(400):
        cluster.record(f"job-{number}", "running", cluster.now_ms)
    cluster.run(3)
    assert (len(cluster.messages), len(cluster.summaries)) == (401, 1)
