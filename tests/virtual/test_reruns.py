"""`LEADER_RERUN`: which interrupted runs start again, and when."""

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.harness.machine import LAUNCHER_CRONTAB
from tests.virtual.job_helpers import (
    forecast,
    guarded_crontab,
    programs,
    recent,
    start_counts,
    stop_services_until,
)

RERUN = "LEADER_RERUN=30m"


def start_dump(cluster, names, duration_s=20, lock="LEADER_LOCK=db", **others):
    """Start the run of 01:57, and return its program and its machine."""
    (dump,) = programs(cluster, dump=duration_s)
    crontab = guarded_crontab(dump=(57, f"{RERUN} {lock} LEADER_OVERLAP=skip"), **others)
    cluster.start(crontab, names, launcher=True)
    cluster.wait_until("01:57:05")
    return dump, cluster.leader()


def reboot(machine) -> None:
    """Cut a machine's power, and restore it."""
    machine.power_off()
    machine.boot()


@pytest.mark.stage("everyday", feature="retries and reruns")
def test_next_leader_repeats_a_chain_after_two_minutes_of_silence(cluster):
    """A child that is due meanwhile waits for the rerun. An interrupted one needs the setting itself."""
    needs = "LEADER_NEEDS=dump"
    dump, node = start_dump(
        cluster, TWO_NODES, lock="", upload=(57, f"{RERUN} {needs}"), lost=(57, needs), mail=(58, needs)
    )
    node.power_off()
    cluster.wait_until("01:59")
    assert forecast(cluster.leader(), "dump") == f"waits: it may still be running on {node.name}"
    cluster.wait_until("02:00:40")
    assert [(start.tick, start.minute) for start in dump.starts] == [("01:57", "01:57"), ("01:57", "02:00")]
    assert start_counts(cluster, "upload", "lost", "mail") == {"upload": 1, "lost": 0, "mail": 1}
    for child in ("upload", "mail"):
        assert cluster.job(child).starts[0].at_ms >= dump.starts[1].at_ms + 20_000


def test_short_partition_causes_no_rerun(cluster):
    """The run looks interrupted for a minute."""
    dump, node = start_dump(cluster, TWO_NODES, 200)
    node.cut_links()
    cluster.wait_until("01:58:45")
    node.repair_links()
    cluster.wait_until("02:00:30")
    assert (len(dump.starts), recent(node, "dump")) == (1, ["done"])


def test_run_is_repeated_after_a_loss_of_all_data_but_only_once(cluster):
    """The node's own record of the first start does not count against the rerun."""
    dump, node = start_dump(cluster, ONE_NODE)
    for server in cluster.servers[1:]:
        server.start()
    reboot(node)
    cluster.wait_for(lambda: len(dump.starts) == 2, within_s=130)
    cluster.wait(seconds=5)
    reboot(node)
    cluster.wait(minutes=2.5)
    assert recent(node, "dump") == ["interrupted", "interrupted"]
    assert (len(dump.starts), forecast(node, "dump")) == (2, "")


@pytest.mark.parametrize("change", ["clear", "disable", "remove the setting"])
def test_operator_cancels_a_rerun(cluster, change):
    """With only LEADER_CATCH_UP the launcher calls the line, but its guard is refused."""
    dump, node = start_dump(cluster, ONE_NODE)
    reboot(node)
    cluster.wait_until("01:57:40")
    if change == "remove the setting":
        cluster.write_crontab(guarded_crontab(dump=(57, "LEADER_CATCH_UP=30m")))
    else:
        node.output_of(f"leader job {change} dump")
    cluster.wait_until("01:59:30")
    assert len(dump.starts) == 1


def test_late_child_does_not_hold_up_its_parents_later_run(cluster):
    """Late runs start in due order, and the child was due ten minutes before its parent's latest miss."""
    crontab = guarded_crontab(dump=("57,7", RERUN), upload=(57, f"{RERUN} LEADER_NEEDS=dump"))
    cluster.start(crontab, ONE_NODE, launcher=True)
    cluster.wait_until("01:56:40")
    stop_services_until(cluster, "02:08:10")
    cluster.wait_for(lambda: cluster.job("upload").starts, within_s=360)
    assert [start.tick for start in cluster.job("dump").starts] == ["02:07"]


@pytest.mark.parametrize("seconds", [15, 100], ids=["still stored as running", "stored as interrupted"])
def test_stop_cancels_a_pending_rerun_and_says_so(cluster, seconds):
    """A second stop has nothing left to do."""
    dump, node = start_dump(cluster, TWO_NODES)
    node.power_off()
    cluster.wait(seconds=seconds)
    leader = cluster.leader()
    assert leader.output_of("leader job stop dump").splitlines() == [
        "dump is stopped",
        f"leader: the run of 2026-01-14T01:57:01Z on {node} was interrupted, and its rerun is cancelled",
    ]
    assert leader.output_of("leader job stop dump") == "dump is not running\n"
    cluster.wait_until("02:01:10")
    assert len(dump.starts) == 1
    assert "it will not be repeated" in cluster.alerts.received[-1].text


def test_stop_leaves_a_pending_late_start_and_names_clear(cluster):
    """The launcher is installed only afterwards."""
    cluster.start(guarded_crontab(dump=(57, RERUN)), ONE_NODE)
    node = cluster.leader()
    cluster.wait_until("01:56:40")
    stop_services_until(cluster, "01:59:10")
    cluster.wait_for(lambda: forecast(node, "dump"), within_s=180, step_s=10)
    assert "may still start late: `leader job clear dump`" in node.output_of("leader job stop dump")
    node.write_crontab(LAUNCHER_CRONTAB, "launcher")
    cluster.wait_for(lambda: cluster.job("dump").starts, within_s=150)
