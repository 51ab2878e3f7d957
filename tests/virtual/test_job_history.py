"""What the job history lists, keeps and confirms as missed, and that it suppresses no due run."""

import json

import pytest

from leader.display.local_time import local_from_utc
from leader.jobs.missed_runs.records import MISS_FILE
from leader.model.runs import MAX_STORED_RUNS
from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.job_helpers import UNDECIDED, job_status, recent, stop_services_until


def yearly(*jobs: str) -> str:
    """Return a crontab with jobs that are not due during a test."""
    return "".join(f"@yearly root leader once {job} -- {job}\n" for job in jobs)


def test_job_that_never_ran_is_listed_with_its_line_on_another_node(cluster):
    """It can already be disabled."""
    cluster.start(yearly("common"), TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.write_crontab(yearly("common", "extra"))
    cluster.wait(seconds=45)
    status = job_status(leader, "extra")
    (line,) = status["lines"]
    assert (status["recent"], line["number"], line["nodes"]) == ([], 2, [follower.name])
    assert status["next_run_ms"] > cluster.wall_ms()
    for rows in (machine.output_of("leader jobs").splitlines() for machine in cluster.machines):
        assert [row.split()[0] for row in rows if "not-on-leader" in row] == ["extra"]
    leader.output_of("leader job disable extra")
    assert job_status(follower, "extra")["disabled"]


def test_refused_line_is_listed_and_reported_by_name(cluster):
    """The job has never run, so only the scan knows it."""
    cluster.start("SHELL=/usr/bin/leader-once\n@yearly root LEADER_JOB=pay LEADER_MAX_RUN=4M pay\n", ONE_NODE)
    assert any(message.startswith("pay cannot start on") for message in cluster.leader().problems())
    _header, row = cluster.leader().run("leader jobs").stdout.getvalue().splitlines()
    assert {"pay", "crontab"} <= set(row.split())


def test_only_jobs_outside_the_crontabs_expire_or_count_as_removed(cluster):
    """Failures expire after 35 days. An incomplete inventory is no evidence that a line is gone."""
    cluster.start(yearly("rare", "retired"), ONE_NODE)
    machine = cluster.leader()
    for jobs, day in ((("rare", "expired"), 2), (("recent", "retired"), 36)):
        for job in jobs:
            assert machine.run(f"leader once {job} -- false").result == 1
        stop_services_until(cluster, f"{day * 24}:00")
        cluster.wait(seconds=30)

    def removed_flags() -> dict[str, bool]:
        return {job["job"]: job["removed"] for job in machine.get("/v1/job-status")["jobs"] if job["failure"]}

    assert removed_flags() == {"rare": False, "recent": False, "retired": False}
    machine.write_crontab(yearly("$UNKNOWN"))
    cluster.wait(seconds=45)
    assert not job_status(machine, "retired")["lines"]
    assert removed_flags() == {"rare": False, "recent": False, "retired": False}
    machine.write_crontab("")
    cluster.wait(seconds=45)
    assert removed_flags() == {"recent": False, "retired": True}


def test_removed_job_stays_removed_while_a_node_has_no_inventory(cluster):
    """The second node never scans its crontabs, like one that is still starting."""
    cluster.start(yearly("pay", "rare"), ONE_NODE)
    cluster.leader().run("leader once pay -- false")
    assert "pay failed" in cluster.wait_for(cluster.alerts.take, within_s=180, step_s=10)[0].text
    cluster.write_crontab(yearly("rare"))
    assert "pay is no longer" in cluster.wait_for(cluster.alerts.take, within_s=900, step_s=10)[0].text
    other = cluster.add_machine("web2")
    other.environment["LEADER_CRON_ROOT"] = "none"
    other.restart_agent()
    cluster.wait(minutes=1)
    for machine in cluster.machines:
        assert job_status(machine, "pay")["removed"]
        assert not any(problem["job"] for problem in machine.get("/v1/problems")["problems"])


@pytest.mark.parametrize("is_killed", [False, True])
def test_cut_off_follower_reports_only_the_run_that_no_node_started(cluster, is_killed):
    """One job's start is still in the history when the follower returns, and another's has been trimmed."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    cluster.wait_until("01:57:30")
    follower.cut_links()
    cluster.wait(seconds=10)
    leader.output_of("leader once daily -- true")
    for job in ("daily", "frequent --gap 0s", "timer"):
        assert follower.run(f"leader once {job} --wait 0s -- true").result == UNDECIDED
    for _ in range(MAX_STORED_RUNS + 1):
        leader.output_of("leader once frequent --gap 0s -- true")
    outage, *others = follower.get("/v1/problems")["problems"]
    assert outage["detail"] == "this node saw no start of: daily, frequent, timer"
    assert not any(problem["job"] for problem in others)
    cluster.wait(seconds=5)
    if is_killed:
        follower.agent.kill()
        follower.start_agent()
    follower.repair_links()
    cluster.wait(minutes=3)
    cluster.alerts.expect("timer was missed")
    assert not (follower.state / MISS_FILE).exists()
    for machine in cluster.machines:
        jobs = json.loads(machine.output_of("leader jobs --json"))["jobs"]
        assert {job["job"]: job["missed"] for job in jobs} == {"daily": 0, "frequent": 0, "timer": 1}


def restart_on_empty_servers(cluster) -> None:
    """Kill the only agent, so that just its saved history remembers the runs."""
    cluster.wait(seconds=2)
    cluster.machines[0].agent.kill()
    for server in cluster.servers:
        server.start()
    cluster.machines[0].start_agent()


def test_run_before_the_clock_was_set_back_suppresses_runs_only_for_its_gap(cluster):
    """The corrected clock shows the start's time again, when only the history remembers it."""
    cluster.start(names=ONE_NODE)
    machine = cluster.leader()
    machine.output_of("leader once sync -- sync")
    restart_on_empty_servers(cluster)
    cluster.wait(minutes=2)
    machine.step_clock(-125)
    cluster.wait(seconds=30)
    for gap, starts in (("1d", 1), ("45s", 2)):
        machine.output_of(f"leader once sync --gap {gap} -- sync")
        assert len(cluster.job("sync").starts) == starts


@pytest.mark.parametrize(("survives", "starts"), [(False, 2), (True, 1)])
def test_restored_run_blocks_the_next_only_if_it_still_runs(cluster, survives, starts):
    """The call arrives before the restarted agent can know."""
    cluster.job("sync").duration_s = 600
    cluster.start(names=ONE_NODE)
    machine, call = cluster.leader(), "leader once sync --overlap skip -- sync"
    guard = machine.begin(call)
    cluster.wait(minutes=1)
    restart_on_empty_servers(cluster)
    if not survives:
        guard.kill_tree()
    machine.begin(call)
    cluster.wait(seconds=40)
    assert len(cluster.job("sync").starts) == starts


def test_rerun_does_not_overlap_a_manual_run(cluster):
    """An operator has already restarted the interrupted job."""
    cluster.job("sync").duration_s = 600
    cluster.start(names=ONE_NODE)
    machine = cluster.leader()
    guard = machine.begin("leader once sync -- sync")
    cluster.wait(seconds=1)
    guard.kill_tree()
    machine.begin("leader once sync --manual -- sync")
    cluster.wait_for(lambda: "interrupted" in recent(machine, "sync"), step_s=5)
    machine.output_of("leader once sync --gap 1h --overlap skip --rerun-interrupted -- sync")
    assert len(cluster.job("sync").starts) == 2


@pytest.mark.stage("everyday", feature="run_log")
def test_trend_counts_more_runs_than_the_history_holds_and_survives_a_restart(cluster):
    """The route, the terminal and the page show the same totals."""
    cluster.start(names=ONE_NODE)
    machine = cluster.leader()
    for command in ["true", "false", *["true"] * 13]:
        machine.run(f"leader once sync --gap 0s -- {command}")
    machine.restart_agent()
    cluster.wait(seconds=15)
    (trend,) = machine.get("/v1/job-trend/sync")["trends"]
    assert [(day["done"], day["failed"]) for day in trend["days"]] == [(14, 1)]
    for text in (machine.terminal_output("leader jobs sync"), machine.request("/?job=sync")[1]):
        assert "15 runs, 1 failed, 0 missed" in text


def listed_and_counted_runs(machine, job):
    """Return how many runs of a job the node lists, and how many its trend counts."""
    listed = json.loads(machine.output_of(f"leader job runs {job} --json --limit 0"))["runs"]
    (trend,) = machine.get(f"/v1/job-trend/{job}")["trends"]
    return len(listed), sum(day["done"] + day["failed"] + day["missed"] for day in trend["days"])


def test_trend_of_a_new_machine_counts_the_runs_that_it_lists(cluster):
    """The job's history has only the last ten of them."""
    cluster.start(names=("web1", "web2"))
    old = cluster.leader()
    cluster.job("sync").duration_s = 0.1
    for _ in range(40):
        old.run("leader once sync --gap 0s -- sync")
    cluster.wait(seconds=65)
    new = cluster.add_machine("web3")
    cluster.wait(minutes=1)
    assert [listed_and_counted_runs(machine, "sync") for machine in (old, new)] == [(40, 40)] * 2


def test_next_run_follows_the_leaders_schedule(cluster):
    """A follower's outdated line is due earlier, but starts nothing until that node leads."""
    cluster.start("0 9 * * * root leader once report -- report\n", TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.write_crontab("0 4 * * * root leader once report -- report\n")
    cluster.wait(minutes=1)
    for node in (leader, follower):
        assert " 7h" in node.output_of("leader jobs")
        assert local_from_utc("2026-01-14T09:00:00Z") in node.terminal_output("leader jobs report")

    leader.output_of(f"leader step-down --to {follower}")
    cluster.wait(seconds=10)
    assert " 2h" in leader.output_of("leader jobs")
