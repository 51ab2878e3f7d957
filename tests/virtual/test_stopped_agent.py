"""The lock and the rerun of a command whose agent is stopped."""

import pytest

from tests.virtual.accidents.calls import guards
from tests.virtual.agent_views import TWO_NODES
from tests.virtual.backup_jobs import start_backup
from tests.virtual.job_helpers import programs, recent


@pytest.mark.parametrize("duration_s", [100, 450], ids=["ends meanwhile", "outlasts the stop"])
def test_lock_and_rerun_wait_for_a_stopped_agents_return(cluster, duration_s):
    """A run that is still running has not recovered."""
    holder, backup, vacuum = start_backup(cluster, duration_s=duration_s)
    holder.stop_agent()
    assert "their locks and reruns wait up to 10m for this agent's return jobs=backup" in holder.log
    cluster.wait_until("02:01:30")
    assert not vacuum.starts
    cluster.alerts.expect("backup was interrupted")
    holder.start_agent()
    cluster.wait_until("02:04:40")
    assert (len(backup.starts), recent(holder, "backup")) == (1, ["done"])
    assert vacuum.starts[0].at_ms >= backup.starts[0].process.ended_ms
    cluster.alerts.expect("backup has recovered" if duration_s == 100 else "was not interrupted after all")


def test_hold_ends_after_ten_minutes(cluster):
    """Neither a reload of the other agent nor a loss of the servers' data changes that."""
    holder, backup, vacuum = start_backup(cluster)
    holder.stop_agent()
    cluster.wait_until("02:00:20")
    cluster.leader().reload_agent()
    for server in cluster.servers:
        server.execute("DEL", "leader:test:records", "leader:test:record-stamps")
    cluster.wait_until("02:07:50")
    assert (len(backup.starts), vacuum.starts) == (1, [])
    cluster.wait_until("02:09:10")
    assert (len(backup.starts), vacuum.minutes) == (2, ["02:07"])


def test_hold_ends_in_time_for_the_reruns_deadline(cluster):
    """That is 02:03."""
    holder, backup, _ = start_backup(cluster, "LEADER_RERUN=6m")
    holder.stop_agent()
    cluster.wait_until("02:03")
    assert backup.minutes in (["01:57", "02:01"], ["01:57", "02:02"])


def shut_down(_cluster, holder):
    """Stop the agent while the command is still running, and then power off."""
    holder.shut_down()


def stop_and_forget(cluster, holder):
    """Stop the agent, and declare its node gone."""
    holder.stop_agent()
    cluster.wait(seconds=15)
    cluster.leader().output_of(f"leader forget {holder}")


def stop_after_the_guard_died(cluster, holder):
    """Stop the agent while it waits for the guard to reconnect."""
    for guard in guards(cluster, ["backup"]):
        guard.kill_tree()
    cluster.wait(seconds=1)
    holder.stop_agent()


@pytest.mark.parametrize("end", [shut_down, stop_and_forget, stop_after_the_guard_died])
def test_nothing_is_held_for_a_node_that_is_gone(cluster, end):
    """The lock is free after three leases, and the rerun starts with the launcher after two minutes."""
    holder, backup, vacuum = start_backup(cluster)
    end(cluster, holder)
    cluster.wait_until("01:58:35")
    assert vacuum.starts
    cluster.wait_until("02:01:05")
    assert len(backup.starts) == 2


def test_agents_return_ends_the_hold_of_a_rerun(cluster):
    """After a later crash, the rerun of a job without a lock starts after the usual two minutes."""
    holder, backup, _ = start_backup(cluster, "LEADER_RERUN=30m")
    holder.restart_agent()
    cluster.wait(seconds=5)
    holder.power_off()
    cluster.wait_until("02:01:05")
    assert len(backup.starts) == 2


def test_waiting_run_of_a_stopped_agent_keeps_no_place_in_its_queue(cluster):
    """Only its rerun is held."""
    _, vacuum = programs(cluster, backup=20, vacuum=1)
    cluster.start(names=TWO_NODES)
    first, (second,) = cluster.leader(), cluster.followers()
    second.begin("leader once backup --force --lock db -- backup")
    cluster.wait(seconds=2)
    first.begin("leader once index --lock db --rerun 1h -- index")
    cluster.wait(seconds=2)
    first.stop_agent()
    assert "jobs=index" in first.log
    second.begin("leader once vacuum --lock db -- vacuum")
    cluster.wait_for(lambda: vacuum.starts, within_s=40)
