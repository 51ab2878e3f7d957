"""Claims before the first sync, when the agent knows only the disable records on its own disk."""

import asyncio
from dataclasses import replace

from leader.base import clock
from leader.jobs.claims.tick_claim import JobClaimDecision
from leader.jobs.history.records import record_key
from leader.jobs.history.store import JobHistoryStore
from leader.model.job_status import JobDisableRecord
from tests.support.fake_job_history import InMemoryRecords, no_crontabs
from tests.support.polling import WAIT_TIMEOUT_S, eventually
from tests.unit.jobs.claims.fake_workers import claim_request, make_coordinator

KEY = record_key(("report", "default"))
DISABLED = JobDisableRecord(0, None, "maintenance", "root", "a")


class UnsyncedHistory(JobHistoryStore):
    """A history in which the job `report` is disabled, and whose first sync the test ends."""

    is_first_sync_over = False

    def __init__(self) -> None:
        super().__init__(InMemoryRecords(), no_crontabs())
        self.disables.put(KEY, DISABLED)


async def test_job_starts_if_first_sync_lifts_its_disable_record() -> None:
    """The job was enabled while this agent was down."""
    history = UnsyncedHistory()
    jobs = make_coordinator(history=history)
    claim = asyncio.create_task(jobs.claim(replace(claim_request("report"), wait_ms=120_000)))
    await eventually(lambda: claim.done() or bool(jobs.pending_nonces()))

    history.disables.put(KEY, replace(DISABLED, until_ms=clock.wall_ms() - 60_000))
    history.is_first_sync_over = True
    jobs.wake_claims()
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        assert (await claim).decision is JobClaimDecision.YOURS


async def test_job_is_skipped_as_disabled_if_wait_ends_before_first_sync() -> None:
    """A missed run would raise an alert about a job that is probably still disabled."""
    jobs = make_coordinator(history=UnsyncedHistory())
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        claim = await jobs.claim(replace(claim_request("report"), wait_ms=50))
    assert claim.decision is JobClaimDecision.DISABLED
