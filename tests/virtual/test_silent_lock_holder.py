"""The lock of a node that falls silent while its command may still be running."""

import pytest

from tests.virtual.agent_views import TWO_NODES
from tests.virtual.backup_jobs import start_backup
from tests.virtual.harness.replicas import begin_stop, start_replica
from tests.virtual.job_helpers import forecast, guarded_crontab, job_status, programs, stop_causes

LOCK = "LEADER_LOCK=db"


def lose_server_data(cluster) -> None:
    """Restart all Redis servers empty."""
    for server in cluster.servers:
        server.start()


@pytest.mark.stage("everyday", feature="locks")
def test_lock_of_a_partitioned_node_is_free_only_when_its_command_has_ended(cluster):
    """The waiting run names the holder, although that shows as interrupted."""
    holder, backup, vacuum = start_backup(cluster, LOCK, duration_s=300)
    cluster.write_crontab(guarded_crontab(backup=(57, LOCK), vacuum=(58, f"{LOCK} LEADER_SLOW_AFTER=1m")))
    holder.cut_links()
    cluster.wait_until("02:01:30")
    assert any("still waiting for backup" in sent.text for sent in cluster.alerts.received)
    holder.repair_links()
    cluster.wait_until("02:02:10")
    (start,) = vacuum.starts
    assert 0 <= start.at_ms - backup.starts[0].process.ended_ms < 1000


@pytest.mark.parametrize("loses_data", [False, True])
def test_crashed_node_keeps_its_lock_for_ten_minutes(cluster, loses_data):
    """Its rerun waits as long. A loss of the registry does not count as the node's deregistration."""
    holder, backup, vacuum = start_backup(cluster)
    holder.agent.kill()
    cluster.wait_until("01:58:20")
    if loses_data:
        lose_server_data(cluster)
    cluster.wait_until("02:07:50")
    assert (len(backup.starts), vacuum.starts) == (1, [])
    assert forecast(cluster.leader(), "backup") == f"waits: it may still be running on {holder}"
    cluster.wait_until("02:08:45")
    assert len(vacuum.starts) == 1
    cluster.wait_until("02:09:10")
    assert len(backup.starts) == (1 if loses_data else 2)


def reboot(_cluster, holder):
    """Start the machine again. Its new agent finds no guard."""
    holder.boot()


def forget(cluster, holder):
    """Declare the node gone."""
    cluster.leader().output_of(f"leader forget {holder}")


def forget_after_a_data_loss(cluster, holder):
    """Declare the node gone, although the registry no longer has it."""
    lose_server_data(cluster)
    cluster.wait(seconds=30)
    forget(cluster, holder)


@pytest.mark.parametrize("action", [reboot, forget, forget_after_a_data_loss])
def test_reboot_or_forget_frees_the_lock_of_a_crashed_machine(cluster, action):
    """Its rerun starts with the next launcher, unless the servers have lost their data."""
    holder, backup, vacuum = start_backup(cluster)
    holder.power_off()
    cluster.wait_until("02:00:10")
    assert not vacuum.starts
    action(cluster, holder)
    cluster.wait_for(lambda: vacuum.starts, within_s=20)
    cluster.wait_until("02:01:05")
    assert len(backup.starts) == (1 if action is forget_after_a_data_loss else 2)


@pytest.mark.parametrize("overlap", ["wait", "skip"])
def test_overlap_setting_loses_no_run_after_a_crash(cluster, overlap):
    """The crashed run stops counting after three leases."""
    (sync,) = programs(cluster, sync=30)
    cluster.start(guarded_crontab(sync=("*", f"LEADER_OVERLAP={overlap}")), TWO_NODES)
    cluster.wait_until("01:57:10")
    cluster.leader().power_off()
    cluster.wait_until("01:59:10")
    assert sync.minutes == ["01:56", "01:57", "01:58", "01:59"]


@pytest.mark.parametrize("is_stopping", [True, False])
def test_killed_replica_loses_its_lock_early_only_if_it_was_stopping(cluster, is_stopping):
    """A deploy kills a replica whose job outlasts the stop timeout."""
    _, vacuum = programs(cluster, backup=3600, vacuum=1)
    text = "".join(
        f"{minute} * * * * {{user}} LEADER_JOB={job} {LOCK} {job}\n"
        for minute, job in ((57, "backup"), (58, "vacuum"))
    )
    cluster.start(names=[])
    for name in "ab":
        start_replica(cluster, name, text)
    cluster.wait_until("01:57:30")
    holder = cluster.leader()
    if is_stopping:
        with pytest.raises(TimeoutError):  # the request returns only when the backup has ended
            begin_stop(holder)
    cluster.wait_until("01:58:40")
    assert not vacuum.starts
    holder.power_off()
    cluster.wait_until("01:59:20")
    assert len(vacuum.starts) == is_stopping


def test_rerun_expires_while_its_first_start_keeps_the_lock(cluster):
    """The job stays reported as interrupted."""
    holder, backup, vacuum = start_backup(cluster, f"{LOCK} LEADER_RERUN=6m")
    holder.power_off()
    cluster.wait_until("02:10:10")
    assert (len(backup.starts), len(vacuum.starts)) == (1, 1)
    assert job_status(cluster.leader(), "backup")["failure"]["state"] == "interrupted"


@pytest.mark.parametrize(("limit", "starts"), [("6m", 0), ("30m", 1)])
def test_rerun_that_waits_for_another_jobs_lock_is_cancelled_at_its_limit(cluster, limit, starts):
    """The vacuum was queued behind the backup when their node crashed. Its alert stays open."""
    _, vacuum = programs(cluster, backup=3600, vacuum=1)
    crontab = guarded_crontab(backup=(57, LOCK), vacuum=(58, f"{LOCK} LEADER_RERUN={limit}"))
    cluster.start(crontab, TWO_NODES, launcher=True)
    cluster.wait_until("01:58:10")
    cluster.leader().power_off()
    cluster.wait_until("02:03:50")
    node = cluster.leader()
    assert job_status(node, "vacuum")["running"]
    cluster.wait_until("02:11")
    assert len(vacuum.starts) == starts
    assert stop_causes(node, "vacuum") == ([] if starts else ["cancelled"])
    assert bool(job_status(node, "vacuum")["failure"]) == (not starts)
    assert any("vacuum has recovered" in sent.text for sent in cluster.alerts.received) == starts
