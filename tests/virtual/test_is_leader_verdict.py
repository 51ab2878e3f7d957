"""What a team with only `leader is-leader && job` lines sees of their lost runs."""

import pytest

from tests.support.schemas import check

LINE = "0 2 * * * root leader is-leader && invoices\n"
NO_ALERT_COMMAND = "on_trouble = []"
CAVEAT = "also have run once or twice"


def warned_locations(machine) -> list[str]:
    """Return the line of each job that has a warning about lost runs."""
    report = machine.get("/v1/problems")
    check(report, "problems")
    return sorted(each["location"] for each in report["problems"] if each["kind"] == "lost-runs")


def job_names(machine) -> list[str]:
    """Return the names of all jobs."""
    return [job["job"] for job in machine.get("/v1/job-status")["jobs"]]


def crash_leader_over_the_due_time(cluster) -> None:
    """Kill the leader's agent just before 02:00, and start it again once another node leads."""
    leader = cluster.leader()
    cluster.wait_until("01:59:58")
    leader.agent.kill()
    cluster.wait_until("02:00:30")
    leader.start_agent()
    cluster.wait(seconds=10)


def test_lost_run_warns_on_every_node_until_its_job_is_cleared(cluster):
    """No node has an alert command, and the user is not in `jobs.users`."""
    cluster.start(LINE.replace("root", "nobody"), "ab", jobs=NO_ALERT_COMMAND)
    a, b = cluster.machines
    (job,) = job_names(a)
    assert "no failure to clear" in a.output_of(f"leader job clear {job}")
    crash_leader_over_the_due_time(cluster)
    assert not cluster.job("invoices").starts
    for machine in (a, b):
        health = machine.run("leader health")
        assert (health.result, f"{job} may have missed a run" in health.output) == (1, True)
        assert CAVEAT in health.output
        assert machine.request("/readyz")[0] == 200
    assert "WARNING" in b.terminal_output("leader status")
    assert "may have missed a run" in b.request("/")[1]
    assert "warning about its possibly missed run has ended" in b.output_of(f"leader job clear {job}")
    cluster.wait(minutes=2)
    assert [machine.run("leader health").result for machine in (a, b)] == [0, 0]


@pytest.mark.slow
def test_warning_outlasts_a_power_cut_sends_one_notification_and_ends_after_an_hour(cluster):
    """The servers lose their data. An alert command gets no recovery either."""
    cluster.start(LINE, "ab")
    crash_leader_over_the_due_time(cluster)
    cluster.wait_until("02:03:20")
    for machine in cluster.machines:
        machine.power_off()
    for machine in cluster.machines:
        machine.boot()
    cluster.wait_until("02:59")
    assert [warned_locations(machine) for machine in cluster.machines] == [["/etc/cron.d/jobs:1"]] * 2
    cluster.wait_until("03:01")
    assert [machine.run("leader health").result for machine in cluster.machines] == [0, 0]
    (sent,) = cluster.alerts.received
    assert CAVEAT in sent.text


def test_later_loss_warns_although_the_job_was_cleared_and_a_removed_line_does_not(cluster):
    """A clear covers only the reports before it."""
    cluster.start("* * * * * root leader is-leader && poll\n", "a")
    (a,) = cluster.machines
    (job,) = job_names(a)
    for minute in (57, 58):
        cluster.wait_until(f"01:{minute}:58")
        a.agent.kill()
        cluster.wait(seconds=5)
        a.start_agent()
        cluster.wait_for(lambda: warned_locations(a))
        if minute == 57:
            a.output_of(f"leader job clear {job}")
            assert not warned_locations(a)
    a.write_crontab(LINE)
    cluster.wait_for(lambda: not warned_locations(a))


def test_crash_reports_every_line_that_does_not_sleep_before_its_guard(cluster):
    """There are more lines than a report in the history names."""
    commands = [
        "cd /srv && leader is-leader && job",
        "flock -n /run/job leader is-leader && job",
        "true; leader is-leader && job",
        *(f"leader is-leader && job {number}" for number in range(22)),
        "sleep 30; leader is-leader && late",
    ]
    cluster.start("".join(f"0 2 * * * root {command}\n" for command in commands), "ab")
    crash_leader_over_the_due_time(cluster)
    for machine in cluster.machines:
        assert warned_locations(machine) == sorted(f"/etc/cron.d/jobs:{number}" for number in range(1, 26))
        assert "25 is-leader jobs may have missed a run" in machine.terminal_output("leader status")
        assert "/etc/cron.d/jobs:26) has an unpredictable" in machine.output_of("leader status --safeguards")


@pytest.mark.parametrize(
    ("text", "mode"),
    [(f"{LINE}*/10 * * * root rotate\n", 0o644), (LINE.replace("0 2", "0 25"), 0o644), (LINE, 0o666)],
    ids=["typo in another line", "typo in the line", "wrong mode"],
)
def test_run_lost_in_an_ignored_file_is_reported_once_by_the_leader_at_the_repair(cluster, text, mode):
    """Cron runs another file meanwhile, and the leadership moves. The job of 03:00 was not due."""
    cluster.start("* * * * * root leader is-leader && poll\n", "ab")
    working = f"{LINE}0 3 * * * root leader is-leader && statements\n"
    cluster.write_crontab(working, "billing")
    cluster.wait_until("01:58:30")
    cluster.write_crontab(working.replace(LINE, text), "billing", mode=mode)
    cluster.wait_until("02:00:30")
    cluster.leader().output_of("leader step-down")
    cluster.wait_until("02:01:20")
    cluster.write_crontab(working, "billing")
    cluster.wait_until("02:02:50")
    assert not cluster.job("invoices").starts
    assert [warned_locations(machine) for machine in cluster.machines] == [["/etc/cron.d/billing:1"]] * 2
    assert cluster.describe().count("scheduled jobs may not have run") == 1
    assert (
        "ignored /etc/cron.d/billing" in cluster.leader().get("/v1/uncertain-runs")["reports"][0]["message"]
    )


def test_file_that_only_a_follower_ignores_causes_no_report(cluster):
    """The follower takes over after the run, and is then repaired."""
    cluster.start(LINE, "ab")
    cluster.write_crontab("* * * * * root leader is-leader && poll\n", "poll")
    (follower,) = cluster.followers()
    follower.write_crontab(LINE, mode=0o666)
    cluster.wait_until("02:00:30")
    cluster.leader().output_of("leader step-down")
    cluster.wait_until("02:01:20")
    follower.write_crontab(LINE)
    cluster.wait(seconds=20)
    assert len(cluster.job("invoices").starts) == 1
    assert not warned_locations(follower)


def test_leadership_follows_cron_and_waits_for_the_line_of_any_user(cluster):
    """The line is in /etc/cron.d, and its user is not in `jobs.users`."""
    cluster.start("* * * * * nobody leader is-leader && poll\n", "ab")
    cluster.wait_until("01:56:58")
    cluster.leader().output_of("leader step-down")
    assert cluster.time >= "01:57:10"
    cluster.wait_until("01:57:20")
    cluster.leader().cron.stop()
    cluster.wait_until("01:58:20")
    assert cluster.job("poll").minutes == ["01:56", "01:57", "01:58"]
    assert "crontab-user-unprotected" not in cluster.leader().run("leader doctor --json").output


def test_status_and_doctor_name_all_losses_of_an_unpermitted_users_own_crontab(cluster):
    """Both give the command that permits the user."""
    cluster.start(LINE, "a")
    (a,) = cluster.machines
    a.write_crontab("* * * * * leader is-leader && poll\n", "nobody")
    cluster.wait(seconds=15)
    for command in ("leader status", "leader doctor"):
        output = " ".join(a.run(command).output.split())
        for words in ("does not follow", "do not wait", "are not reported", "jobs.users --add nobody"):
            assert words in output, output


def test_disable_all_names_the_lines_that_continue(cluster):
    """So do the command, its wait and the verdict."""
    cluster.start("* * * * * nobody leader is-leader && poll\n", "a")
    (a,) = cluster.machines
    (job,) = job_names(a)
    disabled, *_, waited = a.run("leader job disable --all --wait 1m").stdout.getvalue().splitlines()
    assert disabled.startswith(f"all jobs except the is-leader lines ({job}) are disabled")
    assert waited.endswith(f"but the is-leader lines ({job}) continue")
    cluster.wait_until("01:56:10")
    assert cluster.job("poll").starts
    for command in ("leader health", "leader status"):
        assert f"all jobs except the is-leader lines ({job})" in " ".join(a.output_of(command).split())
