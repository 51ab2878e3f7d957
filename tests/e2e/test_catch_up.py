"""Late starts under real cron, also beside released agents. The other stories run in virtual time."""

import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from leader import __version__
from tests.e2e.daily_jobs import DailyJobs, owed_line_count
from tests.e2e.released import install_release
from tests.support.cron_cluster import MINUTE_S, CronNode, cron_cluster, needs_cron_cluster
from tests.support.job_api import request, status_of
from tests.support.node import CLUSTER
from tests.support.polling import always, until
from tests.support.receivers import ALERT_TIMEOUT_S, BATCH_DELAY_S, WITHOUT_LONG_ALERT_DELAYS

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.timeout(900)]
STEP_TIMEOUT_S = 90


@pytest.fixture
def jobs(request: pytest.FixtureRequest) -> Iterator[DailyJobs]:
    """Provide nodes that are not started yet, by default three."""
    with cron_cluster(names=getattr(request, "param", "abc"), lease="10s") as cluster:
        yield DailyJobs(cluster)
        # Pytest shows this only after a failure.
        for node in cluster.nodes.values():
            print(node.log(), node.run("jobs").output)  # noqa: T201


def use_release(node: CronNode, directory: Path, commit: str) -> None:
    """Make the node's next agent and commands those of a released version."""
    node.environment |= {"PYTHONPATH": str(install_release(directory, commit).library), "PYTHONSAFEPATH": "1"}


@pytest.mark.needs("git")
def test_released_agent_keeps_the_history_and_sends_no_false_alert(jobs: DailyJobs, tmp_path: Path) -> None:
    """It observes the late start, and then leads and sends the alerts."""
    cluster, old = jobs.cluster, jobs.cluster.nodes["c"]
    use_release(old, tmp_path, "f38bcfb")
    jobs.start(older="c")
    assert old.status()["version"].startswith("0.2.")
    jobs.stop_crons()
    jobs.skip_the_run()
    jobs.start_crons()
    jobs.assert_one_late_start()
    until(lambda: any("and started" in line for line in jobs.messages()), "the message", ALERT_TIMEOUT_S)
    messages = jobs.messages()
    assert [line for line in messages if "was missed" not in line] == messages[-1:]
    old.configure(replace(old.settings, elections=cluster.settings.elections))
    old.kill()
    old.start()
    cluster.settle()
    assert cluster.wait_for_leader().run("step-down", "--force", "--to", "c").code == 0
    until(old.leads, "the released agent leads")
    always(lambda: jobs.messages() == messages, "there is no further message", ALERT_TIMEOUT_S)
    status = status_of(old, "backup")
    assert (status["recent"], status["failure"]) == (["done"], None)


@pytest.mark.needs("git")
def test_released_agent_does_not_repeat_an_alert_with_a_forecast(jobs: DailyJobs, tmp_path: Path) -> None:
    """It becomes a candidate, which changes the forecast, and then the sender for a while."""
    cluster, old = jobs.cluster, jobs.cluster.nodes["c"]
    use_release(old, tmp_path, "d89e9ed2")
    for node in cluster.nodes.values():
        node.program = sys.executable, "-c", WITHOUT_LONG_ALERT_DELAYS
    jobs.start(has_launchers=False, older="c")
    jobs.skip_the_run()
    new = cluster.wait_for_leader()
    jobs.wait_for_miss("backup")
    until(jobs.messages, "the alert", ALERT_TIMEOUT_S)
    assert "it is waiting to start late" in jobs.messages()[0]
    old.configure(replace(old.settings, elections=cluster.settings.elections))
    old.kill()
    old.start()

    def is_given_up() -> bool:
        forecast = request(new, "/v1/annotations/backup")[1]["forecasts"][0]
        return forecast["outcome"] == "stays-missed" and "c runs an older version" in forecast["reason"]

    until(is_given_up, "the forecast names the released agent", STEP_TIMEOUT_S)
    result = new.run("jobs", "backup", f"--socket={old.socket}", "--timeout=20s")
    assert (result.code, "missed" in result.output, "start late" in result.output) == (0, True, False)
    for leader, successor in ((new, old), (old, new)):
        assert leader.run("step-down", "--force", "--to", successor.name).code == 0
        until(successor.leads, f"{successor} leads")
        always(lambda: len(jobs.messages()) == 1, "there is no further message", BATCH_DELAY_S)


@pytest.mark.needs("git")
@pytest.mark.parametrize("jobs", ["ab"], indirect=True)
def test_runs_start_late_only_once_all_candidates_are_upgraded(jobs: DailyJobs, tmp_path: Path) -> None:
    """The job early is missed beside a candidate of version 0.3, and backup after that node's upgrade."""
    cluster = jobs.cluster
    jobs.add_line("early", minutes_before=12)
    new = jobs.start()
    (old,) = cluster.others(new)
    jobs.stop_crons()
    old.kill()
    use_release(old, tmp_path, "d89e9ed2")
    old.start()
    assert old.status()["version"].startswith("0.3.")
    until(lambda: not owed_line_count(new), "the owed lines are erased", STEP_TIMEOUT_S)

    cluster.skip_to_minute(20, at_least=jobs.minute - 8)
    if cluster.wait_for_leader() is old:
        assert old.run("step-down", "--force").code == 0
    until(new.leads, "the upgraded node leads")
    jobs.wait_for_miss("early")
    late = f"--late={(jobs.minute - 12) * MINUTE_S * 1000}"
    assert new.run("once", "early", late, "--", "record", "early", within_s=STEP_TIMEOUT_S).code == 75
    # The released agent has synced since it started, and has neither deleted the new table nor failed on it.
    assert (
        cluster.quorum.execute(0, "HEXISTS", f"leader:{CLUSTER}:records", "owed-lines/default")[:2] == b":1"
    )
    assert request(old, "/v1/job-status")[1]["storage_problem"] == ""
    assert "Traceback" not in old.log()

    old.kill()
    old.environment = {}
    old.start()
    assert old.status()["version"] == __version__
    for node in cluster.nodes.values():
        until(lambda node=node: owed_line_count(node) == 2, "the lines are recorded again", STEP_TIMEOUT_S)
    jobs.skip_the_run()
    jobs.skip_to_the_launchers()
    jobs.start_crons()
    jobs.assert_one_late_start()
    assert cluster.runs("early") == []
