"""A daily job starts at most once across an upgrade, a rename, the end of summer time and a quorum change."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from leader import __version__
from leader.base.clock import wall_ms
from leader.demo.local_servers import LocalRedisServers
from tests.e2e.daily_jobs import (
    LAUNCH,
    LEAD_MINUTES,
    DailyJobs,
    daily_cluster,
    obstacles,
    owed_line_count,
    saved,
    stamp_of,
    wait_until_startable,
)
from tests.e2e.released import install_release
from tests.support.agents import quorum_of
from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode, needs_cron_cluster
from tests.support.job_api import request, status_of
from tests.support.node import CLUSTER, ProcessResult
from tests.support.polling import until

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.timeout(600)]
BERLIN = ZoneInfo("Europe/Berlin")
STEP_TIMEOUT_S = 90
CRON_LEAD_S = 12
"""The time that restarted agents get before cron's next minute."""


@pytest.fixture
def cluster() -> Iterator[CronCluster]:
    """Provide two nodes that are not started yet."""
    with daily_cluster("ab") as nodes:
        yield nodes


def wait_for_history(cluster: CronCluster, job: str, *states: str) -> None:
    """Wait until every node lists exactly these runs of the job, newest first."""

    def is_listed() -> bool:
        return all(status_of(node, job).get("recent") == list(states) for node in cluster.nodes.values())

    until(is_listed, f"the runs of {job} are {states}", STEP_TIMEOUT_S)


def assert_late_call_is_refused(cluster: CronCluster, job: str, minute: int) -> None:
    """Make the late call that a launcher would make. Unlike a launcher, it waits for brief obstacles."""
    runs, late = cluster.runs(job), f"--late={minute * MINUTE_S * 1000}"
    result = cluster.wait_for_leader().run("once", job, late, "--", "record", job, within_s=STEP_TIMEOUT_S)
    assert (result.code, cluster.runs(job)) == (75, runs), result


def launch_without_stamps(cluster: CronCluster, *jobs: str) -> None:
    """Run every node's launcher, so that only the agents prevent a second start of these jobs."""
    for node in cluster.nodes.values():
        for job in jobs:
            stamp_of(node, job).unlink(missing_ok=True)
        result = node.run(*LAUNCH, within_s=STEP_TIMEOUT_S)
        assert result.code == 0, result


def has_record(servers: LocalRedisServers, path: str) -> bool:
    """Return whether the first server has a shared record."""
    return servers.execute(0, "HEXISTS", f"leader:{CLUSTER}:records", path).startswith(b":1")


def start_counts(cluster: CronCluster, *jobs: str) -> dict[str, int]:
    """Return how often each job has started."""
    return {job: len(cluster.runs(job)) for job in jobs}


@pytest.mark.needs("git")
def test_runs_start_late_only_once_all_candidates_are_upgraded(cluster: CronCluster, tmp_path: Path) -> None:
    """The job early is missed beside a candidate of version 0.3, and backup after that node's upgrade."""
    jobs, release = DailyJobs(cluster), install_release(tmp_path, "d89e9ed2")
    jobs.add_line("early", minutes_before=12)
    new = jobs.start()
    (old,) = cluster.others(new)
    jobs.stop_crons()
    old.kill()
    old.environment = {"PYTHONPATH": str(release.library), "PYTHONSAFEPATH": "1"}
    old.start()
    assert old.status()["version"].startswith("0.3.")
    until(lambda: not owed_line_count(new), "the owed lines are erased", STEP_TIMEOUT_S)

    cluster.skip_to_minute(20, at_least=jobs.minute - 8)
    if cluster.wait_for_leader() is old:
        assert old.run("step-down", "--force").code == 0
    until(new.leads, "the upgraded node leads")
    wait_for_history(cluster, "early", "missed")
    assert_late_call_is_refused(cluster, "early", jobs.minute - 12)
    # The released agent has synced since it started, and has neither deleted the new table nor failed on it.
    assert has_record(cluster.quorum, "owed-lines/default")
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


def test_job_that_is_renamed_in_a_slow_rollout_starts_once(cluster: CronCluster) -> None:
    """The follower has the new name long before the run. The leader gets it after running the old line."""
    jobs = DailyJobs(cluster)
    jobs.crontab = jobs.crontab.replace("LEADER_JOB=backup", "LEADER_JOB=old-name")
    renamed = jobs.crontab.replace("old-name", "new-name")
    leader = jobs.start()
    (follower,) = cluster.others(leader)
    follower.write_crontab(renamed)
    # Its call would only wait for the leader. The check of the schedules finds the same miss.
    follower.stop_cron()
    cluster.skip_to_minute(CRON_LEAD_S, at_least=jobs.minute)
    wait_for_history(cluster, "old-name", "done")
    leader.write_crontab(renamed)
    until(lambda: "new-name" in saved(leader, "starts-*.json"), "the new name is known", STEP_TIMEOUT_S)
    cluster.skip_to_minute(20, at_least=jobs.minute + 12)
    wait_for_history(cluster, "new-name", "missed")
    assert_late_call_is_refused(cluster, "new-name", jobs.minute)
    launch_without_stamps(cluster, "new-name")
    assert [run.node for run in cluster.runs("backup")] == [leader.name]


def next_end_of_summer_time() -> int:
    """Return the minute since the epoch at which Berlin's clocks go back from 3:00 to 2:00 next year."""
    last_day = datetime(datetime.fromtimestamp(wall_ms() / 1000, UTC).year + 1, 10, 31, 1, tzinfo=UTC)
    change = last_day - timedelta(days=last_day.isoweekday() % 7)
    assert (change.astimezone(BERLIN).hour, change.astimezone(BERLIN).fold) == (2, 1)
    return int(change.timestamp()) // MINUTE_S


def miss_scheduled_call(cluster: CronCluster, job: str, minute: int) -> None:
    """Let cron call the job while the majority is down, and bring the servers back empty."""
    for index in (1, 2):
        cluster.quorum.kill(index)
    cluster.skip_to_minute(CRON_LEAD_S, at_least=minute)
    for node in cluster.nodes.values():
        until(
            lambda node=node: f'"{job}"' in saved(node, "unconfirmed-*"), f"{job} is called", STEP_TIMEOUT_S
        )
    cluster.quorum.start()
    for node in cluster.nodes.values():
        until(lambda node=node: not saved(node, "unconfirmed-*"), "the miss is decided", STEP_TIMEOUT_S)
    cluster.wait_for_leader()


def test_runs_around_the_end_of_summer_time_start_once(cluster: CronCluster) -> None:
    """Each skip restarts cron, which therefore calls a line again in the repeated hour.

    job       due    first pass   second pass
    before    1:59   missed
    repeated  2:10   missed       not called
    retaken   2:20   missed       started
    finished  2:30   started      missed
    """
    change = next_end_of_summer_time()
    first_pass = {
        "before": change - 61,
        "repeated": change - 50,
        "retaken": change - 40,
        "finished": change - 30,
    }
    cluster.skip_to_minute(50, at_least=first_pass["before"] - LEAD_MINUTES)
    jobs = DailyJobs(cluster)
    jobs.crontab = "".join(
        f"{datetime.fromtimestamp(minute * MINUTE_S, BERLIN):%M %H} * * * root "
        f"leader once {job} --catch-up 6h --wait 10s -- record {job}\n"
        for job, minute in first_pass.items()
    )
    for node in cluster.nodes.values():
        node.environment["TZ"] = BERLIN.key
    jobs.start(has_launchers=False)

    for job in ("before", "repeated", "retaken"):
        miss_scheduled_call(cluster, job, first_pass[job])
    cluster.skip_to_minute(CRON_LEAD_S, at_least=first_pass["finished"])
    wait_for_history(cluster, "finished", "done")
    cluster.skip_to_minute(CRON_LEAD_S, at_least=first_pass["retaken"] + 60)
    wait_for_history(cluster, "retaken", "done", "missed")
    miss_scheduled_call(cluster, "finished", first_pass["finished"] + 60)

    leader = cluster.wait_for_leader()
    until(lambda: "clock" in obstacles(leader)["before"], "the run waits", STEP_TIMEOUT_S)
    launch_without_stamps(cluster)
    assert start_counts(cluster, *first_pass) == {"before": 0, "repeated": 0, "retaken": 1, "finished": 1}

    cluster.skip_to_minute(20, at_least=change + 3 * 60 + 2)
    for job in ("before", "repeated"):
        if not cluster.runs(job):
            wait_until_startable(cluster, [job]).run(*LAUNCH, within_s=STEP_TIMEOUT_S)
        wait_for_history(cluster, job, "done")
    launch_without_stamps(cluster, *first_pass)
    assert start_counts(cluster, *first_pass) == dict.fromkeys(first_pass, 1)


def test_missed_runs_start_once_after_all_servers_are_replaced(cluster: CronCluster) -> None:
    """Before `leader quorum --set`, early starts late and backup is missed. During it, joint is missed."""
    jobs = DailyJobs(cluster)
    jobs.add_line("early", minutes_before=10)
    jobs.add_line("joint", minutes_before=-10)
    jobs.start(has_launchers=False)
    jobs.stop_crons()
    cluster.skip_to_minute(20, at_least=jobs.minute - 6)
    assert wait_until_startable(cluster, ["early"]).run(*LAUNCH, within_s=STEP_TIMEOUT_S).code == 0
    wait_for_history(cluster, "early", "done")
    jobs.skip_the_run()
    wait_until_startable(cluster, ["backup"])

    with quorum_of(3, transport="tcp") as servers:

        def set_servers(node: CronNode) -> ProcessResult:
            return node.run("quorum", "--set", *servers.urls, within_s=240)

        a, b = cluster.nodes.values()
        assert "run the same command on b" in set_servers(a).stderr
        cluster.skip_to_minute(20, at_least=jobs.minute + 14)
        assert "run the same command on a" in set_servers(b).stderr
        result = set_servers(a)
        assert result.code == 0, result
        for index in range(3):
            cluster.quorum.kill(index)

        # The new servers' data epochs are younger than both runs, so each node's start report is needed.
        for job in ("backup", "joint"):
            if not cluster.runs(job):
                wait_until_startable(cluster, [job]).run(*LAUNCH, within_s=STEP_TIMEOUT_S)
            wait_for_history(cluster, job, "done")
        for path in ("owed-lines/default", "start-reports/a", "start-reports/b", "history/early:default"):
            until(partial(has_record, servers, path), f"a new server has {path}")
        names = "early", "backup", "joint"
        launch_without_stamps(cluster, *names)
        assert start_counts(cluster, *names) == dict.fromkeys(names, 1)
