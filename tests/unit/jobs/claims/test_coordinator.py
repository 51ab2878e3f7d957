"""The job coordinator's refreshing and reporting of runs, and its handling of faults."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.base.steps import run_at_once
from leader.jobs.claims import run_refresh, run_tracker
from leader.jobs.claims.coordinator import JobCoordinator
from leader.jobs.claims.run_reports import RedisJobReply
from leader.jobs.claims.runs import (
    JobRunsRedisRequest,
)
from leader.jobs.claims.tick_claim import JobClaimDecision, JobClaimRequest
from leader.jobs.history.maintenance import JobHistoryUpkeep
from leader.jobs.history.recent_runs import RecentRunDisplay
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import history_in_memory
from tests.support.polling import WAIT_TIMEOUT_S, eventually
from tests.unit.jobs.claims.fake_workers import (
    HEARTBEAT_NS,
    LEADING_CLUSTER,
    NAMES,
    FakeJobWorker,
    claim_request,
    make_coordinator,
    make_workers,
)


class HangingJobWorker(FakeJobWorker):
    """A worker whose server never replies."""

    min_round_trip_ns = 0

    async def request(self, call: JobRunsRedisRequest) -> RedisJobReply | None:
        """Never return."""
        await asyncio.Event().wait()
        return await super().request(call)


def cached_states(jobs: JobCoordinator) -> list[RunState]:
    """Return the states of all cached runs."""
    return [known.run.state for known in jobs.runs.cache.all()]


async def test_hung_server_does_not_block_run_refresh(monkeypatch: pytest.MonkeyPatch) -> None:
    """With a long lease, the request timeout is longer than any client waits for the job list."""
    monkeypatch.setattr(run_refresh, "FETCH_TIMEOUT_S", 0.01)
    workers = {name: HangingJobWorker(name, answers=False) for name in NAMES}
    jobs = make_coordinator(workers, lease_ms=3_600_000)
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        await jobs.runs.refresh()


@pytest.mark.parametrize(
    ("read", "unchanged", "is_kept"), [("12", "", False), ("1", "", True), ("12", "3", True)]
)
async def test_cached_miss_is_forgotten_only_if_a_majority_and_all_that_reply_lack_it(
    read, unchanged, is_kept
) -> None:
    """A server on which the job is unchanged is not read, and may still have the miss."""
    runs = make_coordinator().runs
    miss = claim_request("report").run(RunState.MISSED)
    runs.on_published_run(miss)
    runs._merge_stored_runs("report", dict.fromkeys(read, ()), unchanged)
    assert (runs.cache.find(miss) is not None) is is_kept


async def test_run_with_pending_claim_is_not_reported_as_interrupted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """One server has granted the claim and the others are slow. The job will start, and must not be rerun."""
    monkeypatch.setattr(run_tracker, "RECONNECT_TIMEOUT_NS", 1_000_000)
    workers = {name: FakeJobWorker(name, answers=name == "1") for name in NAMES}
    jobs = make_coordinator(workers)
    coordinator_task = asyncio.create_task(jobs.run())
    claim_task = asyncio.create_task(
        jobs.claim(JobClaimRequest("report", "mine", "a", "default", 0, 45_000, 20_000))
    )
    await eventually(
        lambda: any(clock.now_ns() - known.since > 5 * HEARTBEAT_NS for known in jobs.runs.cache.all())
    )
    assert cached_states(jobs) == [RunState.RUNNING]
    for worker in workers.values():
        worker.may_reply.set()
    assert await claim_task is not None
    coordinator_task.cancel()
    assert not any(run.state is RunState.INTERRUPTED for run in workers["1"].reports)


async def test_run_that_connects_after_reporting_its_end_stays_done() -> None:
    """A run's connection and its end arrive on two connections, and may be read in either order."""
    workers = make_workers()
    jobs = make_coordinator(workers)
    coordinator_task = asyncio.create_task(jobs.run())
    run = RunRecord("report", "mine", RunState.RUNNING, "a", "default", 7, 0)
    await jobs.runs.report_end(replace(run, state=RunState.DONE)).wait()
    jobs.runs.connect(run)()
    await jobs.runs.report_end(replace(run, nonce="later", state=RunState.DONE)).wait()
    coordinator_task.cancel()
    assert {report.state for worker in workers.values() for report in worker.reports} == {RunState.DONE}
    assert cached_states(jobs) == [RunState.DONE, RunState.DONE]


@pytest.mark.parametrize("veto", ["find_run", "disable_of", "start_within_gap", "overlapping_run"])
async def test_job_whose_veto_raises_is_missed_and_other_jobs_start(veto: str, caplog) -> None:
    """No server receives a claim for that job, and the fault is logged once."""
    workers, history = make_workers(), history_in_memory()
    query = getattr(history, veto)

    def faulty_query(subject, argument):
        if getattr(subject, "job_key", subject) == ("broken", "default"):
            raise RuntimeError("planted fault")
        return query(subject, argument)

    setattr(history, veto, faulty_query)
    jobs = make_coordinator(workers, history)
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        broken = await jobs.claim(claim_request("broken", overlaps=False))
        healthy = await jobs.claim(claim_request("healthy", overlaps=False))
    assert (broken.decision, healthy.decision) == (JobClaimDecision.MISSED, JobClaimDecision.YOURS)
    assert {run.job for worker in workers.values() for run in worker.claims} == {"healthy"}
    assert [record.exc_info[0] for record in caplog.records if record.exc_info] == [RuntimeError]


async def test_failing_run_listener_does_not_affect_claim() -> None:
    """The listeners only serve the display."""
    jobs = make_coordinator()
    jobs.runs.run_listeners.append(lambda _runs, _now: 1 // 0)
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        claim = await jobs.claim(claim_request("report"))
    assert claim.decision is JobClaimDecision.YOURS


async def test_upkeep_task_revives_connected_run_and_counts_its_result() -> None:
    """Neither the upkeep nor the display needs the coordinator's task."""
    history = history_in_memory()
    jobs = make_coordinator(history=history)
    heartbeats = RedisHeartbeatSchedule(0, HEARTBEAT_NS)
    carry_over = SimpleNamespace(run=lambda *_: asyncio.Event().wait())
    upkeep = JobHistoryUpkeep(
        node="a",
        history=history,
        runs=jobs.runs,
        carry_over=carry_over,
        cluster=LEADING_CLUSTER,
        heartbeats=heartbeats,
    )
    display = RecentRunDisplay(history, LEADING_CLUSTER)
    jobs.runs.run_listeners.append(display.counter.count)
    run, key = claim_request("report").run(RunState.RUNNING), ("report", "default")
    jobs.runs.connect(run)
    history.interrupt(key, run.nonce, 1)
    assert not history.get(key).running
    upkeep_task = asyncio.create_task(upkeep.run())
    await eventually(lambda: history.get(key).running)
    upkeep_task.cancel()
    jobs.runs.report_end(replace(run, state=RunState.DONE))
    assert display.counter.counts["report"][RunState.DONE] == 1
    assert [view.runs[0].state for view in run_at_once(display.views())] == [RunState.DONE]


async def test_reply_and_decision_do_not_touch_claims_of_other_jobs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the work would grow with the square of the calls that wait together."""
    workers = make_workers(answers=False)
    jobs = make_coordinator(workers, lease_ms=3_600_000)
    waiting = asyncio.create_task(jobs.claim(claim_request("waiting")))
    await eventually(lambda: all(worker.claims for worker in workers.values()))
    for worker in workers.values():
        worker.may_reply = asyncio.Event()  # the first claim still waits for the old event
        worker.may_reply.set()
    used_jobs: set[str] = set()

    def job_key(request: JobClaimRequest) -> tuple[str, str]:
        used_jobs.add(request.job)
        return request.job, request.election

    monkeypatch.setattr(JobClaimRequest, "job_key", property(job_key))
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        # The second claim gives the waiting one time to run, if the first has woken it.
        decisions = [(await jobs.claim(claim_request(job))).decision for job in ("first", "second")]
    assert (decisions, used_jobs) == ([JobClaimDecision.YOURS] * 2, {"first", "second"})
    waiting.cancel()


async def test_cancelled_claim_wakes_the_next_claim_of_its_job() -> None:
    """With this lease, the next claim would not wake by itself for minutes."""
    workers = make_workers(answers=False)
    jobs = make_coordinator(workers, lease_ms=3_600_000)
    request = replace(claim_request("report"), wait_ms=3_600_000)
    first, second = (asyncio.create_task(jobs.claim(replace(request, nonce=nonce))) for nonce in "12")
    await eventually(lambda: all(worker.claims for worker in workers.values()))
    first.cancel()
    await eventually(lambda: [run.nonce for run in workers["1"].claims] == ["1", "2"])
    second.cancel()


@pytest.mark.parametrize("state", [RunState.DONE, RunState.INTERRUPTED])
async def test_repeated_report_of_an_end_is_announced_once(
    state: RunState, caplog: pytest.LogCaptureFixture
) -> None:
    """Without a majority, a guard keeps retrying. The event stream and the log share each announcement."""
    caplog.set_level("INFO")
    jobs = make_coordinator(make_workers(answers=False))
    run = RunRecord("report", "mine", RunState.RUNNING, "a", "default", 7, 0)
    jobs.runs.connect(run)
    for nonce in ("mine", "started-before-the-agent") * 3:
        assert not jobs.runs.report_end(replace(run, nonce=nonce, state=state)).is_set()
    assert caplog.text.count("a job has ended") == 2
