"""Crontab lines that have one job name and different commands."""

import pytest

from tests.virtual.agent_views import TWO_NODES

GUARD = "SHELL=/usr/bin/leader-once\n"
OLD, NEW = (f"*/5 * * * * root LEADER_JOB=mail {release}\n" for release in ("old", "new"))


@pytest.mark.parametrize(
    ("lines", "file"), [(OLD + NEW, "app"), (NEW, "app-2")], ids=["one-file", "two-files"]
)
def test_line_that_a_deploy_left_behind_alerts_until_it_is_deleted(cluster, lines, file):
    """Every run succeeds, so nothing else would show that the old release takes some of them."""
    cluster.start(GUARD, TWO_NODES)
    cluster.write_crontab(GUARD + OLD, "app")
    cluster.write_crontab(GUARD + lines, file)
    cluster.wait(minutes=8)
    (alert,) = cluster.alerts.received
    assert f"a job in /etc/cron.d/{file} loses runs" in alert.summary
    assert "do:  delete the old line" in cluster.leader().run("leader doctor").output

    cluster.write_crontab(GUARD, "app")
    cluster.write_crontab(GUARD + NEW, file)
    cluster.wait(minutes=3)
    assert "resolved" in cluster.alerts.received[-1].summary


def test_doctor_objects_to_two_applications_with_one_job_name(cluster):
    """Both jobs run, so the cluster stays healthy."""
    cluster.start(GUARD + "0 4 * * * root LEADER_JOB=backup shop\n", TWO_NODES)
    cluster.write_crontab(GUARD + "0 5 * * * root LEADER_JOB=backup blog\n", "blog")
    cluster.wait(minutes=1)
    assert "WARNING crontab-same-job" in cluster.leader().run("leader doctor").output
    assert cluster.leader().run("leader health").result == 0


@pytest.mark.parametrize(("sleep_s", "loses_runs"), [(30, False), (10, True), (50, True)])
def test_copy_behind_a_sleep_is_reported_only_if_runs_are_lost(cluster, sleep_s, loses_runs):
    """Two lines are meant to start one job twice a minute."""
    call = "leader once poll --gap 20s -- poll\n"
    cluster.job("sleep").duration_s = sleep_s
    cluster.start(f"* * * * * root {call}* * * * * root sleep {sleep_s}; {call}", TWO_NODES)
    cluster.wait_until("02:00")
    assert cluster.job("poll").minutes.count("01:58") == (1 if loses_runs else 2)
    assert ("crontab-same-job" in cluster.leader().run("leader doctor").output) == loses_runs
    assert (cluster.leader().run("leader health").result != 0) == loses_runs
