"""The operator commands `step-down`, `pause`, `resume` and `forget`. The node a leads first."""

import re
import signal

import pytest

from tests.virtual.failover import json_output, leaders, start_ranked, status_entry


def start(cluster, names):
    """Start machines without crontabs or preemption."""
    return start_ranked(cluster, dict.fromkeys(names, ""), election="")


def refusal(machine, command: str) -> str:
    """Run a command that must exit with 1, and return its error."""
    process = machine.run(command)
    assert process.result == 1, process.output
    return process.stderr.getvalue()


def begin_long_job(machine):
    """Start a `once` job that runs for a minute."""
    machine.cluster.job("backup").duration_s = 60
    guard = machine.begin("leader once backup -- backup")
    machine.cluster.wait_for(lambda: machine.cluster.job("backup").starts)
    return guard


@pytest.mark.stage("everyday", feature="step-down, pause and drain")
def test_step_down_hands_over_to_the_requested_or_best_successor(cluster):
    """The output, the log and the history all show the hand-over."""
    a, _, c = start(cluster, "abc")
    command = a.run("leader step-down --to c")
    assert (command.result, command.stderr.getvalue()) == (0, "")
    for text in ("has stepped down from default", "named c", "c leads default now"):
        assert text in command.output
    assert "uid=" in a.log
    assert "this node was asked to step down" in a.log
    cluster.wait(seconds=20)
    assert json_output(c, "history")["leaderships"][1]["cause"] == "handed-over"
    assert "named a" in c.output_of("leader step-down")
    assert leaders(c) == "a c a"


def test_step_down_is_refused_on_a_follower_or_without_valid_successor(cluster):
    """A refusal keeps the term. `--force` steps down without an eligible successor."""
    a, b = start(cluster, "ab")
    assert "b does not lead default: a does; run this on a" in refusal(b, "leader step-down")
    for command in ("leader step-down", "leader step-down --force"):
        assert "no other node of default is called web-9" in refusal(a, f"{command} --to web-9")
        assert "leads default already" in refusal(a, f"{command} --to a")
    mistyped = a.run("leader step-down reprots")
    assert mistyped.result == 2
    assert mistyped.output == "leader: there is no election 'reprots'; there is: default\n"

    b.output_of("leader pause --reason 'no power'")
    cluster.wait(seconds=10)
    error = refusal(a, "leader step-down")
    assert re.search("no other node is able to lead.*no power.*; --force steps down anyway", error)
    assert "refused to step down from default: no other node" in a.log
    assert leaders(a) == "a"
    assert "named nobody" in a.output_of("leader step-down --force")
    cluster.wait_for(a.leads)
    assert leaders(a) == "a a"


def test_concurrent_step_downs_hand_over_once(cluster):
    """The second is refused, or reports the same hand-over."""
    a, b = start(cluster, "ab")
    commands = [a.begin("leader step-down") for _ in range(2)]
    cluster.wait(seconds=20)
    assert sorted(command.result for command in commands) in ([0, 1], [0, 0])
    assert (leaders(b), a.log.count("no longer leads")) == ("a b", 1)


def test_drain_waits_for_a_job_that_started_before_an_agent_crash(cluster):
    """The job may not have reconnected to the new agent yet."""
    a, b = start(cluster, "ab")
    guard = begin_long_job(a)
    a.agent.kill()
    a.start_agent()
    cluster.wait_for(a.leads, step_s=0.1)
    assert "the drain is still waiting for" in refusal(a, "leader step-down --force --drain --timeout 1s")
    assert a.leads()
    a.output_of("leader step-down --drain")
    assert (guard.result, b.leads()) == (0, True)


@pytest.mark.parametrize(("number", "state"), [(signal.SIGHUP, "reloading"), (signal.SIGTERM, "stopping")])
def test_drain_exits_1_if_the_agent_reloads_or_stops(cluster, number, state):
    """The error says why, and the log shows who requested the drain."""
    (a,) = start(cluster, "a")
    begin_long_job(a)
    drain = a.begin("leader step-down --force --drain")
    cluster.wait(seconds=2)
    assert re.search(r"draining: .* election=default uid=\d+ pid=\d+", a.log)
    a.agent.signal(number)
    assert cluster.wait_for_process(drain).result == 1
    assert f"this node's agent is {state}" in drain.output.splitlines()[-1]


@pytest.mark.stage("everyday", feature="step-down, pause and drain")
def test_pause_survives_a_crash_and_every_node_shows_its_reason(cluster):
    """The node is no candidate until it is resumed. Typographic spaces and joiners are kept."""
    reason = "disque\u00a0: 交換\u3000中 \u0645\u06cc\u200c\u0634\u0648\u062f"
    a, b = start(cluster, "ab")
    warning = "leader: warning: with this pause, spare leader is off: a is paused\n"
    paused = a.run(f"leader pause --reason '{reason}'")
    assert (paused.result, paused.stderr.getvalue()) == (0, warning)
    cluster.wait_for(b.leads, within_s=2)
    a.agent.kill()
    a.start_agent()
    b.restart_agent()
    cluster.wait(seconds=20)
    pause = a.get("/v1/status")["pause"]
    assert (pause["reason"], pause["remaining_ms"]) == (reason, None)
    assert reason in a.run("leader status").output
    assert reason in status_entry(a, seen_by=b)["reason"]

    b.stop_agent()
    assert a.output_of("leader resume") == "this node can lead again\n"
    cluster.wait_for(a.leads)
    assert a.output_of("leader resume") == "this node was not paused\n"
    assert leaders(a) == "a b b a"
    assert "uid=" in a.log


def test_timed_pause_expires_and_warns_if_no_other_node_can_lead(cluster):
    """A later pause replaces an earlier one."""
    (a,) = start(cluster, "a")
    output = a.output_of("leader pause --for 1h --reason long")
    assert "paused for 1h, " in output
    assert "no other node is able to lead default: nobody will" in output
    a.output_of("leader pause --for 1m")
    cluster.wait(seconds=59)
    assert not a.leads()
    cluster.wait_for(a.leads, within_s=15)
    assert "the pause expired" in a.log
    assert a.get("/v1/status")["pause"] is None
    assert [a.run(f"leader pause --for {duration}").result for duration in ("0s", "soon")] == [2, 2]


def test_forget_is_refused_for_a_live_or_unknown_node_or_without_majority(cluster):
    """A live node would reappear at once."""
    a, b = start(cluster, "ab")
    assert "a is alive, and would reappear at once: stop its agent first" in refusal(b, "leader forget a")
    assert "no node is called web-9: the known nodes are a, b" in refusal(b, "leader forget web-9")
    a.agent.kill()
    cluster.wait(seconds=15)
    b.cut_links(*cluster.servers[:2])
    assert "a could not be removed from a majority of the Redis servers" in refusal(b, "leader forget a")


@pytest.mark.stage("everyday", feature="forgotten, moved and copied nodes")
def test_forget_works_while_a_server_is_down(cluster):
    """Every agent drops the node, although that server later returns with its entry."""
    a, b, c = start(cluster, "abc")
    a.agent.kill()
    cluster.wait(seconds=15)
    cluster.servers[0].save()
    cluster.servers[0].kill()
    assert b.output_of("leader forget a") == "a is forgotten\n"
    cluster.wait(seconds=10)
    cluster.servers[0].start(keep_data=True)
    for _ in range(6):
        assert status_entry(a, seen_by=b) == status_entry(a, seen_by=c) == {}
        cluster.wait(seconds=5)
    a.start_agent()
    cluster.wait_for(lambda: status_entry(a, seen_by=c))
