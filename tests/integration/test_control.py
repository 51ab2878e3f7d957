"""The operator commands `step-down`, `pause`, `resume` and `forget`."""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from leader.cli import control
from leader.cli.main import main
from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import (
    LEASE_S,
    PROJECT,
    Cluster,
    Node,
    Settings,
    quorum_of,
    short_directory,
    term_of,
)
from tests.support.polling import WAIT_TIMEOUT_S, always, until
from tests.support.processes import Process

pytestmark = pytest.mark.xdist_group("control")
NOBODY = 65_534
POST_AS_USER = """
import os, sys
from leader.api.transport import send_request
from leader.base.clock import now_ns
os.setgroups([])
os.setgid(int(sys.argv[1]))
os.setuid(int(sys.argv[1]))
print(send_request(sys.argv[2], sys.argv[3], now_ns() + 10 * 10**9, b"{}")[1].decode())
"""
"""A script that sends a POST request as another user. Its arguments are the uid, socket and path."""


@contextmanager
def running_cluster(quorum: LocalRedisServers, names: str = "abc") -> Iterator[Cluster]:
    """Run a new cluster, and yield it once it has settled."""
    with short_directory() as directory, Cluster(directory, Settings(quorum.urls), names, quorum) as cluster:
        cluster.settle()
        yield cluster


def wait_until_eligible(leader: Node, *others: Node) -> None:
    """Wait until the leader sees that these nodes are eligible to lead."""

    def seen() -> bool:
        entries = {entry["name"]: entry for entry in leader.status()["nodes"]}
        return all(
            (entry := entries.get(other.name))
            and entry["sees_majority"]
            and not entry["paused"]
            and entry["seen_ms_ago"] < LEASE_S * 1000 / 2
            for other in others
        )

    until(seen, "the others are able to lead")


def test_step_down_hands_over_to_the_requested_or_best_successor(
    quorum: LocalRedisServers, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The output, the log and the history all show the hand-over."""
    # By default, the command names the new leader only if that is elected within a second.
    monkeypatch.setattr(control, "SUCCESSOR_TIMEOUT_S", WAIT_TIMEOUT_S)
    with running_cluster(quorum) as cluster:
        leader = cluster.wait_for_leader()
        third, successor = cluster.others(leader)
        wait_until_eligible(leader, successor)
        # A named successor has a head start of only a tenth of the lease.
        with third.paused():
            code = main(["step-down", "--to", successor.name, "--socket", str(leader.socket)])
            output, errors = capsys.readouterr()
            assert (code, errors) == (0, "")
            until(successor.leads, "the named successor leads")
        assert "has stepped down from default" in output
        assert f"named {successor}" in output
        assert f"{successor} leads default now" in output
        leader.wait_for_log(f"uid={os.getuid()}")
        leader.wait_for_log("this node was asked to step down")
        until(
            lambda: successor.client().history()["leaderships"][1]["cause"] == "handed-over",
            "the history shows the hand-over",
        )
        wait_until_eligible(successor, *cluster.others(successor))
        with cluster.alone(successor):
            best = cluster.nodes[successor.client(WAIT_TIMEOUT_S).step_down()["successor"]]
            assert best is not successor
            best.signal(signal.SIGCONT)
            until(best.leads, "the best successor leads")


def test_step_down_is_refused_on_a_follower_or_without_valid_successor(quorum: LocalRedisServers) -> None:
    """A refusal keeps the term. `--force` steps down without an eligible successor."""
    with running_cluster(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        other = cluster.others(leader)[0]
        wait_until_eligible(leader, other)
        term = term_of(leader)
        elsewhere = other.run("step-down")
        assert elsewhere.code == 1
        assert f"{other} does not lead default: {leader} does; run this on {leader}" in elsewhere.stderr
        for mistaken in ("web-9", leader.name):
            assert leader.run("step-down", "--force", "--to", mistaken).code == 1
        unknown = leader.run("step-down", "--to", "web-9")
        assert unknown.code == 1
        assert "no other node of default is called web-9" in unknown.stderr
        itself = leader.run("step-down", "--to", leader.name)
        assert itself.code == 1
        assert "leads default already" in itself.stderr
        mistyped = leader.run("step-down", "reprots")
        assert (mistyped.code, mistyped.stderr) == (
            2,
            "leader: there is no election 'reprots'; there is: default\n",
        )
        assert other.run("pause", "--reason", "no power").code == 0
        until(lambda: entry_of(leader, other)["paused"], "the leader sees the pause")
        alone = leader.run("step-down")
        assert alone.code == 1
        assert "no other node is able to lead" in alone.stderr
        assert "no power" in alone.stderr
        assert "; --force steps down anyway" in alone.stderr
        assert term_of(leader) == term
        leader.wait_for_log("refused to step down from default: no other node")
        forced = leader.run("step-down", "--force")
        assert forced.code == 0
        assert "named nobody" in forced.output
        until(lambda: leader.leads() and term_of(leader) > term, "the node leads again after its cooldown")


def test_drain_waits_for_running_jobs_and_blocks_new_leader_run(quorum: LocalRedisServers) -> None:
    """The node leads until the jobs of both `run` and `once` have ended, and then hands over."""
    with running_cluster(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        other = cluster.others(leader)[0]
        wait_until_eligible(leader, other)
        gate = leader.directory / "gate"
        wait = f"while test -e {leader.directory} && ! test -e {gate}; do sleep 0.05; done"
        run = leader.begin("run", "--", "/bin/sh", "-c", wait)
        once = leader.begin("once", "drained", "--", "/bin/sh", "-c", wait)
        until(
            lambda: "drained" in leader.client().work() and "run" in leader.client().work(), "both jobs run"
        )
        drain = leader.begin("step-down", "--drain")
        wait_for_drain(leader)
        assert drain.poll() is None
        assert leader.leads()
        gate.touch()
        assert [process.wait(30) for process in (run, once, drain)] == [0, 0, 0]
        assert cluster.wait_for_leader(other_than=leader) is other


def test_scheduled_runs_still_start_during_a_drain(quorum: LocalRedisServers) -> None:
    """The drain does not wait for a new plain run, even of the same job, but does for `--stop-on-loss`."""
    with running_cluster(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        wait_until_eligible(leader, *cluster.others(leader))

        def start(name: str, *arguments: str) -> Process:
            file = leader.directory / name
            script = f"touch {file}; while test -e {file}; do sleep 0.05; done"
            process = leader.begin("once", *arguments, "-c", script)
            until(file.exists, f"the {name} run starts")
            return process

        first = start("first", "repeats", "--gap", "0s")
        drain = leader.begin("step-down", "--drain")
        leader.wait_for_log("draining: ")
        plain, guarded = start("plain", "repeats", "--gap", "0s"), start("guarded", "stops", "--stop-on-loss")
        (leader.directory / "first").unlink()
        assert first.wait(30) == 0
        always(lambda: drain.poll() is None, "the drain waits for the guarded run", 0.5)
        (leader.directory / "guarded").unlink()
        assert (guarded.wait(30), drain.wait(30), plain.poll()) == (0, 0, None)
        (leader.directory / "plain").unlink()
        assert plain.wait(30) == 0


def test_drain_waits_for_a_job_started_before_an_agent_restart(quorum: LocalRedisServers) -> None:
    """The job may not have reconnected to the new agent yet."""
    with running_cluster(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        wait_until_eligible(leader, *cluster.others(leader))
        marker = leader.directory / "running"
        script = f"touch {marker}; while test -e {marker}; do sleep 0.05; done"
        job = leader.begin("once", "drained-late", "--", "/bin/sh", "-c", script)
        # The agent lists the job before its response has arrived, and a kill would lose that response.
        until(marker.exists, "the job runs")
        with cluster.alone(leader):  # so that it resumes, however slow its start is
            leader.kill()
            leader.start()
            until(leader.leads, "the leadership is resumed")
            drain = leader.run("step-down", "--force", "--drain", "--timeout", "1s")
        assert drain.code == 1
        assert "the drain is still waiting for" in drain.stderr
        assert leader.leads()
        marker.unlink()
        assert job.wait(30) == 0


def test_drain_does_not_wait_for_the_job_that_requested_it(quorum: LocalRedisServers) -> None:
    """This holds for `run` and `once`. The drain waits for other jobs, and then hands over."""
    with running_cluster(quorum, "ab") as cluster:
        for job in (("run",), ("once", "leaves")):
            leader = cluster.wait_for_leader()
            (other,) = cluster.others(leader)
            wait_until_eligible(leader, other)
            gate = leader.directory / "gate"
            gate.unlink(missing_ok=True)
            wait = f"while test -e {leader.directory} && ! test -e {gate}; do sleep 0.05; done"
            beside = leader.begin("run", "--", "/bin/sh", "-c", wait)
            until(leader.client().work, "another job runs")
            asking = leader.begin(*job, "--", *leader.command("step-down", "--drain"))
            wait_for_drain(leader)
            assert leader.leads()
            gate.touch()
            assert beside.wait(30) == 0
            assert cluster.wait_for_leader(other_than=leader) is other
            asking.wait(30)


def test_timed_out_or_interrupted_drain_keeps_the_leadership(quorum: LocalRedisServers) -> None:
    """New jobs start again afterwards."""
    with running_cluster(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        wait_until_eligible(leader, *cluster.others(leader))
        term = term_of(leader)
        job = leader.begin("run", "--", "/bin/sleep", "60")
        until(leader.client().work, "the job runs")
        late = leader.run("step-down", "--drain", "--timeout", "300ms")
        assert late.code == 1
        assert "after 300ms the drain is still waiting for a command" in late.stderr
        assert f"{leader} remains the leader" in late.stderr
        waiting = leader.begin("step-down", "--drain")
        wait_for_drain(leader, number=2)
        waiting.send_signal(signal.SIGINT)
        assert waiting.wait(30) == 130
        until(lambda: try_short_job(leader) == 0, "jobs begin again")
        leader.wait_for_log("the drain is cancelled")
        assert term_of(leader) == term
        job.terminate()
        job.wait(30)


def test_pause_survives_a_crash_and_status_shows_its_reason(quorum: LocalRedisServers) -> None:
    """The node hands over, and is no candidate until it is resumed."""
    with running_cluster(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        other = cluster.others(leader)[0]
        wait_until_eligible(leader, other)
        paused = leader.run("pause", "--reason", "new disk")
        warning = f"leader: warning: with this pause, spare leader is off: {leader.name} is paused\n"
        assert (paused.code, paused.stderr) == (0, warning)
        assert cluster.wait_for_leader(other_than=leader) is other
        leader.kill()
        leader.start()
        until(lambda: "new disk" in leader.reason(), "the status shows the reason")
        assert leader.status()["pause"]["reason"] == "new disk"
        assert leader.status()["pause"]["remaining_ms"] is None
        assert "new disk" in leader.run("status").output
        other.stop()
        resumed = leader.run("resume")
        assert (resumed.code, resumed.output) == (0, "this node can lead again\n")
        cluster.wait_for_leader(other_than=other)
        again = leader.run("resume")
        assert (again.code, again.output) == (0, "this node was not paused\n")
        leader.wait_for_log(f"uid={os.getuid()}")


def test_timed_pause_expires_and_warns_if_no_other_node_can_lead(
    quorum: LocalRedisServers,
) -> None:
    """A later pause replaces an earlier one."""
    with running_cluster(quorum, "a") as cluster:
        node = cluster.nodes["a"]
        first = node.run("pause", "--for", "1h", "--reason", "long")
        assert first.code == 0
        assert "paused for 1h, " in first.output
        assert "no other node is able to lead default: nobody will" in first.stderr
        assert not node.leads()
        second = node.run("pause", "--for", "300ms")
        assert second.code == 0
        until(node.leads, "the node leads again")
        node.wait_for_log("the pause expired")
        assert node.status()["pause"] is None
        assert node.run("pause", "--for", "0s").code == 2
        assert node.run("pause", "--for", "soon").code == 2


def test_unprivileged_operator_request_is_refused_and_logged(quorum: LocalRedisServers) -> None:
    """The response has a remedy, and the log has the user's uid."""
    with running_cluster(quorum, "a") as cluster:
        node = cluster.nodes["a"]
        cluster.directory.chmod(0o755)
        for command in (["pause"], ["resume"], ["step-down"], ["forget", "b"]):
            done = subprocess.run(
                [sys.executable, "-c", POST_AS_USER, str(NOBODY), str(node.socket), path_of(command)],
                capture_output=True,
                text=True,
                cwd=PROJECT,
                check=True,
            )
            assert "adduser" in json.loads(done.stdout)["error"]
        assert node.leads()
        until(lambda: node.log().count(f"uid={NOBODY}") == 4, "each refusal is logged")


def path_of(command: list[str]) -> str:
    """Return the API route of a command."""
    return {
        "pause": "/v1/pause",
        "resume": "/v1/resume",
        "step-down": "/v1/elections/default/step-down",
        "forget": "/v1/nodes/b/forget",
    }[command[0]]


def test_forget_is_refused_for_live_or_unknown_node_or_without_majority() -> None:
    """A live node would reappear at once."""
    # The servers are not shared, because other tests can leave nodes in the registry.
    with quorum_of(3) as quorum, running_cluster(quorum, "ab") as cluster:
        gone, left = cluster.nodes["a"], cluster.nodes["b"]
        until(lambda: "a" in {entry["name"] for entry in left.status()["nodes"]}, "b has seen a")
        alive = left.run("forget", "a")
        assert alive.code == 1
        assert "a is alive, and would reappear at once: stop its agent first" in alive.stderr
        unknown = left.run("forget", "web-9")
        assert unknown.code == 1
        assert "no node is called web-9: the known nodes are a, b" in unknown.stderr
        gone.kill()

        def seen_ms_ago() -> int:
            return next(int(e["seen_ms_ago"]) for e in left.status()["nodes"] if e["name"] == "a")

        until(lambda: seen_ms_ago() > LEASE_S * 1000, "the node counts as dead")
        quorum.hang(0)
        quorum.hang(1)
        late = left.run("forget", "a")
        quorum.resume(0)
        quorum.resume(1)
        assert late.code == 1
        assert "a could not be removed from a majority of the Redis servers" in late.stderr


def test_forget_works_while_a_server_is_down() -> None:
    """Every agent drops the node, although that server later returns with its entry."""
    with quorum_of(3, save=True) as quorum, running_cluster(quorum) as cluster:
        gone, *others = cluster.nodes.values()

        def is_forgotten() -> bool:
            return all(entry["name"] != "a" for node in others for entry in node.status()["nodes"])

        gone.kill()
        until(lambda: entry_of(others[0], gone)["seen_ms_ago"] > LEASE_S * 1000, "the node counts as dead")
        quorum.save_now(0)
        quorum.kill(0)
        assert others[0].run("forget", "a").output == "a is forgotten\n"
        until(is_forgotten, "both agents drop it")
        quorum.restart(0, keep_data=True)
        until(lambda: not any(others[1].problems().values()), "the server is back")
        always(is_forgotten, "it stays forgotten", 1.5 * LEASE_S)
        gone.start()
        until(lambda: not is_forgotten(), "it can join again")


def test_pause_reason_keeps_typographic_spaces_and_joiners(quorum: LocalRedisServers) -> None:
    """Other nodes show it unchanged too."""
    reason = "disque\u00a0: 交換\u3000中 \u0645\u06cc\u200c\u0634\u0648\u062f"
    with running_cluster(quorum, "ab") as cluster:
        paused, other = cluster.nodes.values()
        assert paused.run("pause", "--reason", reason).code == 0
        until(lambda: reason in entry_of(other, paused)["reason"], "the other node has the reason")
        assert reason in paused.run("status").output


def test_concurrent_step_downs_hand_over_once(quorum: LocalRedisServers) -> None:
    """The second is refused, or reports the same hand-over."""
    with running_cluster(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        wait_until_eligible(leader, *cluster.others(leader))
        both = [leader.begin("step-down") for _ in range(2)]
        codes = sorted(process.wait(30) for process in both)
        assert codes in ([0, 1], [0, 0])
        leader.wait_for_log("no longer leads")
        assert leader.log().count("no longer leads") == 1


def test_sigterm_during_a_drain_stops_agent_and_jobs(quorum: LocalRedisServers) -> None:
    """The agent hands over as usual, and the drain fails."""
    with running_cluster(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        other = cluster.others(leader)[0]
        wait_until_eligible(leader, other)
        job = leader.begin("run", "--", "/bin/sleep", "60")
        until(leader.client().work, "the job runs")
        drain = leader.begin("step-down", "--drain")
        wait_for_drain(leader)
        assert leader.stop() == 0
        assert job.wait(30) == 75
        assert drain.wait(30) == 1
        assert cluster.wait_for_leader(other_than=leader) is other


@pytest.mark.parametrize(("number", "why"), [("SIGHUP", "is reloading"), ("SIGTERM", "is stopping")])
def test_drain_exits_1_if_the_agent_reloads_or_stops(
    quorum: LocalRedisServers, number: str, why: str
) -> None:
    """The error says why, and the log shows who requested the drain."""
    with running_cluster(quorum, "a") as cluster:
        leader = cluster.wait_for_leader()
        job = leader.begin("run", "--", "/bin/sleep", "60")
        until(leader.client().work, "the job runs")
        said = leader.directory / "said"
        drain = leader.begin("step-down", "--force", "--drain", output=said)
        until(lambda: "draining: " in leader.log(), "the drain has begun")
        assert re.search(r"draining: .* election=default uid=\d+ pid=\d+", leader.log())
        leader.signal(getattr(signal, number))
        assert drain.wait(30) == 1
        assert f"this node's agent {why}" in said.read_text().splitlines()[-1]
        job.terminate()
        job.wait(30)


def entry_of(seen_by: Node, node: Node) -> dict[str, Any]:
    """Return one node's entry in another node's status."""
    return next(entry for entry in seen_by.status()["nodes"] if entry["name"] == node.name)


def wait_for_drain(node: Node, number: int = 1) -> None:
    """Wait until the agent's drain with this number has begun and blocks new jobs."""
    # Check the log first: on a busy machine, a short job can also time out without a drain.
    until(lambda: node.log().count("draining: ") >= number, "the drain has begun")
    until(lambda: try_short_job(node) == 75, "new jobs are blocked")


def try_short_job(node: Node) -> int:
    """Run a short job under `leader run`, and return its exit code."""
    return node.run("run", "--timeout", "500ms", "--", "/bin/true").code
