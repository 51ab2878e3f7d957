"""The harness itself: what the other tests take for granted."""

import os
import time

import pytest

from leader.base.durations import SECOND_NS
from tests.virtual.harness.cron import parse_crontab
from tests.virtual.harness.mutants import mutated

MINUTELY = "* * * * * root leader once sync -- sync\n"


def test_each_guard_starts_its_job_once_per_minute_on_the_leader(cluster):
    """An unguarded line shows that all three crons run."""
    cluster.start(
        f"{MINUTELY}* * * * * root leader is-leader && report\n* * * * * root rotate\n"
        "SHELL=/usr/bin/leader-once\n*/2 * * * * root backup\n"
    )
    cluster.wait_until("01:58:30")
    assert cluster.job("sync").minutes == cluster.job("report").minutes == ["01:56", "01:57", "01:58"]
    assert cluster.job("backup").minutes == ["01:56", "01:58"]
    assert set(cluster.job("sync").nodes) == {cluster.leader().name}
    assert len(cluster.job("rotate").starts) == 9
    assert cluster.leader().run("leader health").result == 0
    cluster.alerts.expect()


@pytest.mark.parametrize(
    ("user", "file", "user_column"),
    [("root", "jobs", "root"), ("www-data", "jobs", "www-data"), ("nobody", "nobody", "")],
)
def test_plain_line_claims_as_its_user_and_runs_until_its_shell_exits(cluster, user, file, user_column):
    """The last one is in a personal crontab. The call waits for the failover, which a question would not."""
    cluster.job("report").duration_s = 20
    cluster.start()
    cluster.write_crontab(f"* * * * * {user_column} leader is-leader && report\n", file)
    cluster.wait_until("01:56:58")
    old, observer = cluster.leader(), cluster.followers()[0]
    old.agent.kill()
    cluster.wait_until("01:57:15")
    first, second = cluster.job("report").starts
    assert (first.node, second.node, second.process.user) == (old.name, cluster.leader().name, user)
    assert " running " in observer.output_of("leader jobs")
    cluster.wait_until("01:57:40")
    assert " running " not in observer.output_of("leader jobs")


def test_agent_refuses_a_job_of_an_unpermitted_user(cluster):
    """So it sees the line's user, and not the test's."""
    cluster.start(MINUTELY.replace("root", "www-data"), ["web1"])
    cluster.wait_until("01:56:30")
    assert cluster.job("sync").starts == []
    assert "user www-data may not run jobs" in cluster.leader().cron.process.output


def test_killed_agent_hands_nothing_over_so_failover_takes_a_lease(cluster):
    """Its last renewal was up to a third of the lease ago."""
    cluster.start()
    old, followers, killed_ns = cluster.leader(), cluster.followers(), cluster.wall_ns()
    old.agent.kill()
    cluster.wait_for(lambda: any(machine.leads() for machine in followers), step_s=0.1)
    assert 10 * 2 / 3 < (cluster.wall_ns() - killed_ns) / SECOND_NS < 10.5


def test_reloaded_agent_keeps_its_term_and_rebooted_one_does_not(cluster):
    """The reload passes on the socket and the locks."""
    cluster.start()
    leader = cluster.leader()
    term = leader.get("/v1/elections/default/leader")["term"]
    leader.reload_agent()
    assert leader.get("/v1/elections/default/leader")["term"] == term
    leader.power_off()
    leader.boot()
    cluster.wait(seconds=20)
    assert cluster.leader().get("/v1/elections/default/leader")["term"] > term


def test_cut_off_leader_is_replaced_and_returns_after_the_repair(cluster):
    """The job moves with the leadership."""
    cluster.start(MINUTELY)
    old = cluster.leader()
    old.cut_links()
    cluster.wait_until("01:56:30")
    assert cluster.job("sync").nodes == [cluster.leader().name] != [old.name]
    assert "no majority" in old.run("leader health").output
    old.repair_links()
    cluster.wait(seconds=15)
    assert "no majority" not in old.run("leader health").output


def test_cron_keeps_its_old_table_if_the_mtime_is_unchanged(cluster):
    """A restart makes it read the file."""
    cluster.start("* * * * * root old\n", ["web1"])
    cluster.write_crontab("* * * * * root new\n", keep_mtime=True)
    cluster.wait_until("01:56:30")
    cluster.machines[0].cron.restart()
    cluster.wait_until("01:57:30")
    assert (cluster.job("old").minutes, cluster.job("new").minutes) == (["01:56"], ["01:57"])


@pytest.mark.parametrize(
    "line", ["* * * * root x\n", "60 * * * * root x\n", "* * * * * x y\n", "@daily root x"]
)
def test_cron_rejects_a_file_with_a_bad_line(line):
    """The errors are a missing field, a value out of range, a missing user and a missing newline."""
    with pytest.raises(ValueError):  # noqa: PT011 - cron does not tell them apart
        parse_crontab(MINUTELY + line)


def test_mutation_affects_the_running_agents_and_is_undone(cluster):
    """The mutant's `is-leader` says yes on a follower."""
    cluster.start()
    follower = cluster.followers()[0]
    with mutated(
        "leader/fastpath.py", 'EXIT_NOT_LEADER, f"{node} does not', 'EXIT_LEADER, f"{node} does not'
    ):
        assert follower.leads()
    assert not follower.leads()


def test_test_code_sees_the_real_standard_library(cluster):
    """Other tests share this process."""
    real = os.environ, os.stat, time.sleep
    cluster.start()
    assert (os.environ, os.stat, time.sleep) == real
