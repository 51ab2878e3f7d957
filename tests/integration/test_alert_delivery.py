"""Alerts from real agents get through although commands fail, or the alerts feature is down."""

import json
import re
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.released import install_release
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.cron_cluster import cron_cluster, needs_cron_cluster
from tests.support.feature_faults import planted, start_with_faults
from tests.support.job_api import request, run_job
from tests.support.polling import always, until
from tests.support.receivers import short_alert_delays
from tests.support.schemas import check

pytestmark = pytest.mark.timeout(300)


def jobs_section(*commands: str) -> str:
    """Return the configuration with these alert commands."""
    return f"[jobs]\non_trouble = {json.dumps(commands)}\n"


@contextmanager
def alerting_cluster(
    names: str, lease: str, *commands: str, **options: Any
) -> Iterator[tuple[Cluster, Node]]:
    """Run agents with shortened alert delays on their own servers, and yield the cluster and its leader."""
    with quorum_of(3) as quorum, short_directory() as directory:
        cluster = Cluster(
            directory, Settings(quorum.urls, lease, more=jobs_section(*commands)), names, quorum
        )
        with short_alert_delays(cluster, **options) as leader:
            yield cluster, leader


def lines_with(text: str, path: Path) -> list[str]:
    """Return a file's lines that contain `text`. On a loaded machine, there can be other alerts."""
    return [line for line in path.read_text().splitlines() if text in line] if path.exists() else []


def delivery_warnings(node: Node) -> list[str]:
    """Return the delivery failures that a node lists."""
    problems = request(node, "/v1/problems")[1]["problems"]
    return [problem["message"] for problem in problems if problem["kind"] == "undelivered"]


@pytest.mark.slow
def test_other_node_sends_alert_if_program_is_missing_on_leader(tmp_path: Path) -> None:
    """The second receiver is not notified again, and the leader's error is listed until a test succeeds."""
    pager, mail = tmp_path / "pager", tmp_path / "mail"
    record = 'echo "$LEADER_NODE: $LEADER_JOBS" >>'

    def install_program(node: Node) -> None:
        (tmp_path / f"send-{node.name}").symlink_to("/bin/true")

    commands = f"{tmp_path}/send-$LEADER_NODE && {record}{pager}", f"{record}{mail}"
    with alerting_cluster("ab", "10s", *commands, timeout_s=5) as (cluster, leader):
        (follower,) = cluster.others(leader)
        install_program(follower)
        run_job(leader, "pay", 1)
        until(lambda: lines_with("pay", pager), "the follower takes over", 90)
        for node in (leader, follower):
            until(lambda node=node: "no alert is waiting" in str(delivery_warnings(node)), "no alert waits")
            health = node.run("health").output
            assert f"cannot be delivered by {leader.name}: on_trouble command 1 exited with 127" in health
        check(request(follower, "/v1/problems")[1], "problems")

        install_program(leader)
        assert leader.run("config", "test-alert").code == 0
        until(lambda: not delivery_warnings(follower), "the warning ends")
        assert lines_with("pay", pager) == [f"{follower.name}: pay"]
        assert lines_with("pay", mail) == [f"{leader.name}: pay"]


@pytest.mark.slow
@pytest.mark.needs("git")
def test_node_takes_over_from_released_leader_whose_command_fails(tmp_path: Path) -> None:
    """The released agent publishes no failure. It stops its retries once the alert is delivered."""
    received, release = tmp_path / "received", install_release(tmp_path, "f38bcfb")
    command = f'[ "$LEADER_NODE" = new ] && echo "$LEADER_TEXT" >>{received}'
    with quorum_of(3) as quorum, short_directory() as directory:
        cluster = Cluster(directory, Settings(quorum.urls, "10s", more=jobs_section(command)), "", quorum)
        old, new = cluster.add("old"), cluster.add("new")
        old.environment |= {"PYTHONPATH": str(release.library), "PYTHONSAFEPATH": "1"}
        with short_alert_delays(cluster, timeout_s=5) as leader:
            assert old.status()["version"] != new.status()["version"]
            if leader is new:
                until(lambda: new.run("step-down", "--to", "old").code == 0, "the leader steps down")
            until(old.leads, "the released agent leads")
            run_job(old, "pay", 1)
            until(lambda: delivery_warnings(old), "its delivery fails")
            until(lambda: lines_with("pay failed", received), "the other node takes over", 90)
            until(lambda: not delivery_warnings(old), "the released agent sees the delivery")
            always(lambda: len(lines_with("pay failed", received)) == 1, "the alert is not repeated", 2)


@pytest.mark.slow
def test_health_and_test_alert_name_the_oldest_undelivered_alert() -> None:
    """The receiver accepts only test alerts, so the test succeeds."""
    command = 'case "$LEADER_TEXT" in "test alert"*) ;; *) echo refused; exit 9;; esac'
    with alerting_cluster("ab", "10s", command) as (cluster, leader):
        (follower,) = cluster.others(leader)
        run_job(leader, "pay", 1)
        until(lambda: delivery_warnings(follower), "the follower lists the failure")
        expected = rf"by {leader.name}: .* exited with 9 \(the oldest undelivered alert is \w+ old"
        for node in (leader, follower):
            assert re.search(expected, node.run("health").output)
            test = node.run("config", "test-alert")
            assert "sent the test alert" in test.output
            assert re.search(expected, test.output)


@pytest.mark.slow
def test_outage_alert_lists_the_failing_jobs(tmp_path: Path) -> None:
    """The majority is lost before their own alert is sent. The text names only three of them."""
    received, jobs = tmp_path / "received", ["a1", "a2", "a3", "a4"]
    command = f'echo "[$LEADER_JOBS] $LEADER_SUMMARY" >>{received}'
    options = {"reports_outages": True, "waits_for_signal": True}
    with alerting_cluster("a", "10s", command, **options) as (cluster, leader):
        assert {run_job(leader, job, 1) for job in jobs} == {run_job(leader, "healthy")} == {"yours"}
        for index in range(3):
            cluster.quorum.kill(index)
        until(lambda: leader.status()["tolerates"] < 0, "the majority is lost")
        leader.signal(signal.SIGUSR1)  # ends the minute for which an outage must last
        (alert,) = until(lambda: lines_with("a reports: no majority", received), "the outage is reported")
        assert alert.startswith("[a1 a2 a3 a4] ")


def test_short_message_follows_one_that_exceeds_the_size_limit(tmp_path: Path) -> None:
    """It covers all jobs, and is not repeated."""
    texts, names = tmp_path / "texts", tmp_path / "names"
    command = (
        f'[ ${{#LEADER_TEXT}} -le 2000 ] && echo "$LEADER_TEXT" >>{texts} && echo "$LEADER_JOBS" >>{names}'
    )
    jobs = [f"job-{number:02}" for number in range(40)]
    with alerting_cluster("a", "3s", command, waits_for_signal=True) as (_, leader):
        assert {run_job(leader, job, 1) for job in jobs} == {"yours"}

        def failed_jobs() -> int:
            return sum(bool(job["failure"]) for job in request(leader, "/v1/job-status")[1]["jobs"])

        until(lambda: failed_jobs() == len(jobs), "all failures are recorded")
        leader.signal(signal.SIGUSR1)  # ends the minute in which alerts are batched
        until(lambda: lines_with(jobs[-1], names), "the short message arrives")
        always(lambda: lines_with("job-", names) == [" ".join(jobs)], "no other message arrives", 1)
        assert lines_with("40 reported and 0 resolved: leader health", texts)
        assert not delivery_warnings(leader)


@pytest.mark.slow
@needs_cron_cluster
def test_uncertain_runs_reported_while_alerts_are_down_are_sent_after_recovery() -> None:
    """The leader dies just before an `is-leader` line is due, and its successor's alerts cannot start."""
    crontab = "* * * * * root leader is-leader && true\n"
    with short_directory() as directory:
        received = directory / "received"
        settings = jobs_section(f'echo "$LEADER_TEXT" >>{received}')
        with cron_cluster(crontab, "ab", lease="4s", more=settings) as cluster:
            cluster.skip_to_minute(30)
            for node in cluster.nodes.values():
                node.start_cron()
                start_with_faults(node)
            leader = cluster.settle()
            (successor,) = cluster.others(leader)
            with planted("alerts.start", successor), planted("alerts.task", successor):
                successor.wait_for_log("planted fault alerts.start")
                next_minute = int(cluster.time() + 5) // 60 + 1  # the start may have been slow
                cluster.sleep_until(next_minute, -0.5)
                leader.power_off()
                successor.wait_for_log("scheduled jobs may not have run")
            until(lambda: lines_with("may not have run", received), "the alert arrives")
