"""A daily job under real cron on three nodes starts late exactly once, whatever made it miss its run."""

import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from leader.alerts.notifications import NOTIFICATION_TIMEOUT_S
from leader.base.clock import utc_iso
from tests.e2e.released import install_release
from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode, cron_cluster, needs_cron_cluster
from tests.support.job_api import operate, request, status_of
from tests.support.node import CLUSTER, PROJECT
from tests.support.polling import always, until
from tests.support.receivers import SHORT_DELAYS_SCRIPT

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.timeout(420)]
LAUNCHER = (PROJECT / "packaging/cron/leader-catch-up").read_text()
AGENT = SHORT_DELAYS_SCRIPT.format(
    minute_ms=2000, boot_minutes=10**12, timeout_s=NOTIFICATION_TIMEOUT_S, waits_for_signal=False
)
"""The agent with alert minutes of two seconds. Cron's minutes are real."""
LAUNCH = "job", "catch-up", "--timeout=20s"
"""With an option, the command does not wait for the agent's signal."""
LATE_START_TIMEOUT_S = 150
LATE_MESSAGE = "backup missed its scheduled run, and started"


class DailyJobs:
    """A cluster whose jobs are all due once, at `minute`."""

    def __init__(self, cluster: CronCluster) -> None:
        self.cluster = cluster
        self.minute = cluster.next_minute() + 10
        self.tick_ms = self.minute * MINUTE_S * 1000
        self.crontab = "SHELL=/usr/bin/leader-once\n"
        self.add_line("backup", command=f"echo $LEADER_TICK > {cluster.directory}/tick; record backup")

    def add_line(self, job: str, setting: str = "6h", *, command: str = "", minutes_before: int = 0) -> None:
        """Add a daily line to the crontab that `prepare` installs."""
        due = time.localtime((self.minute - minutes_before) * MINUTE_S)
        settings = f"LEADER_JOB={job}" + (f" LEADER_CATCH_UP={setting}" if setting else "")
        self.crontab += f"{due.tm_min} {due.tm_hour} * * * root {settings}; {command or f'record {job}'}\n"

    def prepare(self, node: CronNode, *, has_launcher: bool = True) -> None:
        """Install the crontabs and an alert command."""
        command = f'echo "$LEADER_TEXT" >> {self.cluster.directory}/messages'
        node.configure(replace(self.cluster.settings, more=f"[jobs]\non_trouble = {json.dumps([command])}"))
        node.program = sys.executable, "-c", AGENT
        node.write_crontab(self.crontab)
        if has_launcher:
            node.write_crontab(LAUNCHER, "leader-catch-up")

    def start(self, *, has_launchers: bool = True, older: str = "") -> CronNode:
        """Start all nodes, wait until each has saved what an outage needs, and return the leader."""
        for node in self.cluster.nodes.values():
            self.prepare(node, has_launcher=has_launchers and node.name != older)
        leader = self.cluster.start()
        for node in self.cluster.nodes.values():
            until(lambda node=node: "schedule-checks/" in saved(node, "records-*.log"), "a checkpoint", 90)
            if node.name != older:
                until(
                    lambda node=node: saved(node, "starts-*.json").count('["default",') == 3, "a record", 60
                )
        return leader

    def skip_the_run(self) -> None:
        """Move the clocks to some minutes after the run was due."""
        self.cluster.skip_to_minute(35, at_least=self.minute + 4)

    def stop_crons(self) -> None:
        """Stop cron on every node."""
        for node in self.cluster.nodes.values():
            node.stop_cron()

    def start_crons(self) -> None:
        """Start cron on every node whose agent runs."""
        for node in self.cluster.nodes.values():
            if node.runs:
                node.start_cron()

    def messages(self) -> list[str]:
        """Return the notified lines about the job backup."""
        file = self.cluster.directory / "messages"
        return [line for line in file.read_text().splitlines() if "backup" in line] if file.exists() else []

    def assert_one_late_start(self) -> None:
        """Wait for the late start, and check its time, its history, its message and that it stays alone."""
        cluster = self.cluster
        until(lambda: cluster.runs("backup"), "the late start", LATE_START_TIMEOUT_S)
        leader = cluster.nodes[cluster.runs("backup")[0].node]
        until(lambda: status_of(leader, "backup")["recent"] == ["done"], "the run replaces the miss")
        assert (cluster.directory / "tick").read_text().strip() == utc_iso(self.tick_ms)
        header, row = leader.run("jobs", "backup").output.splitlines()[-2:]
        assert header.endswith("LATE")
        assert not row.endswith("-")
        until(lambda: any(LATE_MESSAGE in line for line in self.messages()), "the message", 60)
        for node in cluster.nodes.values():
            if node.runs and "PYTHONPATH" not in node.environment:
                assert node.run(*LAUNCH).code == 0
        assert len(cluster.runs("backup")) == 1
        assert [line for line in self.messages() if "was missed" not in line] == self.messages()[-1:]


def saved(node: CronNode, pattern: str) -> str:
    """Return the text of the matching files in the node's state directory."""
    return "".join(file.read_text() for file in node.state.glob(pattern))


def obstacles(node: CronNode) -> dict[str, str]:
    """Return the reason why each missed run waits, by job."""
    return {run["job"]: run["obstacle"] for run in request(node, "/v1/catch-up")[1].get("missed_runs", ())}


def stamp_of(node: CronNode, job: str) -> Path:
    """Return the path of the stamp of the node's launcher."""
    return node.machine.directory / f"lib/leader-catch-up/{job}:default"


@pytest.fixture
def jobs() -> Iterator[DailyJobs]:
    """Provide three nodes that are not started yet."""
    with cron_cluster(lease="4s") as cluster:
        yield DailyJobs(cluster)
        # Pytest shows this only after a failure.
        for node in cluster.nodes.values():
            print(node.log(), node.run("jobs").output, obstacles(node) if node.runs else "")  # noqa: T201


def test_run_starts_late_after_the_majority_was_down(jobs: DailyJobs) -> None:
    """Cron calls the job on every node in vain, and two servers return empty."""
    cluster = jobs.cluster
    jobs.start()
    cluster.skip_to_minute(12, at_least=jobs.minute)
    for index in (1, 2):
        cluster.quorum.kill(index)
    until(
        lambda: all(saved(n, "unconfirmed-misses.json") for n in cluster.nodes.values()), "the calls end", 90
    )
    cluster.quorum.start()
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
    jobs.start_crons()
    leader = cluster.wait_for_leader()
    until(lambda: f"and {last.name} may have" in obstacles(leader).get("backup", ""), "the doubt", 90)
    assert (leader.run(*LAUNCH).code, cluster.runs("backup")) == (0, [])
    last.start()
    last.start_cron()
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
    jobs.start_crons()
    jobs.assert_one_late_start()


def test_only_the_uncancelled_run_starts_late_after_cron_was_down(jobs: DailyJobs) -> None:
    """The other jobs have run, are too late, lack the setting, were handled by an operator, or are new."""
    cluster = jobs.cluster
    jobs.add_line("ran", minutes_before=5)
    for job, setting in (
        ("expired", "2m"),
        ("plain", ""),
        *((j, "6h") for j in ("manual", "clear", "disable")),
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
    leader = until(lambda: ready_leader(cluster, "disable"), "the last miss is recorded", 90)
    assert obstacles(leader) == dict.fromkeys(("backup", "manual", "clear", "disable"), "")
    assert leader.run("job", "run", "manual").code == 0
    for action in ("clear", "disable"):
        operate(leader, action, action)
    operate(leader, "disable", "enable")
    jobs.add_line("new")
    for node in cluster.nodes.values():
        jobs.prepare(node)
    jobs.start_crons()
    jobs.assert_one_late_start()
    counts = {
        job: len(cluster.runs(job))
        for job in ("ran", "manual", "expired", "plain", "clear", "disable", "new")
    }
    assert counts == dict.fromkeys(counts, 0) | {"ran": 1, "manual": 1}


def test_agent_refuses_a_late_call_that_no_launcher_would_make(jobs: DailyJobs) -> None:
    """The run is not missed, and the safeguard shows that the launchers are missing."""
    leader = jobs.start(has_launchers=False)
    yesterday_ms = jobs.tick_ms - 86_400_000
    result = leader.run("once", "backup", f"--late={yesterday_ms}", "--", "record", "backup")
    assert (result.code, jobs.cluster.runs("backup")) == (75, [])
    assert "cron runs no launcher on a, b, c" in leader.run("status", "--safeguards").output


@pytest.mark.needs("git")
def test_released_agent_keeps_the_history_and_sends_no_false_alert(jobs: DailyJobs, tmp_path: Path) -> None:
    """It follows during the late start, and then leads and sends the alerts."""
    cluster, release = jobs.cluster, install_release(tmp_path, "f38bcfb")
    old = cluster.nodes["c"]
    old.environment |= {"PYTHONPATH": str(release.library), "PYTHONSAFEPATH": "1"}
    jobs.start(older="c")
    assert old.status()["version"].startswith("0.2.")
    jobs.stop_crons()
    jobs.skip_the_run()
    jobs.start_crons()
    if cluster.wait_for_leader() is old:
        assert old.run("step-down", "--force").code == 0
    jobs.assert_one_late_start()
    messages = jobs.messages()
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


@pytest.mark.parametrize("victim", ["launcher", "agent", "machine"])
def test_kill_at_each_step_of_a_late_start_never_repeats_the_run(jobs: DailyJobs, victim: str) -> None:
    """Each job is interrupted at one step. Afterwards its stamps are removed, so only the agents decide."""
    cluster = jobs.cluster
    steps: dict[str, Callable[[CronNode], object]] = {
        "stamped": lambda node: stamp_of(node, "stamped").exists(),
        "claimed": lambda _node: b"leader.late-" in cluster.quorum.execute(0, "HGET", jobs_key, "claimed"),
        "saved": lambda node: f'["saved", "default", {jobs.tick_ms}]' in saved(node, "starts-*.json"),
        "running": lambda _node: cluster.runs("running"),
    }
    jobs_key = f"leader:{CLUSTER}:jobs"
    for step in steps:
        jobs.add_line(step, command=f"record {step}; sleep 1")
    jobs.start(has_launchers=False)
    jobs.skip_the_run()
    for step, is_reached in steps.items():
        leader = until(lambda step=step: ready_leader(cluster, step), "the run may start", 90)
        allow_only(cluster, step, [*steps, "backup"])
        launcher = leader.begin(*LAUNCH, output=leader.log_file)
        until(lambda: is_reached(leader), f"the run is {step}", poll_s=0.005)  # noqa: B023 - called at once
        if victim != "launcher":
            leader.kill()
        if victim != "agent":
            kill_tree(launcher.pid)
        if victim == "machine":
            for index in range(3):
                cluster.quorum.flush(index)
        if not leader.runs:
            leader.start()
        launcher.wait(60)
        # The job backup is never started here, so it shows when the evidence is complete again.
        leader = until(lambda: ready_leader(cluster, "backup"), "the cluster has recovered", 90)
        allow_only(cluster, step, [*steps, "backup"])
        leader.run(*LAUNCH, within_s=60)
        assert len(cluster.runs(step)) <= 1
        assert cluster.runs(step) or status_of(leader, step)["recent"] != ["done"]
    assert len(cluster.runs("running")) == 1


def ready_leader(cluster: CronCluster, job: str) -> CronNode | None:
    """Return the node that may start the job late now, if any."""
    return next((node for node in cluster.nodes.values() if obstacles(node).get(job) == ""), None)


def allow_only(cluster: CronCluster, job: str, all_jobs: list[str]) -> None:
    """Stamp all other jobs on every node, and remove this job's stamps."""
    for node in cluster.nodes.values():
        stamp_of(node, job).parent.mkdir(exist_ok=True)
        for other in all_jobs:
            stamp_of(node, other).touch()
            os.utime(stamp_of(node, other), (node.time(), node.time()))
        stamp_of(node, job).unlink()
