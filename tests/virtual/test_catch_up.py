"""A daily job starts late exactly once, whatever made it miss its run."""

import asyncio
from dataclasses import replace

import pytest

from leader.display.local_time import local_from_utc
from leader.jobs.catch_up.service import CatchUpService
from leader.jobs.claims.coordinator import JobCoordinator
from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.catch_up_steps import (
    LAUNCH,
    assert_one_late_start,
    call_late,
    daily,
    miss_runs,
    remove_stamps,
)
from tests.virtual.job_helpers import (
    UNDECIDED,
    forecast,
    job_status,
    start_counts,
    stop_majority_until,
)


def test_run_starts_late_after_the_majority_was_down(cluster):
    """Cron calls the job on both nodes in vain. The operator only hears that it has started."""
    cluster.start(daily("backup"), TWO_NODES, launcher=True)
    cluster.wait_until("01:59:50")
    stop_majority_until(cluster, "02:00:45")
    assert_one_late_start(cluster, by="02:05")
    header, row = cluster.leader().output_of("leader jobs backup").splitlines()
    assert dict(zip(header.split(), row.split(), strict=True))["LATE"] != "-"
    cluster.alerts.expect("backup missed its scheduled run, and started")


def test_run_waits_for_the_last_machine_after_a_power_cut(cluster):
    """The servers have lost their data, so only that machine's disk shows whether it started the run."""
    cluster.start(daily("backup"), launcher=True)
    cluster.wait_until("01:57")
    last, others = cluster.leader(), cluster.followers()
    for machine in cluster.machines:
        machine.power_off()
    cluster.wait_until("03:00")
    for machine in others:
        machine.boot()
    cluster.wait_until("03:03:30")
    assert not cluster.job("backup").starts
    for machine in others:
        assert forecast(machine, "backup").startswith("waits: the Redis servers have lost data")
        assert f"{last} must come back" in forecast(machine, "backup")
    last.boot()
    assert_one_late_start(cluster, by="03:05:30")


@pytest.mark.stage("everyday", feature="catch_up")
def test_run_starts_late_after_all_machines_were_replaced(cluster):
    """The servers are on other machines and stay up, so no old node is needed."""
    cluster.start(daily("backup"), names=[], launcher=True)
    old = cluster.add_machine("old")
    cluster.wait_until("01:57")
    old.power_off()
    cluster.machines.remove(old)
    cluster.wait_until("03:00")
    cluster.add_machine("new")
    assert_one_late_start(cluster, by="03:03:30")


@pytest.mark.parametrize("arrivals", [("02:00:15", "02:00:16"), ("02:00:05", "02:01:55")], ids="+".join)
def test_run_missed_during_a_deploy_starts_within_a_short_max_delay(cluster, arrivals):
    """The new machines' crontabs are newer than the run, but that is no rollout to wait ten minutes for."""
    cluster.start(daily("backup", max_delay="8m"), names=[], launcher=True)
    old = cluster.add_machine("old")
    cluster.wait_until("01:59:45")
    old.shut_down()
    cluster.machines.remove(old)
    for number, time in enumerate(arrivals):
        cluster.wait_until(time)
        cluster.add_machine(f"new{number}")
    assert_one_late_start(cluster, by="02:03:30")


def test_run_missed_during_a_deploy_starts_late_although_an_observer_stayed(cluster):
    """The observer has no crontab, and checks the schedule while it is the only node."""
    cluster.start(daily("backup", max_delay="8m"), names=[], launcher=True)
    old = cluster.add_machine("old")
    cluster.add_machine("observer", replace(cluster.settings, elections={"default": 0})).remove_crontab()
    cluster.wait_until("01:59:45")
    old.shut_down()
    cluster.machines.remove(old)
    cluster.wait_until("02:01:15")
    cluster.add_machine("new")
    assert_one_late_start(cluster, by="02:04:30")


def test_only_the_uncancelled_run_starts_late_after_cron_was_down(cluster):
    """The other jobs have run, are too late, lack the setting, were handled by an operator, or are new."""
    crontab = daily("backup", "manual", "forced", "cleared", "disabled") + daily("punctual", at="58 1")
    crontab += daily("expired", max_delay="2m") + daily("plain", max_delay="")
    cluster.start(crontab, TWO_NODES, launcher=True)
    cluster.wait_until("01:58:30")
    for machine in cluster.machines:
        machine.cron.stop()
    cluster.wait_until("02:03:30")
    leader, (follower,) = cluster.leader(), cluster.followers()
    assert forecast(follower, "cleared") == f"waits: cron is not running on {leader}"
    leader.output_of("leader job run manual")
    for command in ("run forced --force", "clear cleared", "disable disabled", "enable disabled"):
        follower.output_of(f"leader job {command}")
    cluster.write_crontab(crontab + daily("new"))
    for machine in cluster.machines:
        machine.cron.start()
    assert_one_late_start(cluster, by="02:06:30")
    assert set(start_counts(cluster, "punctual", "manual", "forced").values()) == {1}
    assert set(start_counts(cluster, "expired", "plain", "cleared", "disabled", "new").values()) == {0}


def test_forced_run_without_a_majority_cancels_the_late_start(cluster):
    """The servers return empty, so only the disk of the node that ran it knows of the run."""
    cluster.start(daily("backup", "other"), TWO_NODES)
    miss_runs(cluster)
    (follower,) = cluster.followers()
    for server in cluster.servers:
        server.kill()
    follower.output_of("leader job run backup --force")
    follower.agent.kill()
    for server in cluster.servers:
        server.start()
    follower.start_agent()
    cluster.wait(minutes=1)
    cluster.leader().output_of(LAUNCH)
    # The agent also refuses a late call that no launcher would make.
    assert call_late(cluster, "backup") == call_late(cluster, "other") == UNDECIDED
    assert start_counts(cluster, "backup", "other") == {"backup": 1, "other": 1}
    assert "cron runs no launcher on web1, web2" in follower.output_of("leader status --safeguards")


def test_runs_of_one_crontab_start_late_in_their_order(cluster):
    """A run waits for the end of the one before it, but no longer than cron would have let it."""
    cluster.job("dump").duration_s, cluster.job("upload").duration_s = 40, 600
    crontab = daily("prune", at="4 2") + daily("upload", at="2 2") + daily("dump")
    cluster.start(crontab, ONE_NODE, launcher=True)
    cluster.write_crontab(daily("unrelated", at="1 2"), "other")
    cluster.leader().cron.stop()
    cluster.wait_until("02:08:30")  # this time must not count as a refusal of the dump
    cluster.leader().cron.start()
    cluster.wait_until("02:14")
    dump, unrelated, upload, prune = (
        cluster.job(job).starts[0].at_ms / 1000 for job in ("dump", "unrelated", "upload", "prune")
    )
    assert 0 < unrelated - dump < 5
    assert 40 < upload - dump < 65  # the launcher runs once a minute
    assert 119 < prune - upload < 185


def test_every_screen_shows_the_forecast_until_the_run_starts_late(cluster):
    """Cron runs no launcher, so the run waits until the operator calls one."""
    cluster.start(daily("backup") + daily("expired", max_delay="2m"), TWO_NODES)
    miss_runs(cluster)
    leader, (follower,) = cluster.leader(), cluster.followers()
    reason = f"no crontab on {leader} runs {LAUNCH}"
    assert (forecast(follower, "backup"), forecast(follower, "unknown")) == (f"waits: {reason}", "")
    assert forecast(follower, "expired").startswith("stays-missed")
    details = follower.terminal_output("leader jobs backup")
    due = local_from_utc("2026-01-14T02:00:00Z")
    assert f"{due}: it is waiting to start late, because {reason}" in details
    for command in ("leader jobs backup", "leader health"):
        assert reason in follower.run(command).output
    assert "missed run of" in follower.request("/?job=backup")[1].partition("</header>")[2]

    def backup_alerts() -> list[str]:
        lines = "\n".join(sent.text for sent in cluster.alerts.received).splitlines()
        return [line for line in lines if line.startswith("backup ")]

    cluster.wait_until("02:15:30")
    assert not backup_alerts()  # the miss is found by 02:10:30, and the run has five minutes to start
    cluster.wait_until("02:18:30")
    leader.output_of(LAUNCH)
    assert_one_late_start(cluster, by="02:20:30")
    missed, started = backup_alerts()
    assert (reason in missed, "and started" in started) == (True, True)

    # A stalled cron would call with the line's setting, and a script calls without it.
    for option, starts in (("--catch-up=6h", 1), ("", 2)):
        leader.output_of(f"leader once backup {option} -- backup")
        assert len(cluster.job("backup").starts) == starts


def test_failing_forecast_leaves_the_missed_run_on_the_screens(cluster, monkeypatch):
    """The fault is planted."""
    cluster.start(daily("backup"), ONE_NODE)
    miss_runs(cluster)
    monkeypatch.setattr(CatchUpService, "forecast", lambda *_: 1 / 0)
    assert forecast(cluster.leader(), "backup") == ""
    listing = cluster.leader().output_of("leader jobs backup")
    assert ("missed" in listing, "start late" in listing) == (True, False)


def test_stop_of_an_earlier_run_and_a_needless_enable_do_not_cancel_the_late_start(cluster):
    """The earlier run hangs from before the missed one."""
    cluster.start(daily("backup"), ONE_NODE)
    machine, cluster.job("hang").duration_s = cluster.leader(), 3600
    machine.begin("leader once backup -- hang")
    machine.cron.stop()
    cluster.wait_until("02:03:30")
    assert "is stopped" in machine.output_of("leader job stop backup")
    assert job_status(machine, "backup")["failure"]["state"] == "missed"
    assert "was not disabled" in machine.output_of("leader job enable backup")
    machine.output_of(LAUNCH)
    assert [start.tick for start in cluster.job("backup").starts] == ["02:00"]


def hold_late_starts(monkeypatch, release: asyncio.Event) -> list[str]:
    """Make the agents hold each late start at the step that its job is named after; return the held jobs."""
    check_late_run, save_start, held = CatchUpService.check_late_run, JobCoordinator.save_start, []

    async def hold(request, step: str) -> None:
        if request.job == step:
            held.append(step)
            await release.wait()

    async def held_check(service, request):
        await hold(request, "stamped")
        return await check_late_run(service, request)

    async def held_save(coordinator, request):
        await hold(request, "claimed")
        is_saved = await save_start(coordinator, request)
        await hold(request, "saved")
        return is_saved

    monkeypatch.setattr(CatchUpService, "check_late_run", held_check)
    monkeypatch.setattr(JobCoordinator, "save_start", held_save)
    return held


@pytest.mark.parametrize("victim", ["launcher", "agent", "machine"])
def test_kill_at_each_step_of_a_late_start_never_repeats_the_run(cluster, monkeypatch, victim):
    """There is one job for each step, and all of them wait at their steps for the kill."""
    steps, release = ["stamped", "claimed", "saved", "running"], asyncio.Event()
    held, cluster.job("running").duration_s = hold_late_starts(monkeypatch, release), 30
    cluster.start(daily(*steps), TWO_NODES)
    miss_runs(cluster)
    leader = cluster.leader()
    launcher = leader.begin(LAUNCH)
    cluster.wait_for(lambda: len(held) == 3 and cluster.job("running").starts)
    if victim == "launcher":
        launcher.kill_tree()
    elif victim == "agent":
        leader.agent.kill()
        leader.start_agent()
    else:
        leader.power_off()
        for server in cluster.servers:
            server.start()
        leader.boot()
    release.set()
    cluster.wait(minutes=1.5)
    remove_stamps(leader)
    cluster.leader().run(LAUNCH)
    counts = start_counts(cluster, *steps)
    assert counts["stamped"] == counts["running"] == max(counts.values()) == 1
    # A run that was claimed may be lost, but not silently.
    assert all(job_status(leader, job)["failure"] for job in steps if not counts[job])
