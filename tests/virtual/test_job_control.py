"""An operator runs, stops, disables, enables and clears jobs, and reads their output."""

import json

import pytest

from tests.support.schemas import check
from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.job_helpers import KEEP_OUTPUT, UNDECIDED, job_status, recent, reload_with_slow_scan

MINUTELY = "* * * * * root leader once sync -- sync\n"


@pytest.mark.stage("everyday", feature="job_history")
def test_failure_is_read_and_cleared_on_a_follower(cluster):
    """Clearing does not hide the next failure."""
    cluster.start(MINUTELY, TWO_NODES, jobs=KEEP_OUTPUT)
    leader, (follower,), sync = cluster.leader(), cluster.followers(), cluster.job("sync")
    sync.exit_code, sync.output = 3, "x" * 9000 + "\x1b[31mdisk full\n"
    cluster.wait_until("01:56:30")
    logs = follower.run("leader job logs sync")
    assert logs.stdout.getvalue().endswith("xdisk full\n")
    assert f"sync failed on {leader} with exit code 3" in logs.stderr.getvalue()
    output = json.loads(follower.output_of("leader job logs sync --json"))
    check(output, "job-status", "output")
    assert (output["truncated"], output["is_last_failure"]) == (True, True)

    assert "is cleared" in follower.output_of("leader job clear sync")
    assert job_status(leader, "sync")["failure"] is None
    status, change = follower.request("/v1/jobs/sync/clear", {})
    check(json.loads(change), "job-status", "change")
    assert (status, json.loads(change)["changed"]) == (200, False)

    # A killed guard reports no output.
    sync.duration_s = 600
    guard = leader.begin("leader once sync --gap 0s -- sync")
    cluster.wait(seconds=1)
    for machine in cluster.machines:
        machine.cron.stop()
    guard.kill_tree()
    cluster.wait_for(lambda: job_status(follower, "sync")["failure"], step_s=5)
    assert "a later run failed and left no output" in follower.output_of("leader job logs sync")


@pytest.mark.stage("everyday", feature="disabled jobs")
def test_disabled_job_is_skipped_until_it_is_enabled_or_its_time_is_over(cluster):
    """Manual runs remain possible."""
    cluster.start(MINUTELY, TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.output_of("leader job disable sync --reason 'Umzug\u00a0für 🙂'")
    assert job_status(leader, "sync")["disabled"]["reason"] == "Umzug\u00a0für 🙂"
    cluster.wait_until("01:56:30")
    assert recent(leader, "sync") == ["disabled"]
    assert (
        leader.output_of("leader once sync -- sync") == follower.output_of("leader once sync -- sync") == ""
    )
    leader.output_of("leader job run sync")
    assert "is enabled" in follower.output_of("leader job enable sync")
    assert "was not disabled" in leader.output_of("leader job enable sync")
    cluster.wait_until("01:57:30")
    leader.output_of("leader job disable sync --for 2m")
    cluster.wait_until("02:00:30")
    assert cluster.job("sync").minutes == ["01:56", "01:57", "02:00"]
    cluster.alerts.expect()


@pytest.mark.parametrize(
    ("command", "has_run"), [("run", False), ("run", True), ("disable", False), ("runs", False)]
)
def test_job_is_found_just_after_a_reload(cluster, monkeypatch, command, has_run):
    """Until the first scan has ended, the agent knows no crontab line."""
    cluster.start("@yearly root leader once sync -- sync\n", ONE_NODE)
    if has_run:
        cluster.leader().output_of("leader job run sync")
    reload_with_slow_scan(cluster.leader(), monkeypatch, 3)
    result = cluster.leader().run(f"leader job {command} sync")
    assert result.result == 0, result.output


def test_running_job_is_reported_at_once_just_after_a_reload(cluster, monkeypatch):
    """`once --force` allows one second for this request."""
    cluster.start("@yearly root leader once sync -- sync\n", TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    cluster.job("sync").duration_s = 600
    leader.begin("leader job run sync")
    cluster.wait(seconds=5)
    reload_with_slow_scan(follower, monkeypatch, 3)
    assert "running" in follower.output_of("leader jobs sync --timeout 1s")


def test_followers_record_a_skip_once_if_the_leader_gets_no_call(cluster):
    """Otherwise the run of a disabled job would be reported as missed. A timer calls it."""
    cluster.start()
    cluster.leader().output_of("leader once sync -- sync")
    cluster.leader().output_of("leader job disable sync")
    cluster.wait(minutes=1)
    for follower in cluster.followers():
        follower.output_of("leader once sync -- sync")
    cluster.wait(seconds=5)
    for machine in cluster.machines:
        assert recent(machine, "sync") == ["disabled", "done"]
        assert job_status(machine, "sync")["skipped_total"] == 1


@pytest.mark.stage("everyday", feature="manual runs and stops")
def test_manual_and_scheduled_runs_do_not_suppress_each_other(cluster):
    """All calls are within one gap. A manual success resolves a failure, and a follower refuses."""
    cluster.start(MINUTELY, TWO_NODES)
    leader, (follower,), sync = cluster.leader(), cluster.followers(), cluster.job("sync")
    cluster.wait_until("01:55:55")
    leader.output_of("leader job run sync")
    sync.exit_code = 1
    cluster.wait_until("01:56:05")
    sync.exit_code = 0
    leader.output_of("leader job run sync")
    leader.run("leader once sync -- sync")
    status = job_status(follower, "sync")
    assert ([run["manual"] for run in status["runs"]], status["failure"]) == ([True, False, True], None)
    assert f"{leader} leads default, so add --ssh" in follower.run("leader job run sync").output
    assert "does not lead" in follower.run("leader once --manual sync -- sync").output
    assert len(sync.starts) == 3


@pytest.mark.parametrize("option", ["", "--manual"])
def test_overlap_policy_applies_to_manual_and_scheduled_runs(cluster, option):
    """Skips are counted, and the overtaken run's failure is kept."""
    cluster.start(names=ONE_NODE)
    machine, slow, call = cluster.leader(), cluster.job("slow"), "leader once sync --gap 0s"
    slow.exit_code, slow.duration_s = 7, 60
    guard = machine.begin(f"{call} {option} -- slow")
    cluster.wait(seconds=1)
    for _ in range(22):  # the servers and the cache trim the slow run
        machine.output_of(f"{call} -- sync")
    machine.output_of(f"{call} --manual --overlap skip -- sync")
    for _ in range(12):
        machine.output_of(f"{call} --overlap skip -- sync")
    assert (len(cluster.job("sync").starts), job_status(machine, "sync")["skips_in_a_row"]) == (22, 12)
    cluster.wait_for_process(guard)
    assert job_status(machine, "sync")["failure"]["code"] == 7
    machine.output_of(f"{call} --overlap skip -- sync")
    assert len(cluster.job("sync").starts) == 23


@pytest.mark.stage("everyday", feature="manual runs and stops")
def test_hanging_run_is_stopped_from_a_follower_without_alert_or_retry(cluster):
    """The next scheduled run starts."""
    cluster.start("*/2 * * * * root leader once sync --retries 2 -c sync\n", TWO_NODES)
    (follower,), cluster.job("sync").duration_s = cluster.followers(), 3600
    cluster.wait_until("01:56:10")
    cluster.job("sync").duration_s = 1
    assert follower.output_of("leader job stop sync").startswith("sync is stopped\n")
    assert follower.output_of("leader job stop sync") == "sync is not running\n"
    assert (recent(follower, "sync"), job_status(follower, "sync")["failure"]) == (["stopped"], None)
    cluster.wait_until("01:59:30")
    assert cluster.job("sync").minutes == ["01:56", "01:58"]
    cluster.alerts.expect()


AWKWARD_LINES = """\
@yearly root leader once twice -- first
@daily root leader once twice -- second
@yearly root leader once left -- left && leader once right -- right
@yearly root false && leader once never -- never
@yearly root leader once percent -- date +%F
@yearly root leader is-leader && plain
@yearly root leader once python3-5ge4jrtqge -- python3
@yearly root leader is-leader --verbose && asks
"""
COMMAND_ERRORS = [
    ("disable 'tw ice'", 2, "did you mean twice"),
    ("logs Python", 2, "did you mean python3-5ge4jrtqge"),
    ("disable python3-5ge4jrtqeg", 2, "did you mean python3-5ge4jrtqge"),
    ("run ''", 2, "there is no job"),
    ("clear twice --election other", 2, "it is in default"),
    ("disable twice --for 0s", 2, "--for is zero"),
    ("run twice", 2, "/etc/cron.d/jobs:1, /etc/cron.d/jobs:2"),
    ("run right", 2, "also runs left"),
    ("run percent", 1, "leader doctor"),
    ("run never", UNDECIDED, "without starting never"),
    ("logs plain", 1, "is-leader"),
    ("run asks", 1, "only asks who leads"),
]
REQUEST_ERRORS = [
    ("disable", {"for_ms": 0}, 400),
    ("disable", {"reason": "two\nlines"}, 400),
    ("disable", {"election": "other"}, 404),
    ("logs", None, 405),
    ("logs", {}, 409),
    ("start", {"nonce": "plain"}, 400),
    ("end", {"nonce": "n", "output": "?"}, 400),
]


def test_invalid_commands_and_requests_are_explained_and_change_nothing(cluster):
    """Only the command with the location that an error has listed starts a job."""
    cluster.start(AWKWARD_LINES, ONE_NODE, jobs=KEEP_OUTPUT)
    machine = cluster.leader()
    machine.output_of("leader job run twice --line /etc/cron.d/jobs:2")
    before = machine.get("/v1/job-status")["jobs"]
    for arguments, code, message in COMMAND_ERRORS:
        process = machine.run(f"leader job {arguments}")
        assert (process.result, process.stdout.getvalue()) == (code, ""), arguments
        assert message in process.output, arguments
    for action, body, status in REQUEST_ERRORS:
        assert machine.request(f"/v1/jobs/twice/{action}", body)[0] == status, (action, body)
    status, error = machine.request("/v1/job-status/Python")
    assert (status, json.loads(error)["matches"]) == (404, ["python3-5ge4jrtqge"])
    assert machine.get("/v1/job-status")["jobs"] == before
    assert (len(cluster.job("first").starts), len(cluster.job("second").starts)) == (0, 1)
