"""The queue of unconfirmed misses, on an agent whose reads from the Redis servers are replaced."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.agent import supervisor
from leader.agent.agent import Agent
from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.durations import MINUTE_MS, SECOND_NS
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.base.steps import run_at_once
from leader.election.worker import RedisElectionWorker
from leader.jobs.claims.runs import ReportRunOutcome
from leader.jobs.history import store as store_module
from leader.jobs.history.records import HISTORY_SCHEMA
from leader.jobs.missed_runs import call_queue
from leader.jobs.missed_runs.call_queue import UnconfirmedMissQueue
from leader.jobs.missed_runs.call_rules import UnconfirmedMiss
from leader.jobs.missed_runs.records import MAX_MISS_FILE_BYTES, MISS_FILE, open_unconfirmed_miss_file
from leader.jobs.missed_runs.schedule_check import DRIFT_PERIOD_MS
from leader.model.gap import DEFAULT_GAP_MS, MAX_GAP_MS
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot
from leader.model.runs import MAX_STORED_RUNS, RunRecord, RunState
from tests.support.inventories import CrontabTree
from tests.support.polling import eventually
from tests.unit.agent.offline_agent import offline_agent
from tests.unit.problems.safeguard_examples import healthy_state

JOBS = "never-due", "timer"
READ_HISTORY = UnconfirmedMissQueue._read_history


class FakeReads:
    """Stands for the reads of the job history from a majority."""

    def __init__(self) -> None:
        self.succeed, self.count = True, 0

    async def __call__(self) -> bool:
        """Count the read, and return whether it succeeded."""
        self.count += 1
        return self.succeed


@pytest.fixture(autouse=True)
def reads(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeReads:
    """Install a crontab, shorten the delays, and replace the reads."""
    CrontabTree(tmp_path).write(f"0 0 30 2 * root leader once never-due --socket {tmp_path}/socket -- true\n")
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(call_queue, "RETRY_INTERVAL_S", 0.01)
    monkeypatch.setattr(supervisor, "MIN_PROBATION_S", 0.05)
    monkeypatch.setattr(supervisor, "MIN_RESTART_DELAY_S", 0.01)
    monkeypatch.setattr(UnconfirmedMissQueue, "_read_history", fake := FakeReads())
    return fake


@asynccontextmanager
async def running_agent(directory: Path) -> AsyncIterator[Agent]:
    """Provide an agent that runs only the feature `job_history`, so that it knows no crontab."""
    with offline_agent(directory, lease="1s") as agent:
        feature = asyncio.create_task(agent.features.job_history.run())
        try:
            yield agent
        finally:
            feature.cancel()


def miss(job: str, ms_ago: int = 0, term: int = 0) -> ReportRunOutcome:
    """Build the report of a miss. One with a term happened on the leader, and needs no crontab."""
    run = RunRecord(job, f"{job}-{ms_ago}", RunState.MISSED, "a", "default", term, clock.wall_ms() - ms_ago)
    return ReportRunOutcome(run, DEFAULT_GAP_MS)


def missed_jobs(agent: Agent) -> list[str]:
    """Return the jobs that have a missed run in the agent's history."""
    return [job for job in JOBS if agent.job_service.history.get((job, "default")).failures]


async def test_only_real_miss_is_recorded_after_inventory_recovers(tmp_path: Path, reads: FakeReads) -> None:
    """The real scanner shows that one job was not due. The other job is in no crontab."""
    async with running_agent(tmp_path) as agent:
        agent.features.inventory.scope.fail(RuntimeError("planted fault"))
        assert all(agent._hold_miss(miss(job)) for job in JOBS)
        await eventually(lambda: reads.count)
        assert missed_jobs(agent) == []
        inventory = asyncio.create_task(agent.features.inventory.run())
        await eventually(lambda: missed_jobs(agent))
        inventory.cancel()
        assert missed_jobs(agent) == ["timer"]
        await eventually(lambda: not (tmp_path / MISS_FILE).exists())


async def test_timer_miss_is_recorded_if_inventory_stays_down(tmp_path: Path) -> None:
    """No other node could report it."""
    async with running_agent(tmp_path) as agent:
        assert agent._hold_miss(miss("timer", DRIFT_PERIOD_MS))
        await eventually(lambda: missed_jobs(agent) == ["timer"])


async def test_misses_survive_a_restart_and_wait_for_a_majority(tmp_path: Path, reads: FakeReads) -> None:
    """Each job keeps its newest misses."""
    reads.succeed = False
    async with running_agent(tmp_path) as agent:
        reports = [miss("timer", minutes * MINUTE_MS, term=7) for minutes in range(15, 0, -1)]
        assert all(map(agent._hold_miss, reports))
        await eventually(lambda: reads.count > 1 and (tmp_path / MISS_FILE).exists())
        assert missed_jobs(agent) == []
    assert len(json.loads((tmp_path / MISS_FILE).read_text())["misses"]) == MAX_STORED_RUNS
    reads.succeed = True
    async with running_agent(tmp_path) as agent:
        await eventually(lambda: missed_jobs(agent))
        runs = agent.job_service.history.get(("timer", "default")).runs
    assert [run.nonce for run in reversed(runs)] == [r.run.nonce for r in reports[-MAX_STORED_RUNS:]]


@pytest.mark.parametrize("has_line", [True, False])
async def test_miss_remembers_whether_its_job_had_a_line_when_it_was_called(
    tmp_path: Path, reads: FakeReads, monkeypatch: pytest.MonkeyPatch, *, has_line: bool
) -> None:
    """The job is renamed while the call waits, and the agent restarts before the majority returns.

    The old name must then end like any removed job. A job that a timer has called keeps failing.
    """
    reads.succeed, report = False, miss("timer", term=7)
    inventory = CrontabInventory((GuardedCrontabLine("timer"),) if has_line else ())
    async with running_agent(tmp_path) as agent:
        with monkeypatch.context() as patch:
            nodes = {"a": NodeCronSnapshot("a", inventory=inventory)}
            patch.setattr(agent.cluster, "inventories", lambda: nodes)
            for listener in agent.jobs.call_listeners:
                listener(SimpleNamespace(node="a", job_key=("timer", "default")))
        assert agent._hold_miss(report)
        await eventually(lambda: reads.count and (tmp_path / MISS_FILE).exists())
    reads.succeed = True
    async with running_agent(tmp_path) as agent:
        await eventually(lambda: missed_jobs(agent) == ["timer"])
        history = agent.job_service.history.get(("timer", "default"))
    assert healthy_state().is_removed(history) == has_line


async def test_miss_is_recorded_if_its_history_check_raises(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A fault in the lookup of disables also blocks the job's claims."""
    async with running_agent(tmp_path) as agent:
        monkeypatch.setattr(agent.job_service.history, "disable_of", lambda *_: 1 // 0)
        assert agent._hold_miss(miss("timer", term=7))
        await eventually(lambda: missed_jobs(agent) == ["timer"])


async def test_miss_is_not_held_while_the_feature_is_down(tmp_path: Path) -> None:
    """The claim then records it at once, so that a bug cannot hide misses."""
    async with running_agent(tmp_path) as agent:
        agent.features.job_history.scope.fail(RuntimeError("planted fault"))
        assert not agent._hold_miss(miss("timer"))


@pytest.mark.parametrize(
    ("old", "new"),
    [("prod", "other"), ('"timer"', '"a b"'), ("45000", "-1")],
)
def test_damaged_or_foreign_file_is_ignored(tmp_path: Path, old: str, new: str) -> None:
    """An intact file restores every field."""
    saved = [UnconfirmedMiss(replace(miss("timer").run, tick_ms=5), DEFAULT_GAP_MS, "b", repeats_ms=1)]
    file = open_unconfirmed_miss_file(tmp_path, "prod", "a", lambda: saved)
    file.flush()
    assert file.load() == saved
    (tmp_path / MISS_FILE).write_text((tmp_path / MISS_FILE).read_text().replace(old, new))
    assert not file.load()


def test_file_of_a_full_queue_is_within_the_size_limit(tmp_path: Path) -> None:
    """A larger file would be ignored, with all of its misses."""
    name, at_ms = "x" * MAX_NAME_LENGTH, clock.MAX_WALL_MS
    run = RunRecord(name, name, RunState.MISSED, name, name, 2**53, at_ms)
    longest = UnconfirmedMiss(
        run, MAX_GAP_MS, name, needs_crontab_check=False, needs_history_check=False, repeats_ms=at_ms
    )
    open_unconfirmed_miss_file(tmp_path, name, name, lambda: [longest]).flush()
    assert (tmp_path / MISS_FILE).stat().st_size * MAX_JOBS * MAX_STORED_RUNS <= MAX_MISS_FILE_BYTES


async def test_call_is_not_missed_if_its_start_may_have_been_evicted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The history has room for one job. That job's history reaches back far enough to confirm a miss."""
    monkeypatch.setattr(store_module, "HISTORY_SCHEMA", replace(HISTORY_SCHEMA, max_records=1))
    monkeypatch.setattr(store_module, "MAX_JOBS", 1)
    async with running_agent(tmp_path) as agent:
        history = agent.job_service.history
        history.crontabs.is_in_crontab = lambda _key: True
        # The longer gap decides which history stays, because both may be written in the same millisecond.
        for job, ms_ago, gap_ms in (("never-due", 0, DEFAULT_GAP_MS), ("timer", 600_000, 120_000)):
            history.record(replace(miss(job, ms_ago).run, nonce="start", state=RunState.DONE), gap_ms)
            history.write_due()
        assert set(history.jobs()) == {("timer", "default")}
        assert all(agent._hold_miss(miss(job, term=7)) for job in JOBS)
        await eventually(lambda: "timer" in missed_jobs(agent))
        assert missed_jobs(agent) == ["timer"]


@pytest.mark.parametrize("is_cut_off", [False, True])
async def test_miss_is_recorded_if_responding_servers_return_no_claims(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_cut_off: bool
) -> None:
    """Such servers keep every job from starting. A node that is cut off during the read keeps waiting."""
    heartbeat_checks, has_refreshed = [], asyncio.Event()

    async def refresh() -> tuple[str, ...]:
        has_refreshed.set()
        return ()

    def is_responding(*_: object) -> bool:
        heartbeat_checks.append(not (is_cut_off and has_refreshed.is_set()))
        return heartbeat_checks[-1]

    monkeypatch.setattr(UnconfirmedMissQueue, "_read_history", READ_HISTORY)
    monkeypatch.setattr(RedisElectionWorker, "is_responding", is_responding)
    monkeypatch.setattr(call_queue, "SYNC_TIMEOUT_S", 0)
    monkeypatch.setattr(call_queue, "REFRESH_TIMEOUT_NS", -SECOND_NS)  # offsets the 1 s lease
    async with running_agent(tmp_path) as agent:
        monkeypatch.setattr(agent.jobs.runs, "refresh", refresh)
        assert agent._hold_miss(miss("timer", term=7))
        await eventually(lambda: missed_jobs(agent) or heartbeat_checks.count(False) > 5)
        assert missed_jobs(agent) == ([] if is_cut_off else ["timer"])


@pytest.mark.parametrize(("is_responding", "state"), [(True, "interrupted"), (False, "running")])
async def test_run_on_silent_node_is_shown_as_interrupted_only_with_a_majority(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, state: str, *, is_responding: bool
) -> None:
    """A node that is cut off sees no other node."""
    monkeypatch.setattr(RedisElectionWorker, "is_responding", lambda *_: is_responding)
    async with running_agent(tmp_path) as agent:
        agent.job_service.history.observe([replace(miss("timer").run, state=RunState.RUNNING, node="b")])
        (status,) = run_at_once(agent.job_service.report()).jobs
        (view,) = run_at_once(agent.features.job_views(MAX_STORED_RUNS))
        assert (status.recent, view.runs[0].state) == ((state,), state)
