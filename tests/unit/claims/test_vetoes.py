"""Starts that only the job's history forbids, and manual runs."""

import asyncio
from dataclasses import replace

import pytest

from leader.claims.tick_claim import JobClaimDecision
from leader.errors import Refused
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.runs import RunState
from tests.support.fake_job_history import history_in_memory
from tests.support.polling import eventually
from tests.unit.claims.test_coordinator import LEADING_CLUSTER, claim_request, make_coordinator, make_workers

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
