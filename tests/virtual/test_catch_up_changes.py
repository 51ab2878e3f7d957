"""A daily job starts at most once across a rename, a stale cron, a change of the clocks and new servers."""

from datetime import date

import pytest

from tests.simulation.deploy_mutants import TRUSTS_THE_SCAN
from tests.support.node import CLUSTER
from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.catch_up_steps import LAUNCH, call_late, daily, miss_runs, remove_stamps
from tests.virtual.harness.mutants import mutated
from tests.virtual.job_helpers import (
    UNDECIDED,
    forecast,
    recent,
    start_counts,
    stop_majority_until,
    stop_services_until,
)

OLD_LINE, NEW_LINE = (daily("backup").replace("=backup", f"={name}") for name in ("old-name", "new-name"))


def test_job_that_is_renamed_and_moved_in_a_slow_rollout_starts_once(cluster):
    """The follower has the new line long before the run. The leader gets it after running the old one."""
    cluster.start(OLD_LINE.replace("0 2 *", "57 1 *"), TWO_NODES, launcher=True)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.write_crontab(NEW_LINE)
    cluster.wait_until("02:00:50")
    leader.write_crontab(NEW_LINE)
    cluster.wait_for(lambda: recent(leader, "new-name") == ["missed"], within_s=900, step_s=30)
    cluster.wait(minutes=2)
    assert forecast(follower, "new-name").startswith("stays-missed: its line is new or changed")
    assert call_late(cluster, "new-name") == UNDECIDED
    assert (cluster.job("backup").minutes, cluster.job("new-name").starts) == (["01:57"], [])


def rename_unnoticed_by_cron(cluster) -> None:
    """Rename the job in a file that keeps its mtime, and wait until well after the run."""
    cluster.start(OLD_LINE, ONE_NODE, launcher=True)
    cluster.write_crontab(NEW_LINE, keep_mtime=True)
    cluster.wait_until("02:14:30")


def test_cron_that_keeps_an_old_table_causes_no_second_start(cluster):
    """Cron starts the job under its old name, so the new name looks missed."""
    rename_unnoticed_by_cron(cluster)
    machine = cluster.leader()
    assert (recent(machine, "old-name"), recent(machine, "new-name")) == (["done"], ["missed"])
    assert forecast(machine, "new-name").startswith("stays-missed: cron on web1 may not have reloaded")
    assert any("/etc/cron.d/jobs" in sent.text for sent in cluster.alerts.received)
    machine.cron.restart()
    cluster.wait(minutes=2)
    assert cluster.job("backup").minutes == ["02:00"]


@pytest.mark.stage("accident")
def test_old_table_causes_a_second_start_if_the_agent_trusts_its_scan(cluster):
    """So the story above depends on the rule."""
    with mutated(TRUSTS_THE_SCAN.file, TRUSTS_THE_SCAN.old, TRUSTS_THE_SCAN.new):
        rename_unnoticed_by_cron(cluster)
    assert [start.tick for start in cluster.job("backup").starts] == ["02:00", "02:00"]


def on_april_4(time: str) -> str:
    """Return a UTC time of that day. At 16:00, Sydney's clocks go back from 3:00 to 2:00."""
    hours, _, rest = time.partition(":")
    return f"{(date(2026, 4, 4) - date(2026, 1, 14)).days * 24 + int(hours)}:{rest}"


@pytest.mark.stage("accident")
def test_runs_around_the_end_of_summer_time_start_once(cluster):
    """Cron is restarted between the runs, and therefore calls a line again in the repeated hour.

    job       due    first pass   second pass
    before    1:59   missed
    repeated  2:10   missed       not called
    retaken   2:20   missed       started
    finished  2:30   started      missed
    """
    times = {"before": "59 1", "repeated": "10 2", "retaken": "20 2", "finished": "30 2"}
    cluster.start("".join(daily(job, at=at) for job, at in times.items()), ONE_NODE, launcher=True)
    (machine,) = cluster.machines
    machine.cron.time_zone = "Australia/Sydney"
    stop_services_until(cluster, on_april_4("14:50"))
    cluster.wait(minutes=1.5)

    def let_cron_call(minute: str, *, has_majority: bool) -> None:
        stop_services_until(cluster, on_april_4(f"{minute}:-30"))
        cluster.wait(seconds=20)
        if not has_majority:
            stop_majority_until(cluster, on_april_4(f"{minute}:45"))
        cluster.wait_until(on_april_4(f"{minute}:90"))

    for minute in ("14:59", "15:10", "15:20"):
        let_cron_call(minute, has_majority=False)
    for minute in ("15:30", "16:20"):
        let_cron_call(minute, has_majority=True)
    let_cron_call("16:30", has_majority=False)
    assert forecast(machine, "before").startswith("waits: a clock was changed")
    assert start_counts(cluster, *times) == {"before": 0, "repeated": 0, "retaken": 1, "finished": 1}

    stop_services_until(cluster, on_april_4("19:01"))
    cluster.wait(minutes=3.5)
    remove_stamps(machine)
    machine.output_of(LAUNCH)
    assert start_counts(cluster, *times) == dict.fromkeys(times, 1)


@pytest.mark.stage("accident")
@pytest.mark.parametrize("server_count", [6])
def test_missed_runs_start_once_after_all_servers_are_replaced(cluster):
    """Before `leader quorum --set`, early starts late and backup is missed. During it, joint is missed."""
    cluster.start(daily("early") + daily("backup", at="20 2") + daily("joint", at="40 2"), TWO_NODES)
    web1, web2 = cluster.machines
    miss_runs(cluster)
    cluster.leader().output_of(LAUNCH)
    stop_services_until(cluster, "02:30")
    cluster.wait(minutes=1.5)
    assert (recent(web1, "early"), recent(web1, "backup")) == (["done"], ["missed"])

    old, new = cluster.servers[:3], cluster.servers[3:]
    set_servers = f"leader quorum --set {' '.join(server.url for server in new)}"
    assert "run the same command on web2" in web1.run(set_servers).output
    stop_services_until(cluster, "02:50")
    cluster.wait(minutes=1.5)
    assert "run the same command on web1" in web2.run(set_servers).output
    web1.output_of(set_servers)
    for server in old:
        server.kill()

    # The new servers' data epochs are younger than both runs, so each node's start report is needed.
    for _ in range(2):
        cluster.wait(minutes=1)
        remove_stamps(cluster.leader())
        cluster.leader().output_of(LAUNCH)
        assert set(start_counts(cluster, "early", "backup", "joint").values()) == {1}
    for path in ("owed-lines/default", "start-reports/web1", "history/early:default"):
        assert new[0].execute("HEXISTS", f"leader:{CLUSTER}:records", path) == ":1\r\n"


@pytest.mark.parametrize("server_count", [6])
def test_run_that_waits_for_a_forgotten_node_offers_a_manual_run(cluster):
    """The new servers cannot rule out that the node started it. Later runs do not wait for that node."""
    cluster.start(daily("backup") + daily("report", at="20 2"), TWO_NODES, launcher=True)
    cluster.wait_until("01:57")
    gone, (node,) = cluster.leader(), cluster.followers()
    gone.cron.stop()
    gone.agent.kill()
    node.cron.stop()
    cluster.wait_until("02:03")
    new_servers = " ".join(server.url for server in cluster.servers[3:])
    node.output_of(f"leader quorum --set {new_servers} --forget {gone}")
    node.cron.start()
    cluster.wait_until("02:18")
    assert start_counts(cluster, "backup") == {"backup": 0}
    assert forecast(node, "backup") == (
        f"waits: the Redis servers have lost data or the quorum was changed, and {gone} may have started it, "
        f"so {gone} must come back first; to start it anyway, use leader job run backup"
    )
    node.output_of("leader job run backup")

    node.cron.stop()
    cluster.wait_until("02:22")
    for server in cluster.servers[3:]:
        server.kill()
        server.start()
    node.cron.start()
    cluster.wait_until("02:27")
    assert start_counts(cluster, "backup", "report") == {"backup": 1, "report": 1}
    assert forecast(node, "backup") == ""
