"""`leader is-leader && job` under real cron, around planned hand-overs and crashes."""

import signal
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest

from leader.api.queries import fetch_document
from tests.e2e.timeouts import LONG_TIMEOUT
from tests.support.cron_cluster import (
    MINUTE_S,
    CronCluster,
    CronNode,
    cron_cluster,
    needs_cron_cluster,
)
from tests.support.polling import until
from tests.support.schemas import check

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.timeout(180)]
CRONTAB = "* * * * * root leader is-leader && record job\n"
WINDOW_END_S = 10
WAITING = "the hand-over waits until"
EVENT = "scheduled jobs may not have run"


@pytest.fixture
def cluster() -> Iterator[CronCluster]:
    """Two nodes that are not started yet."""
    with cron_cluster(CRONTAB, "ab", lease="6s") as nodes:
        yield nodes


def start(cluster: CronCluster, offset_s: float) -> tuple[CronNode, int]:
    """Start the cluster, and return its leader and a minute at this offset from that minute."""
    cluster.start(22)
    for node in cluster.nodes.values():
        node.wait_for_log("crontabs scanned")
    minute = int((cluster.time() - min(0, offset_s)) // MINUTE_S) + 1
    cluster.sleep_until(minute, offset_s)
    return cluster.nodes[cluster.wait_for_leader().name], minute


def reports(node: CronNode) -> list[dict[str, Any]]:
    """Return the node's reports of uncertain runs."""
    document = fetch_document(node.client(5), "/v1/uncertain-runs")
    check(document, "uncertain-runs")
    return list(document["reports"])


@pytest.mark.parametrize("command", ["stop", "step-down", "step-down --drain"])
def test_planned_handover_waits_for_due_cron_line(cluster: CronCluster, command: str) -> None:
    """The old leader runs the line, and no uncertain run is reported."""
    leader, minute = start(cluster, -2.5)
    if command == "stop":
        assert leader.stop() == 0
    else:
        ended = leader.run(*command.split())
        assert ended.code == 0
        assert "/etc/cron.d/jobs:1 is due now" in ended.stderr
    assert cluster.time() >= minute * MINUTE_S + WINDOW_END_S
    cluster.wait_for_leader(other_than=leader)
    leader.stop_cron()  # as for maintenance
    cluster.sleep_until(minute, 20)
    assert [run.node for run in cluster.runs("job") if run.minute == minute] == [leader.name]
    assert not any(reports(node) for node in cluster.nodes.values() if node.runs)


INTERRUPTIONS: dict[str, Callable[[CronNode], object]] = {
    "pause": lambda node: node.client(5).pause(),
    "force": lambda node: node.client(5).step_down(force=True),
    "timeout": lambda node: node.client(5).step_down(timeout=0),
    "second signal": lambda node: node.signal(signal.SIGTERM),
    "cron stops": CronNode.stop_cron,
}


@pytest.mark.parametrize("interruption", INTERRUPTIONS)
def test_handover_wait_for_due_line_can_be_interrupted(cluster: CronCluster, interruption: str) -> None:
    """The stopping agent is gone before the window closes."""
    leader, minute = start(cluster, -2.9)
    leader.signal(signal.SIGTERM)
    leader.wait_for_log(WAITING)
    INTERRUPTIONS[interruption](leader)
    leader.wait()
    assert cluster.time() < minute * MINUTE_S + WINDOW_END_S


def test_preemption_waits_for_due_cron_line(cluster: CronCluster) -> None:
    """The preferred node becomes eligible just as the window opens."""
    leader, preferred = cluster.nodes.values()
    more = 'preempt = true\npreempt_delay = "1s"'
    leader.configure(replace(cluster.settings, lease="3s", elections={"default": 50}, more=more))
    preferred.configure(replace(cluster.settings, lease="3s"))
    cluster.start(25)
    preferred.client(5).pause()
    until(leader.leads, "the other node leads")
    leader.wait_for_log("crontabs scanned")
    minute = int((cluster.time() + 3) // MINUTE_S) + 1
    cluster.sleep_until(minute, -3)
    preferred.client(5).resume()
    until(preferred.leads, "the preferred node takes over")
    assert cluster.time() >= minute * MINUTE_S + WINDOW_END_S
    until(lambda: minute in [run.minute for run in cluster.runs("job")], "the job records its run")
    assert [run.node for run in cluster.runs("job") if run.minute == minute] == [leader.name]


def test_run_lost_to_leader_crash_is_reported_once(cluster: CronCluster) -> None:
    """Both surviving nodes show it, also after a restart; only the successor publishes the event."""
    cluster.add("c").write_crontab(CRONTAB)
    leader, _ = start(cluster, -0.2)
    leader.power_off()
    successor = cluster.wait_for_leader(other_than=leader)
    for node in cluster.others(leader):
        (report,) = until(lambda node=node: reports(node), f"{node} reports the run")
        assert (report["previous"], report["successor"]) == (leader.name, successor.name)
    successor.wait_for_log(EVENT)
    successor.reload()
    assert "(/etc/cron.d/jobs:1) may not have run" in successor.run("history", *LONG_TIMEOUT).output
    assert successor.log().count(EVENT) == cluster.logs().count(EVENT) == 1


@pytest.mark.parametrize("stop", [CronNode.kill, CronNode.stop])
def test_run_due_while_all_agents_were_down_is_reported(
    cluster: CronCluster, stop: Callable[..., object]
) -> None:
    """The last leader remembers until when it led, whether it resumes its term or wins a new one."""
    leader = cluster.start(55)
    until((leader.state / "uncertain-runs.json").exists, "the leader saves its state")
    for node in (*cluster.others(leader), leader):
        stop(node)
    cluster.skip_to_minute(1)
    cluster.skip_to_minute(50)
    leader.start()
    leader.wait_for_log(EVENT)


@pytest.mark.parametrize(
    ("fault", "since_s", "until_s", "cause"),
    [
        pytest.param(CronNode.stop_cron, -0.3, 0.2, "was not running", id="restart across the minute"),
        pytest.param(CronNode.remove_crontab, -2, 4, "had no crontab", id="reinstalled crontab"),
        pytest.param(CronNode.stop_cron, -6, -4, "", id="restart in time"),
    ],
)
def test_run_lost_to_brief_cron_interruption_is_reported(cluster, fault, since_s, until_s, cause):
    """The interruption hits both nodes. The leader stays, and only its interruption matters."""
    leader, minute = start(cluster, -6)
    cluster.sleep_until(minute, since_s)
    for node in cluster.nodes.values():
        fault(node)
    cluster.sleep_until(minute, until_s)
    for node in cluster.nodes.values():
        if node.cron_runs:
            node.write_crontab(CRONTAB)
        else:
            node.start_cron()
    cluster.sleep_until(minute, 12)
    if cause:
        (report,) = until(lambda: reports(leader), "the leader reports the run")
        leader.wait_for_log(EVENT)
        assert (
            f"(/etc/cron.d/jobs:1) may not have run: cron on the leader {leader} {cause}" in report["message"]
        )
    runs = [run for run in cluster.runs("job") if run.minute == minute]
    assert (len(runs), cluster.logs().count(EVENT)) == ((0, 1) if cause else (1, 0))
    assert leader.leads()


def test_run_due_during_redis_outage_is_reported(cluster: CronCluster) -> None:
    """The node that leads afterwards reports it."""
    _, minute = start(cluster, -6)
    assert cluster.quorum is not None
    for index in range(2):
        cluster.quorum.hang(index)
    cluster.sleep_until(minute, 6)
    for index in range(2):
        cluster.quorum.resume(index)
    cluster.wait_for_leader().wait_for_log(EVENT)
    assert minute not in [run.minute for run in cluster.runs("job")]


def test_follower_downtime_and_corrupt_state_file_cause_no_report(cluster: CronCluster) -> None:
    """The follower misses a run that the leader starts, then takes over."""
    cluster.nodes["a"].state.mkdir()
    (cluster.nodes["a"].state / "uncertain-runs.json").write_text('{"cluster": "test", "leaders": [1]}')
    leader, minute = start(cluster, -4)
    (follower,) = cluster.others(leader)
    follower.stop()
    cluster.sleep_until(minute, 4)
    follower.start()
    leader.stop()
    until(follower.leads, "the follower takes over")
    until(lambda: follower.log().count("crontabs scanned") >= 2, "the follower has scanned again")
    assert follower.stop() == 0  # evaluates every pending period
    assert EVENT not in cluster.logs()
