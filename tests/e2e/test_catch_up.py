"""A daily job under real cron on three nodes starts late exactly once, whatever made it miss its run."""

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from tests.e2e.daily_jobs import (
    AGENT,
    LAUNCH,
    DailyJobs,
    daily_cluster,
    obstacles,
    saved,
    stamp_of,
    wait_until_startable,
)
from tests.e2e.released import install_release
from tests.support.cron_cluster import CronCluster, CronNode, needs_cron_cluster
from tests.support.job_api import operate, status_of
from tests.support.polling import always, until

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.timeout(420)]
STEPS = "stamped", "claimed", "saved", "running"
PAUSES = """
import asyncio, pathlib
from leader.catch_up.service import CatchUpService
from leader.claims.coordinator import JobCoordinator

check_late_run, save_start = CatchUpService.check_late_run, JobCoordinator.save_start

async def pause(request, step):
    file = pathlib.Path("{directory}", request.job + ".pause")
    if request.job.endswith(step) and file.exists():
        file.write_text("paused")
        while file.exists():
            await asyncio.sleep(0.1)

async def check_after_pause(self, request):
    await pause(request, "stamped")
    return await check_late_run(self, request)

async def save_between_pauses(self, request):
    await pause(request, "claimed")
    is_saved = await save_start(self, request)
    await pause(request, "saved")
    return is_saved

CatchUpService.check_late_run, JobCoordinator.save_start = check_after_pause, save_between_pauses
"""
"""Makes the agent hold a late start at the step in the job's name, while that job has a pause file."""


@pytest.fixture
def jobs() -> Iterator[DailyJobs]:
    """Provide three nodes that are not started yet."""
    with daily_cluster() as cluster:
        yield DailyJobs(cluster)


def test_run_starts_late_after_the_majority_was_down(jobs: DailyJobs) -> None:
    """Cron calls the job on every node in vain, and two servers return empty."""
    cluster = jobs.cluster
    jobs.start()
    for index in (1, 2):
        cluster.quorum.kill(index)
    cluster.skip_to_minute(12, at_least=jobs.minute)
    nodes = cluster.nodes.values()
    until(lambda: all("backup" in saved(n, "unconfirmed-misses.json") for n in nodes), "the calls end", 90)
    cluster.quorum.start()
    cluster.wait_for_leader()
    jobs.skip_to_the_launchers()
    jobs.assert_one_late_start()


def test_run_starts_late_once_all_machines_are_back(jobs: DailyJobs) -> None:
    """The servers have lost their data, so the run waits for the last node."""
    cluster = jobs.cluster
    last = jobs.start()
    jobs.stop_crons()
    for node in cluster.nodes.values():
        node.kill()
    for index in range(3):
        cluster.quorum.restart(index, keep_data=False)
    jobs.skip_the_run()
    for node in cluster.others(last):
        node.start()

    def doubting_leader() -> CronNode | None:
        doubt = f"and {last.name} may have"
        return next((n for n in cluster.others(last) if doubt in obstacles(n).get("backup", "")), None)

    leader = until(doubting_leader, "the run waits for the last node", 90)
    assert (leader.run(*LAUNCH).code, cluster.runs("backup")) == (0, [])
    last.start()
    jobs.skip_to_the_launchers()
    jobs.start_crons()
    jobs.assert_one_late_start()


def test_run_starts_late_after_all_machines_were_replaced(jobs: DailyJobs) -> None:
    """The servers stay up, so no old node is needed."""
    cluster = jobs.cluster
    jobs.start()
    for node in cluster.nodes.values():
        node.power_off()
    cluster.nodes.clear()
    jobs.skip_the_run()
    for node in map(cluster.add, "def"):
        jobs.prepare(node)
        node.start()
    jobs.skip_to_the_launchers()
    jobs.start_crons()
    jobs.assert_one_late_start()


def test_only_the_uncancelled_run_starts_late_after_cron_was_down(jobs: DailyJobs) -> None:
    """The other jobs have run, are too late, lack the setting, were handled by an operator, or are new."""
    cluster = jobs.cluster
    jobs.add_line("ran", minutes_before=5)
    for job, setting in (
        ("expired", "2m"),
        ("plain", ""),
        *((j, "6h") for j in ("manual", "force", "clear", "disable")),
    ):
        jobs.add_line(job, setting)
    jobs.start()
    cluster.skip_to_minute(15, at_least=jobs.minute - 5)
    until(lambda: cluster.runs("ran"), "the scheduled run", 60)
    until(
        lambda: all(status_of(n, "ran")["recent"] == ["done"] for n in cluster.nodes.values()), "its result"
    )
    jobs.stop_crons()
    jobs.skip_the_run()
    startable = ["backup", "manual", "force", "clear", "disable"]
    leader = wait_until_startable(cluster, startable)
    assert obstacles(leader).keys() == set(startable)
    assert leader.run("job", "run", "manual").code == 0
    assert cluster.others(leader)[0].run("job", "run", "force", "--force").code == 0
    for action in ("clear", "disable"):
        operate(leader, action, action)
    operate(leader, "disable", "enable")
    jobs.add_line("new")
    for node in cluster.nodes.values():
        jobs.prepare(node)
    until(lambda: status_of(leader, "new"), "the new line is scanned", 60)
    jobs.start_crons()
    jobs.assert_one_late_start()
    started, not_started = ("ran", "manual", "force"), ("expired", "plain", "clear", "disable", "new")
    counts = {job: len(cluster.runs(job)) for job in started + not_started}
    assert counts == dict.fromkeys(started, 1) | dict.fromkeys(not_started, 0)


def test_forced_run_without_a_majority_cancels_the_late_start(jobs: DailyJobs) -> None:
    """The servers return empty, so only the disk of the node that ran it knows of the run."""
    cluster = jobs.cluster
    jobs.add_line("other")
    jobs.start(has_launchers=False)
    jobs.skip_the_run()
    node = cluster.others(wait_until_startable(cluster, ["backup", "other"]))[0]
    for index in range(3):
        cluster.quorum.kill(index)
    assert node.run("job", "run", "backup", "--force").code == 0
    node.kill()
    cluster.quorum.start()
    node.start()
    leader = wait_until_startable(cluster, ["other"])
    assert leader.run(*LAUNCH, within_s=60).code == 0
    assert (len(cluster.runs("backup")), len(cluster.runs("other"))) == (1, 1)

    # The agent also refuses a late call that no launcher would make.
    result = leader.run("once", "other", f"--late={jobs.tick_ms}", "--", "record", "other", within_s=60)
    assert (result.code, len(cluster.runs("other"))) == (75, 1)
    assert "cron runs no launcher on a, b, c" in leader.run("status", "--safeguards").output


@pytest.mark.needs("git")
def test_released_agent_keeps_the_history_and_sends_no_false_alert(jobs: DailyJobs, tmp_path: Path) -> None:
    """It observes the late start, and then leads and sends the alerts."""
    cluster, release = jobs.cluster, install_release(tmp_path, "f38bcfb")
    old = cluster.nodes["c"]
    old.environment |= {"PYTHONPATH": str(release.library), "PYTHONSAFEPATH": "1"}
    jobs.start(older="c")
    assert old.status()["version"].startswith("0.2.")
    jobs.stop_crons()
    jobs.skip_the_run()
    jobs.start_crons()
    jobs.assert_one_late_start()
    messages = jobs.messages()
    old.configure(replace(old.settings, elections=cluster.settings.elections))
    old.kill()
    old.start()
    cluster.settle()
    assert cluster.wait_for_leader().run("step-down", "--force", "--to", "c").code == 0
    until(old.leads, "the released agent leads")
    always(lambda: jobs.messages() == messages, "there is no further message", 10)
    status = status_of(old, "backup")
    assert (status["recent"], status["failure"]) == (["done"], None)


def kill_tree(pid: int) -> None:
    """Kill a process that the test has started, and its descendants."""
    with suppress(psutil.NoSuchProcess):
        for process in (parent := psutil.Process(pid), *parent.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):
                process.kill()


def test_kill_at_each_step_of_a_late_start_never_repeats_the_run(jobs: DailyJobs) -> None:
    """Each victim has one job for each step. All of them wait at their steps for the kill."""
    cluster = jobs.cluster
    jobs.agent = PAUSES.format(directory=cluster.directory) + AGENT
    by_victim = {
        victim: [f"{victim}-{step}" for step in STEPS] for victim in ("launcher", "agent", "machine")
    }
    all_jobs = [job for names in by_victim.values() for job in names]
    for job in all_jobs:
        pause_file = cluster.directory / f"{job}.pause"
        pause_file.touch()
        wait = f"; echo paused > {pause_file}; while test -e {pause_file}; do sleep 0.2; done"
        jobs.add_line(job, command=f"record {job}" + (wait if job.endswith("running") else ""))
    jobs.start(has_launchers=False)
    jobs.skip_the_run()
    for victim, names in by_victim.items():
        allow_only(cluster, names, ["backup", *all_jobs])
        kill_during_late_starts(cluster, victim, names)
        # The job backup is never started here, so it shows when the evidence is complete again.
        leader = wait_until_startable(cluster, ["backup"])
        # Without the stamps, only the agents prevent a second start.
        allow_only(cluster, names, ["backup", *all_jobs])
        leader.run(*LAUNCH, within_s=90)
        assert_started_once_or_reported(cluster, names)
    assert_started_once_or_reported(cluster, all_jobs)


def kill_during_late_starts(cluster: CronCluster, victim: str, names: list[str]) -> None:
    """Launch these jobs, kill the victim once each has paused, and let the survivors continue."""
    leader = wait_until_startable(cluster, names)
    pause_files = [cluster.directory / f"{job}.pause" for job in names]
    launcher = leader.begin(*LAUNCH, output=leader.log_file)
    until(lambda: all(file.read_text() for file in pause_files), f"each of {names} has paused", 60)
    if victim != "launcher":
        leader.kill()
    if victim != "agent":
        kill_tree(launcher.pid)
    if victim == "machine":  # the servers go down with it
        for index in range(3):
            cluster.quorum.flush(index)
    for file in pause_files:
        file.unlink()
    if not leader.runs:
        leader.start()
    launcher.wait(90)


def assert_started_once_or_reported(cluster: CronCluster, names: list[str]) -> None:
    """Assert that no job has started twice, and that the history shows each job that has not started."""
    for job in names:
        starts = len(cluster.runs(job))
        assert starts <= 1, job
        if starts == 0:
            # A run that was not claimed before the kill can still be caught up.
            assert not job.endswith(("stamped", "running")), job
            node = cluster.nodes["a"]
            until(lambda: status_of(node, job)["failure"], f"{job} is reported", 60)  # noqa: B023 - called at once


def allow_only(cluster: CronCluster, names: list[str], all_jobs: list[str]) -> None:
    """Remove these jobs' stamps on every node, and stamp all other jobs."""
    for node in cluster.nodes.values():
        for job in all_jobs:
            stamp = stamp_of(node, job)
            stamp.parent.mkdir(exist_ok=True)
            stamp.touch()
            os.utime(stamp, (node.time(), node.time()))
            if job in names:
                stamp.unlink()
