"""Each kind of alert, from real agents to a local receiver: one alert and one recovery."""

import json
import signal
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from leader.api.run_reporting import JobRunLivenessConnection, report_end
from leader.api.transport import send_request
from leader.base.clock import MINUTE_NS, now_ns
from tests.e2e.released import install_release
from tests.integration.long_leases import seed_released_lease
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.cron_cluster import CronCluster, cron_cluster, needs_cron_cluster
from tests.support.inventories import CrontabTree, inventory_of
from tests.support.job_api import claim, operate, request, run_job
from tests.support.polling import NS_PER_S, always, until
from tests.support.receivers import Receiver, receiver, start_with_short_minutes
from tests.support.schemas import check

pytestmark = [pytest.mark.needs("curl"), pytest.mark.timeout(300)]
RARE = "0 0 29 2 * root leader once rare -- true\n"


@pytest.fixture
def pager() -> Iterator[Receiver]:
    """Provide a receiver."""
    with receiver() as started:
        yield started


def jobs_section(pager: Receiver) -> str:
    """Return the configuration that sends to a receiver."""
    command = f'curl -fsS --data-raw "$LEADER_TEXT" {pager.url}'
    return f"[jobs]\non_trouble = {json.dumps([command])}\n"


@pytest.fixture
def cluster(pager: Receiver) -> Iterator[Cluster]:
    """Provide three Redis servers and no nodes yet."""
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, "4s", more=jobs_section(pager)), "", quorum) as started,
    ):
        yield started


@pytest.fixture
def machines(pager: Receiver) -> Iterator[CronCluster]:
    """Provide two booted machines with a crontab."""
    with cron_cluster(RARE, "ab", lease="4s", more=jobs_section(pager)) as booted:
        yield booted


def start(cluster: Cluster, names: str = "ab", minute_s: float = 1, *, reports_outages: bool = False) -> Node:
    """Start these agents, with their cron daemons if any, and return the leader."""
    for name in names:
        node = cluster.nodes.get(name) or cluster.add(name)
        if isinstance(cluster, CronCluster) and not node.cron_runs:
            node.start_cron()
        start_with_short_minutes(node, minute_s, reports_outages=reports_outages)
    return cluster.settle()


def expect(pager: Receiver, *texts: str) -> None:
    """Wait for exactly one line with each text and no others, and consume them."""

    def lines() -> list[str]:
        # Whether a refusing receiver lasts long enough for this alert depends on the machine's load.
        return [line for line in "\n".join(pager.heard).splitlines() if "cannot be delivered" not in line]

    until(lambda: len(lines()) >= len(texts), f"{texts} arrive", 90)

    def has_only_expected_lines() -> bool:
        received = lines()
        assert [sum(text in line for line in received) for text in texts] == [1] * len(texts), received
        assert len(received) == len(texts), received
        return True

    always(has_only_expected_lines, f"nothing but {texts} arrives", 2)
    pager.heard.clear()


def metrics(node: Node) -> str:
    """Scrape a node."""
    return send_request(str(node.socket), "/metrics", now_ns() + MINUTE_NS)[1].decode()


def test_problems_route_health_metrics_and_notifications_agree(cluster: Cluster, pager: Receiver) -> None:
    """Clearing a job ends its problem in all of them."""
    seed_released_lease(cluster.quorum)
    # A call without a gap has one attempt, which times out after a tenth of the lease.
    cluster.settings = replace(cluster.settings, lease="10s")
    node, labels = start(cluster, "a"), '{election="default",leader_job="pay"}'
    run_job(node, "pay")
    run_job(node, "pay", 3)
    expect(pager, ": leader jobs pay")
    check(request(node, "/v1/problems")[1], "problems")
    until(
        lambda: "WARNING - job pay failed on a with exit code 3" in node.run("health").output, "health warns"
    )
    assert 'leader_problems{kind="failed"} 1' in metrics(node)
    for name in ("last_success_timestamp_seconds", "last_duration_seconds", "skipped_runs_total"):
        assert f"leader_job_{name}{labels}" in metrics(node)
    operate(node, "pay", "clear")
    expect(pager, "pay was cleared")
    assert f"leader_job_in_trouble{labels} 0" in metrics(node)
    assert "pay" not in node.run("health").output


def test_config_test_alert_reports_success_and_failure(cluster: Cluster, pager: Receiver) -> None:
    """It needs no leader."""
    node = cluster.add("a")
    node.start()
    assert node.run("config", "test-alert").code == 0
    assert request(node, "/v1/test-alert")[0] == 405
    assert [text[:17] for text in pager.heard] == ["test alert from a"]
    pager.status = 500
    failed = node.run("config", "test-alert")
    assert (failed.code, "command 1 exited with 22: curl" in failed.output) == (1, True)
    node.configure(replace(node.settings, more=""))
    node.reload()
    assert request(node, "/v1/test-alert", {})[0] == 409


def test_failure_points_to_job_logs_only_if_output_is_stored(cluster: Cluster, pager: Receiver) -> None:
    """A command that redirects its output leaves nothing to show."""
    seed_released_lease(cluster.quorum)
    cluster.settings = replace(
        cluster.settings, lease="10s", more=f"{cluster.settings.more}keep_output = true"
    )
    node = start(cluster, "a")
    for job, redirection in (("printed", ""), ("logged", f">> {cluster.directory}/log 2>&1")):
        assert node.run("once", job, "--", "sh", "-c", f"(echo broken; exit 3) {redirection}").code == 3
    expect(pager, ": leader job logs printed", ": leader jobs logged")


def test_machine_that_was_shut_down_is_reported_by_its_node_name(cluster: Cluster, pager: Receiver) -> None:
    """Its agent has deregistered, so the status no longer lists it."""
    seed_released_lease(cluster.quorum)
    (follower,) = cluster.others(start(cluster))
    follower.stop()
    cluster.quorum.kill(0)
    until(lambda: "(no spare leader; 2 of 3 Redis servers)" in str(pager.heard), "the alert arrives", 90)
    assert f"{follower} is down, and Redis server " in str(pager.heard)


@pytest.mark.slow
def test_stopped_interrupted_and_stuck_runs_raise_and_resolve_alerts(
    cluster: Cluster, pager: Receiver
) -> None:
    """The stopped run was overtaken by a success."""
    leader = start(cluster)
    began_ns = now_ns()
    _, run = claim(leader, "slow")
    run_job(leader, "slow")
    # The recorded end is the call's time plus the duration, without the claim's.
    # It must be later than the successful run's call.
    time.sleep((now_ns() - began_ns) / NS_PER_S)
    report_end(run, "stopped", 75)
    claim(leader, "abandoned")
    expect(pager, "slow was stopped", "abandoned was interrupted")
    for job in ("slow", "abandoned", "sync"):
        run_job(leader, job)
    expect(pager, "slow has recovered", "abandoned has recovered")
    _, run = claim(leader, "sync", overlap="skip")
    with closing(JobRunLivenessConnection(run)) as connection:
        connection.maintain()
        assert [run_job(leader, "sync", overlap="skip") for _ in range(3)] == ["overlaps"] * 3
        expect(pager, "sync is stuck")
        report_end(run, "done", 0)
    expect(pager, "sync is no longer stuck")


@pytest.mark.slow
def test_server_outage_and_differing_settings_raise_and_resolve_alerts(
    cluster: Cluster, pager: Receiver
) -> None:
    """A leader without `on_trouble` silences nothing."""
    leader = start(cluster)
    cluster.quorum.kill(0)
    expect(pager, "Redis server")
    cluster.quorum.restart(0, keep_data=False)
    expect(pager, "resolved: Redis server")
    with cluster.added("c", replace(cluster.settings, more="")) as silent:
        start(cluster, "c")
        assert leader.run("step-down", "--to", "c").code == 0
        run_job(silent, "pay", 1)
        expect(pager, "pay failed on c", "settings differ between (a, b) and (c)")
    expect(pager, "resolved: the [jobs] settings")


@pytest.mark.slow
def test_alert_says_that_a_job_did_not_start_if_its_start_cannot_be_saved(
    cluster: Cluster, pager: Receiver, tmp_path: Path
) -> None:
    """A directory takes the place of the file of starts. An interrupted job might have done its work."""
    cluster.settings = replace(cluster.settings, lease="10s")  # the call must find the node leading
    node, marker = cluster.add("a"), tmp_path / "started"
    node.environment["LEADER_CRON_ROOT"] = str(tmp_path)
    line = f"0 0 29 2 * root leader once pay --catch-up 1h --socket {node.socket} -- true\n"
    CrontabTree(tmp_path).write(line)
    start(cluster, "a")
    (starts,) = until(lambda: list(node.state.glob("starts-*.json")), "the agent saves the job's starts")
    starts.unlink()
    starts.mkdir()
    assert node.run("once", "pay", "--", "touch", str(marker)).code == 75
    # There are other alerts too, since the node has a crontab but no cron.
    until(lambda: "pay was not started on a because" in str(pager.heard), "the alert names the cause", 90)
    assert "unsaved-start" in node.run("jobs", "pay").output
    assert not marker.exists()


@pytest.mark.slow
def test_missing_leader_and_lost_majority_raise_and_resolve_alerts(cluster: Cluster, pager: Receiver) -> None:
    """Without Redis, three of four nodes report."""
    start(cluster, "abcd", 12, reports_outages=True)
    for action, text in (("pause", "nobody leads default"), ("resume", "resolved: nobody leads")):
        for node in cluster.nodes.values():
            node.run(action)
        expect(pager, text)
    for index in range(3):
        cluster.quorum.kill(index)
    expect(pager, *(f"{name} reports: no majority" for name in "acd"))
    for index in range(3):
        cluster.quorum.restart(index, keep_data=False)
    expect(pager, *(f"resolved: {name} reports" for name in "acd"))


@pytest.mark.slow
def test_undelivered_alert_survives_later_runs_reboot_and_node_replacement(
    cluster: Cluster, pager: Receiver
) -> None:
    """Once it is delivered, a restart does not repeat it. A corrupt file is reported."""
    node, pager.status = start(cluster, "a"), 500
    for code in (3, *[0] * 15):
        run_job(node, "pay", code)
    until(lambda: pager.refused > 2, "a retry after the backoff fails")
    node.kill()
    for index in range(3):
        cluster.quorum.restart(index, keep_data=False)
    start(cluster)
    cluster.remove(node)
    pager.status = 200
    expect(pager, "pay failed on a with exit code 3")
    cluster.nodes["b"].stop()
    (cluster.nodes["b"].state / "records-test.log").write_text("garbage\n")
    start(cluster, "b")
    expect(pager, "is corrupt")


@pytest.mark.slow
@pytest.mark.needs("git")
def test_health_and_test_alert_handle_a_released_agent(cluster: Cluster, tmp_path: Path) -> None:
    """`leader health` applies the problem rules itself."""
    node = cluster.add("a")
    current, node.program = node.program, install_release(tmp_path, "c08ba84").command
    node.start()
    node.program = current
    cluster.wait_for_leader()
    assert node.run("health").code == 0
    run_job(node, "pay", 3)
    assert "WARNING - job pay failed on a" in node.run("health").output
    assert "older version" in node.run("config", "test-alert").stderr


@pytest.mark.slow
@needs_cron_cluster
def test_cron_and_crontab_problems_raise_and_resolve_alerts(machines: CronCluster, pager: Receiver) -> None:
    """A manual call on a follower raises no alert."""
    machines.skip_to_minute(50)
    (follower,) = machines.others(start(machines))
    assert inventory_of(follower)["lines"][0]["predictable"]
    assert "leader_job_next_run_timestamp_seconds{" in metrics(follower)
    assert follower.run("once", "rare", "--wait", "0s", "--", "true").code == 75
    follower.stop_cron()
    expect(pager, f"cron is not running on {follower}")
    follower.start_cron()
    expect(pager, "resolved: cron is not running")
    follower.write_crontab(RARE.replace("rare", "extra"), "more")
    follower.write_crontab(RARE.replace("rare", "ignored"), "ignored.cron")
    expect(pager, "crontabs differ between (a) and (b) for extra", "/etc/cron.d/ignored.cron")
    assert "ignored.cron" in machines.leader().run("health").output
    follower.remove_crontab("more")
    follower.remove_crontab("ignored.cron")
    expect(pager, "resolved: the crontabs differ", f"resolved: on {follower}, cron ignores a crontab")
    for node in machines.nodes.values():
        node.remove_crontab()
    expect(pager, "no node has a guarded crontab line")


@pytest.mark.slow
@needs_cron_cluster
def test_hung_cron_on_all_nodes_raises_leader_and_missed_run_alerts(
    machines: CronCluster, pager: Receiver
) -> None:
    """The leader keeps leading, because no node can replace it."""
    # After Redis timeouts on the leader, the follower sends too. A longer lease has longer timeouts.
    machines.settings = replace(machines.settings, lease="10s")
    minute = machines.skip_to_minute(40)
    for node in machines.nodes.values():
        node.configure(machines.settings)
        node.write_crontab(f"{minute % 60} * * * * root leader once hourly -- true\n")
    leader = start(machines)
    machines.others(leader)[0].client(5).pause()  # or it could take over before its own fault is known
    for node in machines.nodes.values():
        node.signal_cron(signal.SIGSTOP)
    expect(pager, f"{leader} still leads default")
    assert leader.run("health").code == 2
    machines.sleep_until(minute + 2)
    until(lambda: "(/etc/cron.d/jobs:1)" in str(pager.heard), "the line is named")
    expect(pager, f"hourly was missed while {leader} led (cron on {leader} did not start")
    leader.signal_cron(signal.SIGCONT)  # it makes up for the minutes that it slept through
    expect(pager, "hourly has recovered", "resolved: cron on")


@pytest.mark.slow
@needs_cron_cluster
def test_possibly_missed_is_leader_line_is_notified_once(machines: CronCluster, pager: Receiver) -> None:
    """The leader dies just before an `is-leader` line is due."""
    minute = machines.skip_to_minute(30)
    for node in machines.nodes.values():
        node.write_crontab("* * * * * root leader is-leader && true\n")
    leader = start(machines)
    machines.sleep_until(minute, -0.5)
    leader.power_off()
    expect(pager, "may not have run")
    assert "may not have run" not in machines.leader().run("health").output


@pytest.mark.slow
@needs_cron_cluster
def test_each_cron_restart_that_loses_a_run_is_notified(machines: CronCluster, pager: Receiver) -> None:
    """Both happen within one term."""
    minute = machines.skip_to_minute(30)
    for node in machines.nodes.values():
        node.write_crontab("* * * * * root leader is-leader && true\n")
    leader = start(machines)
    for due in (minute, minute + 1):
        machines.sleep_until(due, -0.5)
        leader.stop_cron()
        machines.sleep_until(due, 0.2)
        leader.start_cron()
        expect(pager, f"may not have run: cron on the leader {leader} was not running")
