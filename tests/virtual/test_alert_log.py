"""Alerts reach the agents' logs, with or without an alert command."""

import re
from dataclasses import replace

import pytest

from leader.base.logs import RATE_LIMIT_BURST, LogRateLimiter, log

CRONTAB = "*/5 * * * * root leader once pay -- pay\n"
NO_COMMAND = "on_trouble = []"
with_and_without_command = pytest.mark.parametrize("jobs", ["", NO_COMMAND], ids=["command", "no-command"])


def logged_alerts(machine) -> list[str]:
    """Return the change and the kind of each alert in a machine's log."""
    return [" ".join(fields) for fields in re.findall(r" alert=(\w+) kind=(\S+)", machine.log)]


def set_command(cluster, machine) -> None:
    """Give one machine the alert command."""
    machine.configure(replace(cluster.settings, more=f"[jobs]\non_trouble = ['{cluster.alerts.command}']"))
    machine.reload_agent()


def fail_once(cluster) -> None:
    """Let the run of 02:00 fail, and wait until its alert is over."""
    cluster.job("pay").exit_code = 3
    cluster.wait_until("02:02")
    cluster.job("pay").exit_code = 0
    cluster.wait_until("02:08")


@with_and_without_command
def test_each_node_logs_an_alert_once_when_it_opens_and_ends(cluster, jobs):
    """Neither a further failure nor a restart of all agents repeats a line."""
    cluster.start(CRONTAB, ["web1", "web2"], jobs=jobs)
    cluster.job("pay").exit_code = 3
    cluster.wait_until("02:02")
    for machine in cluster.machines:
        machine.restart_agent()
    cluster.wait_until("02:06")
    cluster.job("pay").exit_code = 0
    cluster.wait_until("02:13")
    for machine in cluster.machines:
        assert logged_alerts(machine) == ["opened failed", "ended failed"]
        assert re.search(r"alert opened: pay failed .* job=pay scheduled=2026-01-14T02:00:0", machine.log)


@with_and_without_command
def test_lost_runs_are_logged_although_their_job_has_succeeded_since(cluster, jobs):
    """The run of 01:57 is interrupted, and that of 02:02 is missed."""
    cluster.start("* * * * * root leader once pay -- pay\n", ["web1"], jobs=jobs)
    (machine,) = cluster.machines
    cluster.job("pay").duration_s = 10
    for off_at in ("01:57:05", "02:01:50"):
        cluster.wait_until(off_at)
        machine.power_off()
        cluster.wait(seconds=20)
        machine.boot()
    cluster.wait_until("02:07")
    assert logged_alerts(machine) == [
        "opened interrupted",
        "ended interrupted",
        "opened missed",
        "ended missed",
    ]


def test_lost_majority_is_logged_without_a_command(cluster):
    """It needs no Redis server."""
    cluster.start(CRONTAB, ["web1"], jobs=NO_COMMAND)
    (machine,) = cluster.machines
    machine.cut_links()
    cluster.wait(minutes=2)
    assert logged_alerts(machine) == ["opened no-majority"]
    machine.repair_links()
    cluster.wait(minutes=3)
    assert logged_alerts(machine) == ["opened no-majority", "ended no-majority"]


def test_first_alert_command_gets_the_open_alerts_but_no_past_ones(cluster):
    """Both have been logged."""
    cluster.start(f"{CRONTAB}0 2 * * * root leader once dump -- dump\n", ["web1"], jobs=NO_COMMAND)
    cluster.job("dump").exit_code = 1
    fail_once(cluster)
    set_command(cluster, cluster.machines[0])
    cluster.wait(minutes=3)
    cluster.alerts.expect("dump failed")


def test_logged_failure_is_still_sent_when_the_only_node_with_a_command_returns(cluster):
    """The other node has raised and resolved its alert meanwhile."""
    cluster.start(CRONTAB, ["web1", "web2"], jobs=NO_COMMAND)
    sender, other = cluster.machines
    set_command(cluster, sender)
    cluster.wait_until("01:59:30")
    sender.stop_agent()
    fail_once(cluster)
    assert logged_alerts(other) == ["opened failed", "ended failed"]
    sender.start_agent()
    cluster.wait(minutes=3)
    cluster.alerts.expect("pay failed")


def test_alerts_of_many_jobs_pass_the_rate_limit(cluster, monkeypatch):
    """There are more of them than similar lines are allowed."""
    monkeypatch.setattr(log, "filters", [LogRateLimiter()])
    count = RATE_LIMIT_BURST + 5
    cluster.start("".join(f"56 1 * * * root leader once pay{n} -- pay\n" for n in range(count)), ["web1"])
    cluster.job("pay").exit_code = 3
    cluster.wait_until("01:57")
    assert logged_alerts(cluster.machines[0]) == ["opened failed"] * count
