"""Drains of guarded jobs, which need real processes."""

import signal
from collections.abc import Iterator

import pytest

from tests.support.agents import (
    LEASE_S,
    Cluster,
    Node,
    Settings,
    short_directory,
    term_of,
)
from tests.support.polling import always, until
from tests.support.processes import Process
from tests.support.redis_servers import RedisServers

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("control")]


@pytest.fixture
def cluster(quorum: RedisServers) -> Iterator[Cluster]:
    """Run two new agents."""
    with short_directory() as directory, Cluster(directory, Settings(quorum.urls), "ab", quorum) as cluster:
        cluster.settle()
        yield cluster


def leader_and_successor(cluster: Cluster) -> tuple[Node, Node]:
    """Return both nodes, once the leader sees that the other one is eligible to lead."""
    leader = cluster.wait_for_leader()
    (other,) = cluster.others(leader)

    def is_eligible(entry: dict) -> bool:
        is_fresh = entry["seen_ms_ago"] < LEASE_S * 1000 / 2
        return entry["name"] == other.name and entry["sees_majority"] and not entry["paused"] and is_fresh

    until(lambda: any(map(is_eligible, leader.status()["nodes"])), "the other node is able to lead")
    return leader, other


def test_drain_waits_for_running_jobs_and_blocks_new_leader_run(cluster):
    """The node leads until the jobs of both `run` and `once` have ended, and then hands over."""
    leader, other = leader_and_successor(cluster)
    gate = leader.directory / "gate"
    wait = f"while test -e {leader.directory} && ! test -e {gate}; do sleep 0.05; done"
    run = leader.begin("run", "--", "/bin/sh", "-c", wait)
    once = leader.begin("once", "drained", "--", "/bin/sh", "-c", wait)
    until(lambda: "drained" in leader.client().work() and "run" in leader.client().work(), "both jobs run")
    drain = leader.begin("step-down", "--drain")
    wait_for_drain(leader)
    assert drain.poll() is None
    assert leader.leads()
    gate.touch()
    assert [process.wait(30) for process in (run, once, drain)] == [0, 0, 0]
    assert cluster.wait_for_leader(other_than=leader) is other


def test_scheduled_runs_still_start_during_a_drain(cluster):
    """The drain does not wait for a new plain run, even of the same job, but does for `--stop-on-loss`."""
    leader, _ = leader_and_successor(cluster)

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


def test_drain_does_not_wait_for_the_job_that_requested_it(cluster):
    """This holds for `run` and `once`. The drain waits for other jobs, and then hands over."""
    for job in (("run",), ("once", "leaves")):
        leader, other = leader_and_successor(cluster)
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


def test_timed_out_or_interrupted_drain_keeps_the_leadership(cluster):
    """New jobs start again afterwards."""
    leader, _ = leader_and_successor(cluster)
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


def test_sigterm_during_a_drain_stops_agent_and_jobs(cluster):
    """The agent hands over as usual, and the drain fails."""
    leader, other = leader_and_successor(cluster)
    job = leader.begin("run", "--", "/bin/sleep", "60")
    until(leader.client().work, "the job runs")
    drain = leader.begin("step-down", "--drain")
    wait_for_drain(leader)
    assert leader.stop() == 0
    assert job.wait(30) == 75
    assert drain.wait(30) == 1
    assert cluster.wait_for_leader(other_than=leader) is other


def wait_for_drain(node: Node, number: int = 1) -> None:
    """Wait until the agent's drain with this number has begun and blocks new jobs."""
    # Check the log first: on a busy machine, a short job can also time out without a drain.
    until(lambda: node.log().count("draining: ") >= number, "the drain has begun")
    until(lambda: try_short_job(node) == 75, "new jobs are blocked")


def try_short_job(node: Node) -> int:
    """Run a short job under `leader run`, and return its exit code."""
    return node.run("run", "--timeout", "500ms", "--", "/bin/true").code
