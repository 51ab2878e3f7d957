"""What an operator asks of an agent: to step down, to pause, to resume, to forget a node."""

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
ASK = """
import os, sys
from leader.api.transport import send_request
from leader.base.clock import now_ns
os.setgroups([])
os.setgid(int(sys.argv[1]))
os.setuid(int(sys.argv[1]))
print(send_request(sys.argv[2], sys.argv[3], now_ns() + 10 * 10**9, b"{}")[1].decode())
"""
"""Asks the socket at its second word, as another user."""


@contextmanager
def nodes(quorum: LocalRedisServers, names: str = "abc") -> Iterator[Cluster]:
    """A cluster of its own, settled."""
    with short_directory() as directory, Cluster(directory, Settings(quorum.urls), names, quorum) as cluster:
        cluster.settle()
        yield cluster


def able(leader: Node, *others: Node) -> None:
    """Wait until the leader sees that these could lead."""

    def seen() -> bool:
        entries = {entry["name"]: entry for entry in leader.status()["nodes"]}
        return all(
            (entry := entries.get(other.name)) and entry["sees_majority"] and not entry["paused"]
            for other in others
        )

    until(seen, "the others are able to lead")


def test_a_step_down_names_who_leads_next(quorum: LocalRedisServers) -> None:
    """The one that was asked for, or the best; the old leader rests, and both are told and logged."""
    with nodes(quorum) as cluster:
        leader = cluster.wait_for_leader()
        heir = cluster.others(leader)[1]
        able(leader, heir)
        # A named successor has a head start of only a tenth of the lease.
        with cluster.others(leader)[0].paused():
            done = leader.run("step-down", "--to", heir.name)
        assert (done.code, done.complaint) == (0, "")
        assert "has stepped down from default" in done.output
        assert f"named {heir}" in done.output
        assert f"{heir} leads default now" in done.output
        assert heir.leads()
        leader.tells(f"uid={os.getuid()}")
        leader.tells("this node was asked to step down")
        until(lambda: heir.client().history()["leaderships"][1]["cause"] == "handed-over", "it is told")
        able(heir, *cluster.others(heir))
        best = heir.client(WAIT_TIMEOUT_S).step_down()["successor"]
        assert cluster.wait_for_leader(other_than=heir).name == best


def test_a_step_down_is_refused_in_one_sentence_and_changes_nothing(quorum: LocalRedisServers) -> None:
    """Where this node does not lead, nobody is like that, or nobody else is able; `--force` does it then."""
    with nodes(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        other = cluster.others(leader)[0]
        able(leader, other)
        term = term_of(leader)
        elsewhere = other.run("step-down")
        assert elsewhere.code == 1
        assert f"{other} does not lead default: {leader} does; run this on {leader}" in elsewhere.complaint
        for mistaken in ("web-9", leader.name):
            assert leader.run("step-down", "--force", "--to", mistaken).code == 1
        unknown = leader.run("step-down", "--to", "web-9")
        assert unknown.code == 1
        assert "no other node of default is called web-9" in unknown.complaint
        itself = leader.run("step-down", "--to", leader.name)
        assert itself.code == 1
        assert "leads default already" in itself.complaint
        mistyped = leader.run("step-down", "reprots")
        assert (mistyped.code, mistyped.complaint) == (
            2,
            "leader: there is no election 'reprots'; there is: default\n",
        )
        assert other.run("pause", "--reason", "no power").code == 0
        until(lambda: entry_of(leader, other)["paused"], "it is seen")
        alone = leader.run("step-down")
        assert alone.code == 1
        assert "no other node is able to lead" in alone.complaint
        assert "no power" in alone.complaint
        assert "; --force steps down anyway" in alone.complaint
        assert term_of(leader) == term
        leader.tells("refused to step down from default: no other node")
        forced = leader.run("step-down", "--force")
        assert forced.code == 0
        assert "named nobody" in forced.output
        until(lambda: leader.leads() and term_of(leader) > term, "after its rest it leads again")


def test_a_drain_waits_for_the_jobs_that_run_and_starts_no_leader_run(quorum: LocalRedisServers) -> None:
    """Of `run` and of `once`; meanwhile the node leads on, and when both have ended it hands over."""
    with nodes(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        other = cluster.others(leader)[0]
        able(leader, other)
        gate = leader.directory / "gate"
        wait = f"while test -e {leader.directory} && ! test -e {gate}; do sleep 0.05; done"
        run = leader.begin("run", "--", "/bin/sh", "-c", wait)
        once = leader.begin("once", "drained", "--", "/bin/sh", "-c", wait)
        until(lambda: "drained" in leader.client().work() and "run" in leader.client().work(), "both run")
        drain = leader.begin("step-down", "--drain")
        wait_for_drain(leader)
        assert drain.poll() is None
        assert leader.leads()
        gate.touch()
        assert [process.wait(30) for process in (run, once, drain)] == [0, 0, 0]
        assert cluster.wait_for_leader(other_than=leader) is other


def test_runs_that_come_due_during_a_drain_start(quorum: LocalRedisServers) -> None:
    """A plain one outlives the drain, even of the same job. One that a hand-over would stop is awaited."""
    with nodes(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        able(leader, *cluster.others(leader))

        def start(name: str, *arguments: str) -> Process:
            file = leader.directory / name
            script = f"touch {file}; while test -e {file}; do sleep 0.05; done"
            process = leader.begin("once", *arguments, "-c", script)
            until(file.exists, f"the {name} run starts")
            return process

        first = start("first", "repeats", "--gap", "0s")
        drain = leader.begin("step-down", "--drain")
        leader.tells("draining: ")
        plain, guarded = start("plain", "repeats", "--gap", "0s"), start("guarded", "stops", "--stop-on-loss")
        (leader.directory / "first").unlink()
        assert first.wait(30) == 0
        always(lambda: drain.poll() is None, "the drain waits for the guarded run", 0.5)
        (leader.directory / "guarded").unlink()
        assert (guarded.wait(30), drain.wait(30), plain.poll()) == (0, 0, None)
        (leader.directory / "plain").unlink()
        assert plain.wait(30) == 0


def test_a_drain_waits_for_a_job_that_an_agent_before_this_one_started(quorum: LocalRedisServers) -> None:
    """It runs on while the agent is away, and has perhaps not met the new one yet."""
    with nodes(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        able(leader, *cluster.others(leader))
        gate = leader.directory / "gate"
        wait = f"while test -e {leader.directory} && ! test -e {gate}; do sleep 0.05; done"
        job = leader.begin("once", "drained-late", "--", "/bin/sh", "-c", wait)
        until(lambda: "drained-late" in leader.client().work(), "it runs")
        with cluster.alone(leader):  # so that it resumes, however slow its start is
            leader.kill()
            leader.start()
            until(leader.leads, "it has resumed")
            drain = leader.run("step-down", "--force", "--drain", "--timeout", "1s")
        assert drain.code == 1
        assert "the drain is still waiting for" in drain.complaint
        assert leader.leads()
        gate.touch()
        assert job.wait(30) == 0


def test_a_drain_does_not_wait_for_the_job_that_asks_for_it(quorum: LocalRedisServers) -> None:
    """Be it of `run` or of `once`; it waits for the others, and then hands over."""
    with nodes(quorum, "ab") as cluster:
        for job in (("run",), ("once", "leaves")):
            leader = cluster.wait_for_leader()
            (other,) = cluster.others(leader)
            able(leader, other)
            gate = leader.directory / "gate"
            gate.unlink(missing_ok=True)
            wait = f"while test -e {leader.directory} && ! test -e {gate}; do sleep 0.05; done"
            beside = leader.begin("run", "--", "/bin/sh", "-c", wait)
            until(leader.client().work, "another one runs")
            asking = leader.begin(*job, "--", *leader.command("step-down", "--drain"))
            wait_for_drain(leader)
            assert leader.leads()
            gate.touch()
            assert beside.wait(30) == 0
            assert cluster.wait_for_leader(other_than=leader) is other
            asking.wait(30)


def test_a_drain_that_is_given_up_changes_nothing(quorum: LocalRedisServers) -> None:
    """By its time-out, or because the operator goes away: jobs begin as before."""
    with nodes(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        able(leader, *cluster.others(leader))
        term = term_of(leader)
        job = leader.begin("run", "--", "/bin/sleep", "60")
        until(leader.client().work, "it runs")
        late = leader.run("step-down", "--drain", "--timeout", "300ms")
        assert late.code == 1
        assert late.complaint.endswith(
            "leader: after 300ms the drain is still waiting for a command or block under `leader run`; "
            f"{leader} remains the leader of default; end it, or use a longer --timeout\n"
        )
        waiting = leader.begin("step-down", "--drain")
        wait_for_drain(leader, number=2)
        waiting.send_signal(signal.SIGINT)
        assert waiting.wait(30) == 130
        until(lambda: late_start(leader) == 0, "jobs begin again")
        leader.tells("the drain is cancelled: the command that requested it has exited election=default")
        assert term_of(leader) == term
        job.terminate()
        job.wait(30)


def test_a_pause_lasts_over_a_crash_and_is_shown_with_its_reason(quorum: LocalRedisServers) -> None:
    """The node hands over, contends for nothing, and contends again when it is resumed."""
    with nodes(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        other = cluster.others(leader)[0]
        able(leader, other)
        paused = leader.run("pause", "--reason", "new disk")
        assert (paused.code, paused.complaint) == (0, "")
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
        leader.tells(f"uid={os.getuid()}")


def test_a_pause_for_a_time_ends_by_itself_and_warns_if_nobody_else_is_there(
    quorum: LocalRedisServers,
) -> None:
    """A later pause replaces an earlier one."""
    with nodes(quorum, "a") as cluster:
        node = cluster.nodes["a"]
        first = node.run("pause", "--for", "1h", "--reason", "long")
        assert first.code == 0
        assert "paused for 1h, " in first.output
        assert "no other node is able to lead default: nobody will" in first.complaint
        assert not node.leads()
        second = node.run("pause", "--for", "300ms")
        assert second.code == 0
        until(node.leads, "it leads again")
        node.tells("the pause expired")
        assert node.status()["pause"] is None
        assert node.run("pause", "--for", "0s").code == 2
        assert node.run("pause", "--for", "soon").code == 2


def test_who_may_not_change_anything_is_refused_and_told_what_to_do(quorum: LocalRedisServers) -> None:
    """Another user may look; the refusal is in the log, with that user's uid."""
    with nodes(quorum, "a") as cluster:
        node = cluster.nodes["a"]
        cluster.directory.chmod(0o755)
        for command in (["pause"], ["resume"], ["step-down"], ["forget", "b"]):
            done = subprocess.run(
                [sys.executable, "-c", ASK, str(NOBODY), str(node.socket), path_of(command)],
                capture_output=True,
                text=True,
                cwd=PROJECT,
                check=True,
            )
            assert "adduser" in json.loads(done.stdout)["error"]
        assert node.leads()
        until(lambda: node.log().count(f"uid={NOBODY}") == 4, "each is logged")


def path_of(command: list[str]) -> str:
    """Where the command asks."""
    return {
        "pause": "/v1/pause",
        "resume": "/v1/resume",
        "step-down": "/v1/elections/default/step-down",
        "forget": "/v1/nodes/b/forget",
    }[command[0]]


def test_only_a_node_that_is_gone_is_forgotten() -> None:
    """One that lives would come back at once; one that never was is a mistake."""
    # The servers are not shared, because other tests can leave nodes in the registry.
    with quorum_of(3) as quorum, nodes(quorum, "ab") as cluster:
        gone, left = cluster.nodes["a"], cluster.nodes["b"]
        until(lambda: "a" in {entry["name"] for entry in left.status()["nodes"]}, "b has seen a")
        alive = left.run("forget", "a")
        assert alive.code == 1
        assert "a is alive, and would reappear at once: stop its agent first" in alive.complaint
        unknown = left.run("forget", "web-9")
        assert unknown.code == 1
        assert "no node is called web-9: the known nodes are a, b" in unknown.complaint
        gone.kill()

        def seen_ms_ago() -> int:
            return next(int(e["seen_ms_ago"]) for e in left.status()["nodes"] if e["name"] == "a")

        until(lambda: seen_ms_ago() > LEASE_S * 1000, "it is seen no more")
        quorum.hang(0)
        quorum.hang(1)
        late = left.run("forget", "a")
        quorum.resume(0)
        quorum.resume(1)
        assert late.code == 1
        assert "a could not be removed from a majority of the Redis servers" in late.complaint


def test_a_node_is_forgotten_while_a_server_is_down() -> None:
    """Every agent drops it, although that server keeps its entry and returns with it."""
    with quorum_of(3, save=True) as quorum, nodes(quorum) as cluster:
        gone, *others = cluster.nodes.values()

        def is_forgotten() -> bool:
            return all(entry["name"] != "a" for node in others for entry in node.status()["nodes"])

        gone.kill()
        until(lambda: entry_of(others[0], gone)["seen_ms_ago"] > LEASE_S * 1000, "it is no longer alive")
        quorum.save_now(0)
        quorum.kill(0)
        assert others[0].run("forget", "a").output == "a is forgotten\n"
        until(is_forgotten, "both agents drop it")
        quorum.restart(0, keep_data=True)
        until(lambda: not any(others[1].problems().values()), "the server is back")
        always(is_forgotten, "it stays forgotten", 1.5 * LEASE_S)
        gone.start()
        until(lambda: not is_forgotten(), "it can join again")


def test_a_pause_reason_keeps_typographic_spaces_and_joiners(quorum: LocalRedisServers) -> None:
    """Other nodes show it unchanged too."""
    reason = "disque\u00a0: 交換\u3000中 \u0645\u06cc\u200c\u0634\u0648\u062f"
    with nodes(quorum, "ab") as cluster:
        paused, other = cluster.nodes.values()
        assert paused.run("pause", "--reason", reason).code == 0
        until(lambda: reason in entry_of(other, paused)["reason"], "the other node has the reason")
        assert reason in paused.run("status").output


def test_two_step_downs_at_once_hand_over_once(quorum: LocalRedisServers) -> None:
    """One is carried out, the other hears that this node does not lead, or of the same hand-over."""
    with nodes(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        able(leader, *cluster.others(leader))
        both = [leader.begin("step-down") for _ in range(2)]
        codes = sorted(process.wait(30) for process in both)
        assert codes in ([0, 1], [0, 0])
        leader.tells("no longer leads")
        assert leader.log().count("no longer leads") == 1


def test_a_stop_during_a_drain_ends_the_agent(quorum: LocalRedisServers) -> None:
    """SIGTERM hands over as always, and the jobs with it."""
    with nodes(quorum, "ab") as cluster:
        leader = cluster.wait_for_leader()
        other = cluster.others(leader)[0]
        able(leader, other)
        job = leader.begin("run", "--", "/bin/sleep", "60")
        until(leader.client().work, "it runs")
        drain = leader.begin("step-down", "--drain")
        wait_for_drain(leader)
        assert leader.stop() == 0
        assert job.wait(30) == 75
        assert drain.wait(30) == 1
        assert cluster.wait_for_leader(other_than=leader) is other


@pytest.mark.parametrize(("number", "why"), [("SIGHUP", "is reloading"), ("SIGTERM", "is stopping")])
def test_whoever_waits_for_a_drain_is_told_that_the_agent_goes(
    quorum: LocalRedisServers, number: str, why: str
) -> None:
    """In a sentence, and with 1; the drain and its end are in the log, with who asked for it."""
    with nodes(quorum, "a") as cluster:
        leader = cluster.wait_for_leader()
        job = leader.begin("run", "--", "/bin/sleep", "60")
        until(leader.client().work, "it runs")
        said = leader.directory / "said"
        drain = leader.begin("step-down", "--force", "--drain", output=said)
        until(lambda: "draining: " in leader.log(), "the drain has begun")
        assert re.search(r"draining: .* election=default uid=\d+ pid=\d+", leader.log())
        leader.signal(getattr(signal, number))
        assert drain.wait(30) == 1
        assert said.read_text().splitlines()[-1] == (
            f"leader: this node's agent {why}, and no longer waits for jobs of default: check the leader "
            "with `leader status`, and retry if necessary"
        )
        job.terminate()
        job.wait(30)


def entry_of(seen_by: Node, node: Node) -> dict[str, Any]:
    """What one node knows of another."""
    return next(entry for entry in seen_by.status()["nodes"] if entry["name"] == node.name)


def wait_for_drain(node: Node, number: int = 1) -> None:
    """Wait until the agent's drain with this number has begun and blocks new jobs."""
    # Check the log first: on a busy machine, a short job can also time out without a drain.
    until(lambda: node.log().count("draining: ") >= number, "the drain has begun")
    until(lambda: late_start(node) == 75, "new jobs are blocked")


def late_start(node: Node) -> int:
    """How a short job under `leader run` ends that is started now."""
    return node.run("run", "--timeout", "500ms", "--", "/bin/true").code
