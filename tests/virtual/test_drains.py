"""A drain lets the running work finish, and the node works as usual while it waits."""

import pytest

from leader.base.durations import MINUTE_NS
from leader.node import operator_commands
from leader.node.cron_jobs import HIDDEN_PROC_WARNING, CronJobSearch
from tests.virtual.agent_views import TWO_NODES
from tests.virtual.job_helpers import recent
from tests.virtual.service_helpers import MINUTELY, begin_long_job, start, states

with_both_commands = pytest.mark.parametrize("command", ["leader pause --drain", "leader step-down --drain"])


@pytest.mark.stage("everyday", feature="step-down, pause and drain")
def test_drain_stops_the_service_after_the_jobs_and_leads_until_it_has_stopped(cluster):
    """A job that begins meanwhile is awaited after the pause."""
    cluster.job("report").duration_s = 45
    leader, worker = start(cluster, "* * * * * root leader once report -- report\n"), cluster.daemon()
    worker.stop_s = 30
    cluster.wait_until("01:57:10")
    drain = leader.begin("leader pause --drain")
    cluster.wait_until("01:58:10")
    assert (worker.node, cluster.leader()) == (leader.name, leader)
    cluster.wait_until("01:58:20")
    assert (worker.clean_stops, drain.is_running) == (1, True)
    assert worker.node == cluster.leader().name != leader.name
    cluster.wait_until("01:58:48")
    assert drain.result == 0
    assert "waiting for job report and service worker to end" in drain.output
    cluster.wait(minutes=3)
    assert cluster.alerts.take() == []


def test_drain_that_times_out_kills_nothing_and_the_service_starts_again(cluster):
    """The node is not paused. Its slow stop does not count as an absence either."""
    leader, worker = start(cluster), cluster.daemon()
    worker.stop_s = 100
    drain = leader.run("leader pause --drain --timeout 20s")
    assert drain.result == 1
    assert f"still waiting for service worker; {leader} remains the leader" in drain.output
    cluster.wait(seconds=85)
    assert (worker.clean_stops, worker.node, len(worker.starts)) == (1, leader.name, 2)


def test_drain_covers_all_elections_and_needs_no_successor(cluster):
    """On a single node. It hands over only after the due line."""
    leader = start(cluster, MINUTELY, names=["web1"], elections={"default": 100, "mail": 100})
    leader.begin("leader run --service mailer mail -- daemon mailer")
    cluster.daemon("mailer").stop_s = 8
    cluster.wait_until("01:57:50")
    assert "no other node is able to lead" in leader.output_of("leader pause --drain")
    assert (cluster.time, cluster.job("sync").minutes[-1]) == ("01:58:10", "01:58")
    assert [(daemon.clean_stops, len(daemon.starts)) for daemon in cluster.daemons.values()] == [(1, 1)] * 2


def test_drain_on_a_follower_waits_for_its_job_from_an_earlier_term(cluster):
    """A reboot would kill that job."""
    cluster.job("report").duration_s = 100
    former = start(cluster, "57 1 * * * root leader once report -- report\n", services=())
    cluster.wait_until("01:57:10")
    former.output_of("leader step-down")
    former.output_of("leader pause --drain")
    assert "01:58:41" <= cluster.time <= "01:58:43"


# A long wait for jobs.


@with_both_commands
def test_run_that_starts_during_a_drain_is_retried_until_the_handover(cluster, command):
    """A retry that is not due by then does not delay the drain."""
    leader = start(cluster, services=(), names=TWO_NODES)
    begin_long_job(leader, seconds=60)
    drain = leader.begin(command)
    cluster.wait(seconds=5)
    cluster.job("flaky").exit_code = cluster.job("late").exit_code = 3
    flaky = leader.begin("leader once flaky --retries 1 --retry-delay 10s -c flaky")
    late = leader.begin("leader once late --retries 1 --retry-delay 1h -c late")
    cluster.wait(seconds=5)
    cluster.job("flaky").exit_code = 0
    cluster.wait(seconds=55)
    assert (drain.result, flaky.result, late.result) == (0, 0, 3)
    assert (len(cluster.job("flaky").starts), recent(leader, "flaky")) == (2, ["done"])


@with_both_commands
def test_service_restarts_while_a_drain_waits_for_jobs_but_no_plain_command_starts(cluster, command):
    """It crashes, and is then redeployed. The drain stops the last copy as usual."""
    leader, worker = start(cluster), cluster.daemon()
    begin_long_job(leader, seconds=60)
    drain = leader.begin(command)
    cluster.wait(seconds=5)
    leader.begin("leader run -- daemon batch")
    for interrupt in (worker.copies[-1].kill, leader.restart_service):
        interrupt()
        cluster.wait(seconds=2)
        assert worker.node == leader.name
    worker.stop_s = 20
    assert cluster.wait_for_process(drain).result == 0
    assert (worker.clean_stops, cluster.daemon("batch").starts) == (2, [])


@pytest.mark.parametrize("fault", ["failing", "absent"])
def test_service_that_is_down_while_a_drain_waits_is_reported_and_causes_no_handover(cluster, fault):
    """The job may rely on this node's leadership."""
    leader = start(cluster)
    begin_long_job(leader, seconds=240)
    drain = leader.begin("leader pause --drain")
    cluster.wait(seconds=5)
    if fault == "failing":
        cluster.daemon().broken_on = {leader}
    else:
        leader.stop_service()
    cluster.wait(seconds=220)
    cluster.alerts.expect(f"{leader} still leads default because a drain is waiting")
    assert (leader.leads(), cluster.followers()[0].run("leader health").result) == (True, 1)
    assert cluster.wait_for_process(drain).result == 0


def test_stopped_service_stays_stopped_if_another_job_delays_the_drain(cluster):
    """The drain must wait for a new job that a hand-over would stop."""
    leader, worker = start(cluster), cluster.daemon()
    worker.stop_s, cluster.job("report").duration_s = 10, 30
    drain = leader.begin("leader pause --drain")
    cluster.wait(seconds=5)
    report = leader.begin("leader once report --stop-on-loss -- report")
    cluster.wait(seconds=25)
    assert (leader.leads(), worker.clean_stops, len(worker.starts)) == (True, 1, 1)
    assert (cluster.wait_for_process(drain).result, report.result) == (0, 0)


@pytest.mark.parametrize("ending", ["finished", "cancelled"])
def test_service_that_a_long_drain_keeps_stopped_is_reported_and_leaves_no_mark(cluster, ending):
    """The scheduler stops at once, and the drain waits for the worker's task."""
    leader = start(cluster, services=("worker", "scheduler"), names=TWO_NODES)
    (follower,) = cluster.followers()
    cluster.daemon().stop_s = 420
    drain = leader.begin("leader pause --drain --timeout 2h")
    cluster.wait(seconds=295)
    assert leader.problems() == []
    cluster.wait(seconds=110)
    cluster.alerts.expect(f"service scheduler is down: a drain on {leader} has stopped it")
    assert [machine.run("leader health").result for machine in cluster.machines] == [1, 1]
    assert f"scheduler is stopped by a drain on {leader}" in follower.terminal_output("leader status")
    if ending == "cancelled":
        drain.kill()
    cluster.wait(minutes=3)
    cluster.alerts.expect("service scheduler runs again")
    assert cluster.daemon("scheduler").node == (leader if ending == "cancelled" else follower).name
    assert sorted(states(follower, "scheduler").values()) == ["running", "waiting"]


def test_pause_succeeds_if_only_the_release_of_the_lease_outlasts_the_timeout(cluster):
    """The sender runs under `leader run`. The release waits for it, but the drain does not."""
    cluster.start("", ["web1"], lease="10s")
    leader, batch = cluster.leader(), cluster.daemon("batch")
    batch.stop_s = 2
    leader.begin("leader run -- daemon batch")
    cluster.wait(seconds=15)
    variables = f"LEADER_ELECTION=default LEADER_TERM={batch.copies[-1].environment['LEADER_TERM']}"
    leader.output_of(f"sh -c '{variables} leader pause --drain --timeout 1s'")
    assert (leader.leads(), batch.clean_stops) == (False, 1)


@pytest.mark.parametrize(("option", "exit_code"), [("", 0), ("--timeout 5m", 1)])
def test_wait_after_the_pause_has_its_own_timeout_by_default(cluster, option, exit_code):
    """The job starts every minute and takes three. An explicit timeout limits the whole command."""
    job = cluster.job("moodle")
    job.duration_s = 182
    cluster.start("* * * * * root leader once moodle -- moodle\n", TWO_NODES)
    cluster.wait_until("01:56:20")
    leader = cluster.leader()
    drain = leader.begin(f"leader pause --drain {option}")
    cluster.wait_until("02:00:20")
    assert "this node is draining, and waits for job moodle" in leader.output_of("leader status")
    cluster.wait_until("02:02:10")
    assert (drain.result, len(job.minutes), len(set(job.minutes))) == (exit_code, 7, 7)


# The jobs of `is-leader` lines.

ASKS, CLAIMS = "leader is-leader --timeout 1s", "leader is-leader"


def start_is_leader_job(cluster, guard=ASKS):
    """Return the leader at 01:57:20. Its job started at 01:57:01, and takes 100 s."""
    cluster.job("sync").duration_s = 100
    cluster.start(f"57,58 1 * * * root {guard} && sync --password=secret\n", TWO_NODES)
    cluster.wait_until("01:57:20")
    return cluster.leader()


@with_both_commands
def test_drain_leads_until_the_job_of_a_claiming_line_has_ended(cluster, command):
    """Meanwhile it also starts the next run."""
    leader = start_is_leader_job(cluster, CLAIMS)
    drain = leader.begin(command)
    cluster.wait_until("01:58:40")
    assert (leader.leads(), "waiting for job sync" in drain.output and "sync-" not in drain.output) == (
        True,
        True,
    )
    cluster.wait_until("01:58:43")
    assert not leader.leads()
    assert cluster.wait_for_process(drain).result == 0
    assert cluster.time[:5] == ("01:59" if "pause" in command else "01:58")


@with_both_commands
def test_drain_that_a_claiming_line_requests_does_not_wait_for_that_line(cluster, command):
    """It would wait for itself."""
    cluster.start(f"57 1 * * * root leader is-leader && {command} && reboot\n", TWO_NODES)
    leader = cluster.leader()
    cluster.wait_until("01:57:12")
    assert (cluster.job("reboot").nodes, leader.leads()) == ([leader.name], False)


def test_drain_pauses_first_and_then_waits_for_the_job_of_a_line_that_asks(cluster):
    """The successor starts the next run meanwhile."""
    leader = start_is_leader_job(cluster)
    (successor,) = cluster.followers()
    drain = leader.begin("leader pause --drain")
    cluster.wait(seconds=3)
    job = f"cron job sync (user root, pid {cluster.job('sync').starts[0].process.pid})"
    assert drain.output.startswith(f"waiting for {job} to end; this node is paused")
    assert f"this node is draining, and waits for {job} to end" in leader.output_of("leader status")
    assert (cluster.wait_for_process(drain).result, cluster.time) == (0, "01:58:41")
    assert "the drain has finished\n" in drain.output
    assert drain.output.count(job) == 1
    assert cluster.job("sync").nodes == [leader.name, successor.name]


def test_step_down_does_not_wait_for_the_job_of_a_line_that_asks_but_a_later_pause_does(cluster):
    """The job does not need the leadership, but a reboot of the follower would kill it."""
    former = start_is_leader_job(cluster)
    former.output_of("leader step-down --drain")
    assert cluster.time == "01:57:20"
    former.output_of("leader pause --drain")
    assert cluster.time == "01:58:41"


def test_drain_that_times_out_on_an_is_leader_job_fails_and_stays_paused(cluster):
    """The job is not killed."""
    leader = start_is_leader_job(cluster)
    drain = leader.run("leader pause --drain --timeout 20s")
    assert (drain.result, cluster.time) == (1, "01:57:40")
    assert "still waiting for cron job sync (user root, pid " in drain.output
    assert f"{leader} is paused" in drain.output
    assert "secret" not in drain.output + leader.log
    assert leader.get("/v1/status")["pause"]
    assert cluster.job("sync").starts[0].process.is_running


def test_drain_names_a_job_that_started_over_a_day_ago_and_does_not_wait(cluster):
    """It is taken for a daemon."""
    leader = start_is_leader_job(cluster)
    leader.cron.jobs[0].started_ns -= 24 * 60 * MINUTE_NS
    output = leader.output_of("leader pause --drain")
    assert cluster.time == "01:57:20"
    assert "over a day ago: cron job sync" in output


def test_drain_waits_for_any_job_of_cron_that_started_while_the_node_led(cluster):
    """It may be a script that has asked. One that starts after the step-down cannot have got a yes."""
    cluster.job("script").duration_s = cluster.job("later").duration_s = 200
    cluster.start("56 1 * * * root script\n57 1 * * * root later\n", TWO_NODES)
    cluster.wait_until("01:56:30")
    former = cluster.leader()
    former.output_of("leader step-down")
    cluster.wait_until("01:57:30")
    output = former.output_of("leader pause --drain")
    assert (cluster.time, "cron job script" in output, "later" in output) == ("01:59:21", True, False)


def test_drain_ignores_the_lines_that_cron_calls_after_the_pause(cluster):
    """Each line works for 70 s before it asks, so that one of them is always running."""
    cluster.job("prepare").duration_s = 70
    cluster.start("* * * * * root prepare; leader is-leader && sync\n", TWO_NODES)
    cluster.wait_until("01:57:20")
    leader = cluster.leader()
    leader.output_of("leader pause --drain")
    assert cluster.time == "01:58:11"


@pytest.mark.parametrize("guard", [ASKS, CLAIMS])
@pytest.mark.parametrize("time", ["01:57:00.2", "01:57:01"])
def test_forced_drain_at_the_due_time_leaves_no_is_leader_job_running(cluster, time, guard):
    """Cron's call comes just after or just before the pause. So its guard says no, or its job is awaited."""
    cluster.job("sync").duration_s = 30
    cluster.start(f"57 1 * * * root {guard} && sync\n", ["web1"])
    cluster.wait_until(time)
    cluster.leader().output_of("leader pause --drain --force")
    finished = len(cluster.job("sync").finished)
    cluster.wait_until("01:57:50")
    assert finished == len(cluster.job("sync").starts) == (time == "01:57:01")


# Two drains at once.


def test_drain_prefers_a_successor_that_is_not_draining(cluster):
    """The draining follower is the node that would otherwise be chosen, since it won the first election."""
    first = start(cluster)
    begin_long_job(first, seconds=200)
    first.output_of("leader step-down --force")
    first.begin("leader pause --drain")
    cluster.wait(seconds=20)
    cluster.leader().output_of("leader pause --drain")
    cluster.wait(seconds=2)
    assert cluster.daemon().node == cluster.leader().name != first.name


def test_draining_node_that_becomes_the_leader_runs_the_service(cluster):
    """No other node is left."""
    first = start(cluster, names=TWO_NODES)
    begin_long_job(first, seconds=200)
    first.output_of("leader step-down")
    first.begin("leader pause --drain")
    cluster.wait(seconds=20)
    cluster.leader().output_of("leader pause --drain")
    cluster.wait_for(lambda: cluster.daemon().node == first.name, within_s=2)


# What the operator is told.


@with_both_commands
def test_status_shows_what_a_drain_waits_for_until_it_is_cancelled(cluster, command):
    """A drain is no problem, so the health check passes."""
    leader = start(cluster, names=TWO_NODES)
    cluster.daemon().stop_s = 60
    begin_long_job(leader, seconds=20)
    drain = leader.begin(command)
    for work in ("job archive and service worker", "service worker"):
        cluster.wait(seconds=12)
        for output in (leader.terminal_output, leader.output_of):
            assert f"this node is draining, and waits for {work} to end" in output("leader status")
    leader.output_of("leader health")
    drain.kill()
    assert "draining" not in leader.terminal_output("leader status")


@with_both_commands
@pytest.mark.parametrize("is_missing", [True, False])
def test_drain_warns_if_the_successor_lacks_a_service(cluster, command, is_missing):
    """It still succeeds."""
    leader = start(cluster, names=TWO_NODES)
    (successor,) = cluster.followers()
    if is_missing:
        successor.stop_service()
    cluster.wait(seconds=10)
    warning = f"warning: {successor} does not report the service worker as ready"
    assert (warning in leader.output_of(command)) is is_missing


@pytest.mark.parametrize(
    ("guard", "is_proc_hidden", "code"),
    [
        ("sleep 1; leader is-leader", True, 1),
        ("leader is-leader", True, 0),
        ("sleep 1; leader is-leader", False, 0),
    ],
)
def test_drain_fails_only_if_it_cannot_see_the_job_of_a_line_that_asks(
    cluster, monkeypatch, guard, is_proc_hidden, code
):
    """The node is paused in any case."""
    cluster.start(f"30 * * * * root {guard} && sync\n", TWO_NODES)
    if is_proc_hidden:
        search = CronJobSearch(warning=HIDDEN_PROC_WARNING, is_proc_hidden=True)
        monkeypatch.setattr(operator_commands, "find_cron_jobs", lambda *_: search)
    leader = cluster.leader()
    drain = leader.run("leader pause --drain")
    assert (drain.result, "/proc hides" in drain.output) == (code, is_proc_hidden)
    assert "this node is paused" in drain.output
    assert cluster.leader() is not leader
