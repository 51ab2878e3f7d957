"""For which run of a parent a job waits, and for how long."""

from dataclasses import replace

import pytest

from leader.api.job_settings import NEEDS, JobSettings
from leader.base import clock
from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.jobs.history.store import JobHistoryStore
from leader.jobs.waiting.parents import UNKNOWN_TIMEOUT_NS, ParentWait
from leader.jobs.waiting.rules import Obstacle
from leader.model.gap import DEFAULT_GAP_MS, LINE_NONCE_PREFIX
from leader.model.inventory import GuardedCrontabLine
from leader.model.job_history import JobHistoryEntry
from leader.model.job_status import LateRunForecast, LateRunOutcome
from leader.model.run_details import RunStage
from leader.model.runs import RunRecord, RunState
from leader.model.schedule import Schedule
from leader.model.stop_causes import StopCause
from leader.problems.unstarted_runs import PLAIN_PARENT
from tests.support.fake_job_history import InMemoryRecords, history_in_memory

pytestmark = pytest.mark.usefixtures("virtual_clock")
MIDNIGHT_MS = 20_000 * DAY_MS
CHILD = JobHistoryEntry.from_record(RunRecord("upload", "child", RunState.RUNNING, "a", "default", 1, 2000))


@pytest.mark.parametrize(
    ("state", "reason"), [(RunState.RUNNING, "waiting for dump"), (RunState.DONE, "dump has not succeeded")]
)
async def test_wait_for_an_unscanned_parent_times_out_unless_it_is_running(monkeypatch, state, reason):
    """The parent's success does not count, because it may be yesterday's."""
    history = history_in_memory()
    history.record(RunRecord("dump", "parent", state, "a", "default", 1, 1000), 45_000, in_crontab=True)
    wait = ParentWait(history, lambda _: None, ("upload", "default"))
    assert wait.find_obstacle(CHILD, ["dump"]).reason == "waiting for dump"
    deadline_ns = clock.now_ns() + UNKNOWN_TIMEOUT_NS
    monkeypatch.setattr(clock, "now_ns", lambda: deadline_ns)
    assert wait.find_obstacle(CHILD, ["dump"]).reason == reason


class Crontabs(dict):
    """The daily lines of all nodes, by job."""

    installed_ms = 0
    job_keys, is_in_crontab = dict.keys, dict.__contains__

    def lines(self, key):
        return self.get(key, [])

    def last_installed_ms(self, _key):
        return self.installed_ms


class Chain:
    """The job `upload`, which was called at 3:00, and its parents. Times are minutes after midnight."""

    def __init__(self):
        self.crontabs, self.forecast = Crontabs(), None
        self.history = JobHistoryStore(InMemoryRecords(), self.crontabs)
        self.child = JobHistoryEntry.from_record(self.record("upload", 180, RunState.RUNNING))
        self._wait = ParentWait(self.history, lambda _key: self.forecast, ("upload", "default"))

    def schedule(self, job, minute):
        schedule = Schedule("", minutes=1 << minute % 60, hours=1 << minute // 60)
        self.crontabs[job, "default"] = [GuardedCrontabLine(job, schedule=schedule)]

    def record(self, job, minute, state, prefix=""):
        run = RunRecord(
            job, f"{prefix}{job}{minute}", state, "a", "default", 1, MIDNIGHT_MS + minute * MINUTE_MS
        )
        self.history.record(run, DEFAULT_GAP_MS)
        return run

    def record_wait(self, job, minute, blocker, stage=RunStage.AWAITING_PARENTS):
        run = self.record(job, minute, RunState.RUNNING)
        self.history.tickets.open(run, JobSettings({NEEDS: blocker}), is_waiting=True)
        self.history.tickets.set_stage((job, "default"), JobHistoryEntry.from_record(run), stage, blocker)

    def obstacle(self, *parents):
        return self._wait.find_obstacle(self.child, parents or ["dump"])


@pytest.fixture
async def chain():
    """Provide a chain whose parents have neither lines nor runs."""
    return Chain()


def waiting_for(parent):
    """Return the obstacle of a run that keeps waiting."""
    return Obstacle(f"waiting for {parent}", parent=parent)


def failure(reason, parent="dump"):
    """Return the obstacle that ends a run."""
    return Obstacle(reason, StopCause.DEPENDENCY, parent)


async def test_failed_parent_ends_the_wait_although_another_is_running(chain):
    """The other's result could not save the run."""
    chain.record("export", 180, RunState.RUNNING)
    chain.record("dump", 180, RunState.FAILED)
    assert chain.obstacle("export", "dump") == failure("dump has not succeeded")


async def test_run_of_an_is_leader_line_fails_with_an_explanation(chain):
    """Its owner would otherwise see a success, and a child that denies it."""
    chain.record("dump", 180, RunState.DONE, LINE_NONCE_PREFIX)
    assert chain.obstacle() == failure(f"dump {PLAIN_PARENT}")


@pytest.mark.parametrize(
    ("has_line", "outcome", "obstacle"),
    [
        (False, None, failure("there is no job dump")),
        (True, None, failure("dump has not succeeded")),
        (True, LateRunOutcome.STAYS_MISSED, failure("dump has not succeeded")),
        (True, LateRunOutcome.WAITS, waiting_for("dump")),
    ],
)
async def test_unknown_parent_times_out_unless_it_may_start_late(
    chain, virtual_clock, has_line, outcome, obstacle
):
    """A late start has a deadline of its own."""
    if has_line:
        chain.schedule("dump", 120)
    chain.forecast = outcome and LateRunForecast("dump", "default", 0, outcome)
    for elapsed_ns in (0, UNKNOWN_TIMEOUT_NS - 1):
        virtual_clock.elapsed_ns = elapsed_ns
        assert chain.obstacle() == waiting_for("dump")
    virtual_clock.elapsed_ns += 1
    assert chain.obstacle() == obstacle


async def test_job_that_needs_itself_fails_at_once(chain):
    """Its own run is running, so no timeout would end the wait."""
    reason = "it waits for itself: remove its name from its LEADER_NEEDS"
    assert chain.obstacle("upload") == failure(reason, "upload")


@pytest.mark.parametrize(
    ("blocker", "stage", "obstacle"),
    [
        ("upload", RunStage.AWAITING_PARENTS, failure("it and dump wait for each other")),
        ("upload", RunStage.ACTIVE, waiting_for("dump")),
        ("dump", RunStage.AWAITING_PARENTS, waiting_for("dump")),
    ],
)
async def test_cycle_ends_the_wait_only_of_a_job_that_is_part_of_it(chain, blocker, stage, obstacle):
    """The job waits for `dump`, which waits for `export`."""
    chain.record_wait("dump", 180, "export")
    chain.record_wait("export", 180, blocker, stage)
    assert chain.obstacle() == obstacle


async def test_deploy_during_the_wait_does_not_change_the_needed_run(chain):
    """The new line was due after the parent's run had begun."""
    chain.schedule("dump", 120)
    run = chain.record("dump", 120, RunState.RUNNING)
    assert chain.obstacle() == waiting_for("dump")
    chain.schedule("dump", 150)
    chain.history.record(replace(run, state=RunState.DONE))
    assert chain.obstacle() is None


async def test_success_of_a_parent_without_a_schedule_counts(chain):
    """A timer has started it, and all crontabs are scanned."""
    chain.record("dump", 120, RunState.DONE)
    assert chain.obstacle() is None


async def test_nearer_run_of_a_parent_counts_once_the_other_parents_have_succeeded(chain):
    """`export` is due a minute after the child, and is replacing yesterday's data."""
    for job, minute in (("dump", 180), ("export", 181)):
        chain.schedule(job, minute)
    chain.record("export", 181 - 24 * 60, RunState.DONE)
    dump = chain.record("dump", 180, RunState.RUNNING)
    chain.record("export", 181, RunState.FAILED)
    assert chain.obstacle("dump", "export") == waiting_for("dump")
    chain.history.record(replace(dump, state=RunState.DONE))
    assert chain.obstacle("dump", "export") == failure("export has not succeeded", "export")


async def test_nearer_run_does_not_count_if_it_waits_for_the_child(chain):
    """The two jobs take turns, each with the other's previous run."""
    chain.schedule("dump", 181)
    chain.record("dump", 181 - 24 * 60, RunState.DONE)
    chain.record_wait("dump", 181, "upload")
    assert chain.obstacle() is None


@pytest.mark.parametrize(
    ("installed_ms", "called_ms", "obstacle"),
    [
        pytest.param(HOUR_MS, 2 * HOUR_MS, None, id="line is newer than its time"),
        pytest.param(1 - MINUTE_MS, DEFAULT_GAP_MS, None, id="cron had not read the line"),
        pytest.param(-MINUTE_MS, DEFAULT_GAP_MS, waiting_for("dump"), id="run was missed"),
        pytest.param(HOUR_MS, DEFAULT_GAP_MS - 1, waiting_for("dump"), id="cron may still call"),
    ],
)
async def test_run_at_a_parents_old_time_counts_if_the_new_line_came_too_late(
    chain, installed_ms, called_ms, obstacle
):
    """A deploy has moved the parent from 1:00 to 2:00. The table's times count from 2:00."""
    due_ms = MIDNIGHT_MS + 2 * HOUR_MS
    chain.record("dump", 60, RunState.DONE)
    chain.schedule("dump", 120)
    chain.crontabs.installed_ms = due_ms + installed_ms
    chain.child = chain.child._replace(tick_ms=due_ms + called_ms)
    assert chain.obstacle() == obstacle


async def test_run_long_before_a_parents_new_time_counts_if_the_child_has_not_used_it(chain):
    """A deploy has moved the parent from 6:00 to 2:00. Yesterday's child ran before it, at 3:00."""
    chain.record("dump", -18 * 60, RunState.DONE)
    chain.schedule("dump", 120)
    chain.schedule("upload", 180)
    chain.crontabs.installed_ms = MIDNIGHT_MS + 150 * MINUTE_MS
    assert chain.obstacle() is None
