"""Real agents say what will happen to a missed run, and only the intended commands change that."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from leader.api.claims import JobClaimRetryState, JobInvocation, claim_tick
from leader.api.run_reporting import JobRunLivenessConnection, JobRunReportBuilder
from leader.api.transport import send_request
from leader.base.clock import MINUTE_MS, MINUTE_NS, now_ns, utc_iso
from tests.e2e.daily_jobs import LATE_MESSAGE, LAUNCH, DailyJobs, daily_cluster
from tests.e2e.released import install_release
from tests.e2e.test_job_displays import terminal_output
from tests.support.cron_cluster import CronNode, needs_cron_cluster
from tests.support.job_api import operate, request, status_of
from tests.support.polling import always, until
from tests.support.schemas import check

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.timeout(420)]
BREAKABLE_FORECAST = """
import os
from leader.catch_up.service import CatchUpService

forecast = CatchUpService.forecast

def forecast_unless_broken(self, key):
    if os.path.exists("{directory}/broken-" + self._node):
        raise RuntimeError("planted fault")
    return forecast(self, key)

CatchUpService.forecast = forecast_unless_broken
"""


@pytest.fixture
def jobs() -> Iterator[DailyJobs]:
    """Provide three nodes that are not started yet."""
    with daily_cluster() as cluster:
        yield DailyJobs(cluster)


def stop_earlier_run(leader: CronNode, job: str, tick_ms: int) -> None:
    """Act as the guard of a run that hangs from before `tick_ms` until `leader job stop` ends it."""
    call = JobInvocation(str(leader.socket), job, "default")
    call.tick_ms = tick_ms - 5 * MINUTE_MS
    term = int(claim_tick(JobClaimRetryState(call, {}, 45_000, None))["leader-term"])
    with closing(JobRunLivenessConnection(JobRunReportBuilder(call, term))) as connection:
        connection.maintain()
        assert operate(leader, job, "stop")["changed"]
        result = {"nonce": call.nonce, "tick_ms": call.tick_ms, "term": term, "duration_ms": 6 * MINUTE_MS}
        operate(leader, job, "end", state="stopped", **result)


def wait_for_forecast(node: CronNode, job: str, outcome: str, reason: str = "") -> dict[str, Any]:
    """Return the job's forecast once it has this outcome, and a reason that contains `reason`."""

    def find() -> dict[str, Any] | None:
        document = request(node, f"/v1/annotations/{job}")[1]
        check(document, "annotations")
        return next(
            (f for f in document["forecasts"] if f["outcome"] == outcome and reason in f["reason"]), None
        )

    return until(find, f"{job} {outcome} on {node}", 90)


def test_follower_shows_the_forecast_until_the_run_starts_late(jobs: DailyJobs) -> None:
    """Cron runs no launcher, so the run waits until the test calls one."""
    cluster = jobs.cluster
    jobs.agent = BREAKABLE_FORECAST.format(directory=cluster.directory) + jobs.agent
    jobs.add_line("expired", "2m")
    jobs.start(has_launchers=False)
    jobs.skip_the_run()
    leader = cluster.wait_for_leader()
    follower, broken = cluster.others(leader)
    forecast = wait_for_forecast(follower, "backup", "waits", "leader job catch-up")
    assert forecast["tick_ms"] == jobs.tick_ms
    wait_for_forecast(follower, "expired", "stays-missed", "2m")
    assert request(follower, "/v1/annotations/unknown")[1]["forecasts"] == []

    text = f"it is waiting to start late, because {forecast['reason']}"
    details = " ".join(terminal_output(follower, "jobs", "backup", "--timeout=20s").split())
    assert f"missed run of {utc_iso(jobs.tick_ms)}: {text}" in details
    for command in (("jobs", "backup"), ("health",)):
        assert text in follower.run(*command, "--timeout=20s").output
    page = send_request(str(follower.socket), "/?job=backup", now_ns() + MINUTE_NS)[1].decode()
    assert "missed run of" in page.partition("</header>")[2]
    until(jobs.messages, "the alert", 60)
    assert "start late" in jobs.messages()[0]

    marker = cluster.directory / f"broken-{broken.name}"
    marker.touch()
    assert request(broken, "/v1/annotations/backup")[1]["forecasts"] == []
    result = broken.run("jobs", "backup", "--timeout=20s")
    assert (result.code, "missed" in result.output, "start late" in result.output) == (0, True, False)
    marker.unlink()

    # Neither the stop of an earlier run nor enabling a job that is not disabled cancels the late run.
    stop_earlier_run(leader, "backup", jobs.tick_ms)
    assert status_of(leader, "backup")["failure"]["state"] == "missed"
    assert not operate(follower, "backup", "enable")["changed"]
    assert leader.run(*LAUNCH, within_s=60).code == 0
    until(lambda: cluster.runs("backup"), "the late start")
    until(lambda: any(LATE_MESSAGE in line for line in jobs.messages()), "the message", 60)
    assert len(jobs.messages()) == 2
    until(lambda: status_of(follower, "backup")["recent"][0] == "done", "the follower has the result")
    assert request(follower, "/v1/annotations/backup")[1]["forecasts"] == []

    # A stalled cron would call with the line's setting, and a script calls without it.
    for options, starts in ((["--catch-up=6h"], 1), ([], 2)):
        assert leader.run("once", "backup", *options, "--", "record", "backup", within_s=60).code == 0
        assert len(cluster.runs("backup")) == starts


@pytest.mark.needs("git")
def test_released_agent_does_not_repeat_an_alert_with_a_forecast(jobs: DailyJobs, tmp_path: Path) -> None:
    """It becomes a candidate, which changes the forecast, and then the sender for a while."""
    cluster, release = jobs.cluster, install_release(tmp_path, "d89e9ed2")
    old = cluster.nodes["c"]
    old.environment |= {"PYTHONPATH": str(release.library), "PYTHONSAFEPATH": "1"}
    jobs.start(has_launchers=False, older="c")
    jobs.skip_the_run()
    new = cluster.wait_for_leader()
    until(jobs.messages, "the alert", 90)
    assert "it is waiting to start late" in jobs.messages()[0]
    old.configure(replace(old.settings, elections=cluster.settings.elections))
    old.kill()
    old.start()
    wait_for_forecast(new, "backup", "stays-missed", "c runs an older version")
    result = new.run("jobs", "backup", f"--socket={old.socket}", "--timeout=20s")
    assert (result.code, "missed" in result.output, "start late" in result.output) == (0, True, False)
    for leader, successor in ((new, old), (old, new)):
        assert leader.run("step-down", "--force", "--to", successor.name).code == 0
        until(successor.leads, f"{successor} leads")
        always(lambda: len(jobs.messages()) == 1, "there is no further message", 5)
