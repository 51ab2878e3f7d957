"""The requests of `leader once` before its command starts and after it ends."""

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

from leader.api.claims import JobInvocation
from leader.api.run_reporting import JobRunReportBuilder, report_end, report_end_with_retries
from leader.base.snapshot import LeadershipStatus
from leader.guards import claimed_run, once
from leader.guards.options import ParsedArguments
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, eventually
from tests.unit.api.fakes import FakeSource, serving, thread


async def test_result_is_resent_until_majority_has_recorded_it(tmp_path: Path) -> None:
    """A stopping agent may lose an unwritten result, so its successor must receive it too."""
    source = FakeSource(writes=False)
    path = tmp_path / "s"
    async with serving(path, source):
        call = JobInvocation(str(path), "report", "default")
        telling = asyncio.create_task(asyncio.to_thread(report_end, JobRunReportBuilder(call, 7), "done", 0))
        await eventually(lambda: bool(source.ended))
        source.writes = True
        await telling
    assert len(source.ended) >= 2  # the retries continue until this test gets to allow the write
    assert {(report.nonce, report.state) for report in source.ended} == {(call.nonce, "done")}


@pytest.mark.parametrize("status", [400, 403])
async def test_rejected_result_report_is_not_retried(status):
    """The job's caller would wait ten seconds for the same response."""
    responses = [b"HTTP/1.1 %d No\r\n\r\n" % status]

    async def send(*_):
        return responses.pop()

    run = JobRunReportBuilder(JobInvocation("socket", "report", "default"), 7)
    await report_end_with_retries(run, "done", 0, send, asyncio.sleep)
    assert not responses


class RestartedSource(FakeSource):
    """An agent that has not yet resumed its lease at the first request."""

    asked = 0

    def leadership(self, election: str) -> LeadershipStatus:
        self.asked += 1
        self.leads = self.asked > 1
        return super().leadership(election)


@pytest.mark.parametrize(("term", "starts"), [(4610, True), (4609, False)])
async def test_once_waits_for_agent_restarted_just_after_claim(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, term: int, *, starts: bool
) -> None:
    """With --stop-on-loss, the command starts only if the term is unchanged."""
    monkeypatch.setattr(claimed_run, "RESTART_TIMEOUT_NS", int(WAIT_TIMEOUT_S * NS_PER_S))
    path, words = tmp_path / "s", ParsedArguments()
    words.values["--stop-on-loss"] = ""
    async with serving(path, RestartedSource()):
        call = JobInvocation(str(path), "report", "default")
        allowed = await asyncio.to_thread(
            claimed_run.create_policy, call, term, once.OnceCommandOptions(words)
        )
    assert (allowed is not None) is starts
    if allowed is not None:
        _, lease = allowed
        assert lease is not None
        lease.close_guard()


def run_guard(path, fault: str, *arguments: str) -> FakeSource:
    """Run `leader once report` after the Python code `fault`, and return the agent that got its reports."""
    source = FakeSource()
    source.decides.set()
    program = (
        f"import errno, os, sys\nfrom leader.guards import foreground, once\n{fault}\nonce.main(sys.argv[1:])"
    )
    command = [sys.executable, "-c", program, "report", "--socket", path, *arguments]
    with thread(path, source):
        subprocess.run(command, check=False, timeout=WAIT_TIMEOUT_S)
    return source


WITHOUT_FORK = """
def fork():
    raise OSError(errno.EAGAIN, "out of processes")
os.fork = fork
"""
WITH_SURVIVOR = """
answers = iter([True, True])
foreground.ForegroundJobRunner.has_survivors = lambda _runner: next(answers, False)
"""


def test_run_whose_guard_cannot_fork_is_reported_as_stopped(path) -> None:
    """Without a report it would count as interrupted, and `--rerun-interrupted` could repeat it."""
    source = run_guard(path, WITHOUT_FORK, "--", "true")
    assert {(run.state, run.code) for run in source.ended} == {("stopped", 75)}
    assert list(source.run_control.run_notes("report").stop_causes.values()) == ["system-error"]


def test_process_that_survives_the_time_limit_is_reported(path) -> None:
    """A real survivor needs a second user, as in e2e/test_retries.py."""
    source = run_guard(path, WITH_SURVIVOR, "--max-run", "1ms", "--", "sleep", "600")
    (details,) = source.run_control.details(("report", "default"))
    assert (details.survived_kill, details.stop_cause) == (True, "time-limit")
