"""A call that cron makes long after its line was due repeats no run, and loses none."""

from datetime import date

import pytest

from tests.virtual.agent_views import ONE_NODE
from tests.virtual.failover import start_ranked, starts
from tests.virtual.job_helpers import stop_services_until

PLAIN = "{} root leader is-leader && report\n"
ONCE = "SHELL=/usr/bin/leader-once\n{} root LEADER_JOB=report report\n"
LINES = {
    "plain": PLAIN,
    "after a test": "{} root test -x report && leader is-leader && report\n",
    "leader-once": ONCE,
    "leader once": "{} root leader once report -- report\n",
}
all_guards = pytest.mark.parametrize("line", LINES.values(), ids=LINES)
both_guards = pytest.mark.parametrize("line", [PLAIN, ONCE], ids=["plain", "leader-once"])


def start(cluster, crontab, names="ab"):
    """Start nodes of which the first leads, and return them at 02:00:30."""
    return start_ranked(cluster, dict.fromkeys(names, crontab), election="")


@all_guards
def test_stalled_cron_of_the_next_leader_repeats_nothing(cluster, line):
    """It makes up for the run six minutes later."""
    a, b = start(cluster, line.format("2 2 * * *"))
    b.cron.hang()
    cluster.wait_until("02:08:20")
    a.output_of("leader step-down --to b")
    b.cron.resume()
    cluster.wait(minutes=1)
    assert starts(cluster, "report") == ["02:02 a"]


@both_guards
def test_two_stalled_crons_start_the_run_once(cluster, line):
    """The first late call is the run."""
    a, b = start(cluster, line.format("2 2 * * *"))
    for machine in (a, b):
        machine.cron.hang()
    cluster.wait_until("02:03:20")
    a.cron.resume()
    cluster.wait_until("02:05:20")
    a.output_of("leader step-down --to b")
    b.cron.resume()
    cluster.wait(minutes=1)
    assert starts(cluster, "report") == ["02:03 a"]


@pytest.mark.parametrize("forgetful", ["servers", "history"])
def test_start_that_only_the_servers_or_the_history_have_is_not_repeated(cluster, monkeypatch, forgetful):
    """Servers can lose a start, and a node that has just woken up may not have heard of it."""
    a, b = start(cluster, PLAIN.format("2 2 * * *"))
    b.cron.hang()
    cluster.wait_until("02:04:20")
    a.output_of("leader step-down --to b")
    if forgetful == "history":
        monkeypatch.setattr("leader.jobs.history.store.JobHistoryStore.start_within_gap", lambda *_: None)
    else:
        monkeypatch.setattr("leader.jobs.claims.tick_claim.ScheduledRunClaimer._starts", lambda _: ())
        monkeypatch.setattr("leader.jobs.claims.run_cache.RunCache.find", lambda *_: None)
    b.cron.resume()
    cluster.wait(seconds=20)
    assert starts(cluster, "report") == ["02:02 a"]


@both_guards
def test_overdue_call_starts_its_run_although_the_previous_one_was_recent(cluster, line):
    """Only starts since the last due time count."""
    (a,) = start(cluster, line.format("2,4 2 * * *"), names="a")
    cluster.wait_until("02:03:20")
    a.cron.hang()
    cluster.wait_until("02:06:20")
    a.cron.resume()
    cluster.wait(seconds=20)
    assert starts(cluster, "report") == ["02:02 a", "02:06 a"]


@both_guards
def test_step_back_of_the_clock_keeps_a_frequent_line_running(cluster, line):
    """Cron calls it again in the minutes that are repeated."""
    (a,) = start(cluster, line.format("*/2 * * * *"), names="a")
    cluster.wait_until("02:06:20")
    a.step_clock(-300)
    cluster.wait(minutes=5)
    assert len(starts(cluster, "report")) == 6


def test_call_that_a_small_step_back_makes_early_starts_its_run(cluster):
    """By its own clock, it is almost two minutes late for the previous run."""
    (a,) = start(cluster, ONCE.format("*/2 * * * *"), names="a")
    cluster.wait_until("02:03:59")
    cluster.wait_for(lambda: any(job.is_running for job in a.cron.jobs), within_s=5, step_s=0.01)
    a.step_clock(-3)
    cluster.wait(seconds=2)
    assert len(starts(cluster, "report")) == 2


@both_guards
def test_schedule_that_is_edited_just_before_the_minute_runs(cluster, line):
    """By the last scan, the call would be a minute late."""
    (a,) = start(cluster, line.format("2 2 * * *"), names="a")
    cluster.wait_until("02:03:00.9")
    a.write_crontab(line.format("* * * * *"))
    cluster.wait(seconds=20)
    assert starts(cluster, "report") == ["02:02 a", "02:03 a"]


def test_script_and_operator_can_run_a_scheduled_job_again(cluster):
    """Only cron's own call counts as overdue."""
    (a,) = start(cluster, ONCE.format("2 2 * * *"), names="a")
    cluster.wait_until("02:04:20")
    a.output_of("sh -c 'leader once report -- report'")
    cluster.wait_until("02:06:20")
    a.output_of("leader job run report")
    assert starts(cluster, "report") == ["02:02 a", "02:04 a", "02:06 a"]


def start_in_zone(cluster, crontab, zone, day, time):
    """Return a single node and a function for a UTC time of a day in 2026, and skip to such a time."""

    def at(time):
        hours, _, rest = time.partition(":")
        return f"{(date(2026, *day) - date(2026, 1, 14)).days * 24 + int(hours)}:{rest}"

    cluster.start(crontab, ONE_NODE)
    (machine,) = cluster.machines
    machine.cron.time_zone = zone
    stop_services_until(cluster, at(time))
    return machine, at


@both_guards
def test_line_of_the_hour_that_summer_time_skips_runs_at_its_end(cluster, line):
    """At 7:00 UTC, the clocks go from 2:00 to 3:00. The start at 1:58 is not the run of 2:10."""
    crontab = line.format("58 1 * * *") + line.format("10 2 * * *").removeprefix(
        "SHELL=/usr/bin/leader-once\n"
    )
    _, at = start_in_zone(cluster, crontab, "America/New_York", (3, 8), "06:56:10")
    cluster.wait_until(at("07:02:00"))
    assert cluster.job("report").minutes == ["06:58", "07:00"]


@both_guards
@pytest.mark.parametrize(("schedule", "minutes"), [("30 2", ["15:30"]), ("30 *", ["15:30", "16:30"])])
def test_cron_that_restarts_in_the_repeated_hour_runs_a_daily_line_once(cluster, line, schedule, minutes):
    """At 16:00 UTC, the clocks go from 3:00 to 2:00. An hourly line is due in both hours."""
    _, at = start_in_zone(cluster, line.format(f"{schedule} * * *"), "Australia/Sydney", (4, 4), "15:28:10")
    cluster.wait_until(at("15:31:00"))
    stop_services_until(cluster, at("16:28:10"))
    cluster.wait_until(at("16:31:00"))
    assert cluster.job("report").minutes == minutes
