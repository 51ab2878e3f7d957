"""Starts that only the job's history forbids, and manual runs."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MINUTE_NS
from leader.errors import Refused
from leader.jobs.claims.tick_claim import JobClaimDecision
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.runs import RunState
from tests.support.fake_job_history import history_in_memory
from tests.support.polling import eventually
from tests.unit.jobs.claims.fake_workers import (
    LEADING_CLUSTER,
    claim_request,
    make_coordinator,
    make_workers,
)

SCHEDULED = replace(claim_request("report"), wait_ms=120_000)
MANUAL = replace(SCHEDULED, nonce=f"{MANUAL_NONCE_PREFIX}call", overlaps=False)


@pytest.mark.parametrize(
    ("state", "node", "reruns", "decision"),
    [
        (RunState.INTERRUPTED, "dead", False, JobClaimDecision.TAKEN),
        (RunState.INTERRUPTED, "a", True, JobClaimDecision.YOURS),
        (RunState.RUNNING, "dead", True, JobClaimDecision.YOURS),
        (RunState.RUNNING, "a", True, JobClaimDecision.TAKEN),
        (RunState.DONE, "dead", True, JobClaimDecision.TAKEN),
    ],
)
async def test_start_that_the_servers_lost_is_repeated_only_as_a_rerun(state, node, reruns, decision):
    """Empty servers grant every claim."""
    history = history_in_memory()
    history.record(replace(SCHEDULED, nonce="first", node=node).run(state), SCHEDULED.gap_ms)
    claim = await make_coordinator(history=history).claim(replace(SCHEDULED, reruns_interrupted=reruns))
    assert claim.decision is decision


@pytest.mark.parametrize(
    ("earlier", "reruns", "is_first"),
    [
        (None, False, True),
        (None, True, True),
        (RunState.INTERRUPTED, True, False),
        (RunState.MISSED, False, True),
    ],
)
async def test_start_is_marked_as_the_first_unless_it_repeats_a_known_run(earlier, reruns, is_first):
    """A call that only permits a rerun is marked, so that a split is reported for its job too."""
    history = history_in_memory()
    if earlier:
        history.record(replace(SCHEDULED, nonce="first", node="dead").run(earlier), SCHEDULED.gap_ms)
    await make_coordinator(history=history).claim(replace(SCHEDULED, reruns_interrupted=reruns))
    assert history.find_run(SCHEDULED.job_key, SCHEDULED.nonce).is_first_start is is_first


async def test_start_at_the_time_of_a_long_known_run_is_not_marked_as_the_first(monkeypatch):
    """The clock was set back, so this is another run with the same time."""
    history = history_in_memory()
    history.record(replace(SCHEDULED, nonce="first").run(RunState.DONE), SCHEDULED.gap_ms)
    assert history.get(SCHEDULED.job_key).last_start
    later_ns = clock.now_ns() + MINUTE_NS
    monkeypatch.setattr(clock, "now_ns", lambda: later_ns)
    history.record_start(SCHEDULED.run(RunState.RUNNING), SCHEDULED, later_ns)
    assert not history.find_run(SCHEDULED.job_key, SCHEDULED.nonce).is_first_start


async def test_start_is_marked_as_the_first_if_the_other_arrives_during_its_claim():
    """That is a real second start, which must be reported."""
    history, workers = history_in_memory(), make_workers(answers=False)
    claim = asyncio.create_task(make_coordinator(workers, history).claim(SCHEDULED))
    await eventually(lambda: bool(workers["1"].claims))
    history.observe([replace(SCHEDULED, nonce="first", node="b").run(RunState.DONE)])
    for worker in workers.values():
        worker.may_reply.set()
    assert (await claim).decision is JobClaimDecision.YOURS
    assert history.find_run(SCHEDULED.job_key, SCHEDULED.nonce).is_first_start


async def test_claim_that_is_not_granted_is_not_marked_as_a_start():
    """It is stored as interrupted, like a run that really began."""
    history = history_in_memory()
    unsaved = SimpleNamespace(
        requires_saving=lambda _key: True, save_start=lambda *_: asyncio.sleep(0, False)
    )
    await make_coordinator(history=history, saved_starts=unsaved).claim(SCHEDULED)
    run = history.find_run(SCHEDULED.job_key, SCHEDULED.nonce)
    assert (run.state, run.is_first_start) == (RunState.INTERRUPTED, False)


async def test_manual_run_on_a_follower_needs_force_and_has_no_term(monkeypatch):
    """A fenced resource must not take it for a leader's run."""
    monkeypatch.setattr(LEADING_CLUSTER, "holder", lambda _: None)
    jobs = make_coordinator()
    with pytest.raises(Refused, match="does not lead"):
        jobs.start_manual_run(MANUAL)
    assert jobs.start_manual_run(MANUAL, force=True).term == 0


async def test_manual_run_without_overlap_yields_to_a_claim_in_flight():
    """That run is in no history yet, but may start at any moment."""
    workers = make_workers(answers=False)
    jobs = make_coordinator(workers)
    claim = asyncio.create_task(jobs.claim(SCHEDULED))
    await eventually(lambda: bool(workers["1"].claims))
    assert jobs.starting("default") == {"report"}
    assert jobs.start_manual_run(MANUAL).nonce == SCHEDULED.nonce
    assert jobs.start_manual_run(replace(MANUAL, overlaps=True)).nonce == MANUAL.nonce
    claim.cancel()
