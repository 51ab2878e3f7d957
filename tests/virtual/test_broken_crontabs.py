"""A crontab that cron ignores, or whose guard a second `SHELL=` cancels, gets one alert that says so."""

import re

import pytest

from tests.support import schemas
from tests.virtual.failover import leaders, starts

FILE, GUARD = "/etc/cron.d/jobs", "SHELL=/usr/bin/leader-once\n"
CRONTAB = f"""\
{GUARD}\
* * * * * root LEADER_JOB=sync sync
0 2 * * * root LEADER_JOB=pay LEADER_CATCH_UP=6h pay
"""
TYPO = f"{CRONTAB}*/10 * * root true\n"
SECOND_SHELL = CRONTAB.replace(GUARD, f"{GUARD}SHELL=/bin/bash\n")
BREAKS = {
    "typo": (TYPO, 0o644),
    "mode": (CRONTAB, 0o666),
    "typo in a job's own line": (CRONTAB.replace("0 2 * * *", "0 2 * *"), 0o644),
}


def start(cluster) -> None:
    """Start two machines, and let `sync` run until 01:58:30."""
    cluster.start(CRONTAB, names=("web1", "web2"), launcher=True)
    cluster.wait_until("01:58:30")


def states(machine) -> dict[str, str]:
    """Return the state of each job in `leader jobs`."""
    _, *rows = machine.output_of("leader jobs").splitlines()
    return dict(re.split(r"\s{2,}", row)[:2] for row in rows)


def missed(machine, job: str) -> int:
    """Count a job's missed runs."""
    report = machine.get("/v1/job-status")
    schemas.check(report, "job-status")
    return sum(each["recent"].count("missed") for each in report["jobs"] if each["job"] == job)


def cluster_problems(machine) -> list[str]:
    """Return the messages of the problems that concern no single job."""
    report = machine.get("/v1/problems")
    schemas.check(report, "problems")
    return [problem["message"] for problem in report["problems"] if not problem["job"]]


@pytest.mark.parametrize("fault", BREAKS)
def test_ignored_file_gets_one_alert_and_its_runs_are_missed(cluster, fault):
    """No further problem appears when the file stays broken, and nothing starts late after the repair."""
    text, mode = BREAKS[fault]
    start(cluster)
    leader = cluster.leader()
    cluster.write_crontab(text, mode=mode)
    cluster.wait_until("02:00:10")
    cluster.alerts.expect("2 jobs may not start: pay, sync")
    assert states(leader) == {"pay": "ignored", "sync": "ignored"}
    assert "ignored" in leader.request("/")[1]
    cluster.wait_until("02:03:50")
    cluster.alerts.expect("pay was missed", "sync was missed")
    cluster.wait_until("02:10:30")
    (problem,) = cluster_problems(leader)
    assert problem.startswith(f"cron on web1, web2 ignores {FILE}")
    cluster.write_crontab(CRONTAB)
    cluster.wait_until("02:14:30")
    cluster.alerts.expect(f"was: cron on web1, web2 ignores {FILE}", "sync has recovered")
    assert starts(cluster, "sync")[-4].startswith("02:11")
    assert not cluster.job("pay").starts


def test_runs_just_before_a_repair_are_missed_without_the_delay_of_a_rollout(cluster):
    """They are checked only when the lines look new."""
    start(cluster)
    cluster.wait_until("01:59:58")
    cluster.write_crontab(TYPO)
    cluster.wait_until("02:00:20")
    cluster.write_crontab(CRONTAB)
    cluster.wait_until("02:02:50")
    assert (missed(cluster.leader(), "pay"), missed(cluster.leader(), "sync")) == (1, 1)


def test_runs_of_an_ignored_file_are_missed_after_a_reboot_of_all_machines(cluster):
    """No agent has seen `pay` in a working file, and it has never run."""
    start(cluster)
    cluster.write_crontab(TYPO)
    cluster.wait(seconds=10)
    for machine in cluster.machines:
        machine.shut_down()
    for machine in cluster.machines:
        machine.boot()
    cluster.wait_until("02:04:30")
    assert missed(cluster.leader(), "pay") == 1
    assert sum(": pay, sync" in sent.text for sent in cluster.alerts.received) == 1


def test_file_that_cron_never_ran_gets_an_alert_but_no_missed_run(cluster):
    """Its job is listed all the same."""
    start(cluster)
    cluster.write_crontab(f"{GUARD}* * * * * root LEADER_JOB=new new\n", "new", mode=0o666)
    cluster.wait_until("02:03:50")
    cluster.alerts.expect("may ignore /etc/cron.d/new")
    assert states(cluster.leader()) == {"new": "ignored", "pay": "done", "sync": "done"}


def test_leader_that_ignores_its_file_hands_over_and_is_reported_as_a_follower(cluster):
    """No job stops, so the alert has the usual delay."""
    start(cluster)
    broken = cluster.leader()
    broken.write_crontab(CRONTAB, mode=0o666)
    cluster.wait_until("02:03:20")
    cluster.alerts.expect()
    assert states(cluster.leader()) == {"pay": "done", "sync": "done"}
    cluster.wait_until("02:04:30")
    (alert,) = cluster.alerts.expect(f"cron on {broken.name} may ignore {FILE}")
    assert "stopped" not in alert.text


@pytest.mark.parametrize("text", [TYPO, SECOND_SHELL], ids=["typo", "second shell"])
def test_deploy_through_a_broken_state_sends_nothing(cluster, text):
    """No run is due meanwhile."""
    start(cluster)
    cluster.write_crontab(text)
    cluster.wait(seconds=20)
    cluster.write_crontab(CRONTAB)
    cluster.wait_until("02:03:50")
    cluster.alerts.expect()


def test_second_shell_alert_names_the_jobs_that_run_on_every_node(cluster):
    """They are neither removed nor missed."""
    start(cluster)
    cluster.write_crontab(SECOND_SHELL)
    cluster.wait_until("02:04:30")
    (alert,) = cluster.alerts.expect("2 jobs now run on every node: pay, sync")
    assert re.search("failures.* are not reported", alert.text)
    assert states(cluster.leader()) == {"pay": "unguarded", "sync": "unguarded"}
    assert len(cluster_problems(cluster.leader())) == 1


def test_second_shell_for_less_than_a_minute_is_reported_if_jobs_were_due(cluster):
    """Nothing else shows that they ran twice."""
    start(cluster)
    cluster.wait_until("01:59:50")
    cluster.write_crontab(SECOND_SHELL)
    cluster.wait_until("02:00:25")
    cluster.write_crontab(CRONTAB)
    cluster.wait_until("02:03:50")
    assert len(cluster.job("pay").starts) == 2
    assert "on every node: pay, sync" in cluster.alerts.received[0].text


def test_second_shell_on_the_leader_neither_repeats_nor_misses_a_run(cluster):
    """The follower's calls go unanswered. One of them still waits when the file is repaired."""
    start(cluster)
    leader = cluster.leader()
    leader.write_crontab(SECOND_SHELL)
    cluster.wait_until("02:00:30")
    cluster.alerts.expect(f"2 jobs now run unguarded on {leader.name}: pay, sync")
    cluster.wait_until("02:11:05")
    leader.write_crontab(CRONTAB)
    cluster.wait_until("02:14:30")
    cluster.alerts.expect("was: a second SHELL=")
    assert leaders(leader) == leader.name
    assert starts(cluster, "pay") == [f"02:00 {leader.name}"]
    assert len(starts(cluster, "sync")) == len(set(starts(cluster, "sync"))) == 19
    assert missed(leader, "sync") == 0


@pytest.mark.parametrize(
    ("lines", "alert"),
    [
        ("0 3 * * * root leader once dump -- dump > /srv/shop.sql\n", "every node empties"),
        ("TENANT=eu\n0 3 * * * root bill\nTENANT=us\n0 3 * * * root bill\n", "are one job"),
    ],
    ids=["emptied file", "different variables"],
)
def test_line_that_would_lose_work_gets_one_alert_before_it_is_due(cluster, lines, alert):
    """The alert ends when the line is removed."""
    cluster.start(GUARD + lines, names=("web1", "web2"))
    cluster.wait_until("02:02")
    cluster.alerts.expect(alert)
    assert len(cluster_problems(cluster.leader())) == 1
    cluster.write_crontab(f"{GUARD}0 3 * * * root bill\n")
    cluster.wait_until("02:06")
    cluster.alerts.expect(alert)
    assert not cluster_problems(cluster.leader())


def test_jobs_that_need_each_other_are_reported_when_they_are_due(cluster):
    """The agent's scan reads each file alone, so it does not look for cycles."""
    lines = "0 2 * * * root LEADER_JOB=a LEADER_NEEDS=b a\n0 2 * * * root LEADER_JOB=b LEADER_NEEDS=a b\n"
    cluster.start(GUARD + lines, names=("web1", "web2"))
    cluster.wait_until("02:06")
    assert {problem["job"] for problem in cluster.leader().get("/v1/problems")["problems"]} & {"a", "b"}
