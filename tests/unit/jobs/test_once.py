"""What `once` asks the agent before its command starts, and tells it when that has ended."""

import asyncio
from pathlib import Path

import pytest

from leader.api.claims import JobInvocation
from leader.api.run_reporting import JobRunReportBuilder, report_end, report_end_with_retries
from leader.base.snapshot import LeadershipStatus
from leader.jobs import once
from leader.jobs.options import ParsedArguments
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, eventually
from tests.unit.api.fakes import FakeSource, serving


async def test_an_end_that_no_majority_has_yet_is_told_again(tmp_path: Path) -> None:
    """An agent that is stopped may take what it could not write with it; the next one hears it, too."""
    source = FakeSource(writes=False)
    path = tmp_path / "s"
    async with serving(path, source):
        call = JobInvocation(str(path), "report", "default")
        telling = asyncio.create_task(asyncio.to_thread(report_end, JobRunReportBuilder(call, 7), "done", 0))
        await eventually(lambda: bool(source.ended))
        source.writes = True
        await telling
    first, second = source.ended
    assert (first.nonce, second.nonce, second.state) == (call.nonce, call.nonce, "done")


@pytest.mark.parametrize("status", [400, 403])
async def test_a_rejected_result_is_not_retried(status):
    """The job's caller would wait ten seconds for the same response."""
    responses = [b"HTTP/1.1 %d No\r\n\r\n" % status]

    async def send(*_):
        return responses.pop()

    run = JobRunReportBuilder(JobInvocation("socket", "report", "default"), 7)
    await report_end_with_retries(run, "done", 0, send, asyncio.sleep)
    assert not responses


class Restarted(FakeSource):
    """An agent that has still to resume what it held when it is asked for the first time."""

    asked = 0

    def leadership(self, election: str) -> LeadershipStatus:
        self.asked += 1
        self.leads = self.asked > 1
        return super().leadership(election)


@pytest.mark.parametrize(("term", "starts"), [(4610, True), (4609, False)])
async def test_an_agent_that_was_restarted_just_after_the_claim_is_waited_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, term: int, *, starts: bool
) -> None:
    """With --stop-on-loss the command starts if the leadership goes on, and not under another one."""
    monkeypatch.setattr(once, "RESTART_TIMEOUT_NS", int(WAIT_TIMEOUT_S * NS_PER_S))
    path, words = tmp_path / "s", ParsedArguments()
    words.values["--stop-on-loss"] = ""
    async with serving(path, Restarted()):
        call = JobInvocation(str(path), "report", "default")
        allowed = await asyncio.to_thread(once.create_policy, call, term, once.OnceCommandOptions(words))
    assert (allowed is not None) is starts
    if allowed is not None:
        _, lease = allowed
        assert lease is not None
        lease.close_guard()
