"""`leader run` ends a job's whole tree before the deadline, whatever happens to agent, quorum or itself.

Source: consul#9788, #1843 (the child learns of the lost lock 30 s to 5 min too late); consul#2022 (only the
shell is killed, not its children); `etcdctl lock` (the child is never killed).
"""

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import (
    HEARTBEAT_S,
    LEASE_S,
    Cluster,
    Node,
    Settings,
    quorum_of,
    short_directory,
    term_of,
)
from tests.support.lone import standalone_node
from tests.support.node import Process
from tests.support.polling import NS_PER_S, always, until
from tests.support.stubborn_job import StubbornJob

pytestmark = [pytest.mark.xdist_group("run-deadline"), pytest.mark.needs("setsid")]
STOPPED = 75
STEADY_LEASE_S = 6
"""The lease of tests that measure time. It leaves a busy machine a margin of about a second."""
STEADY_VALIDITY_S = STEADY_LEASE_S * 0.9
MIN_EXPIRY_S = STEADY_LEASE_S * 2 / 3
"""An unreleased lease lasts at least this long, so a faster takeover proves a release."""


@contextmanager
def running(node: Node, job: StubbornJob, *options: str) -> Iterator[Process]:
    """`leader run` with that job, once all of its processes are there; what it says is beside their ids."""
    said = job.pids_file.with_name("said")
    process = node.begin("run", *options, "--", *job.command, output=said)
    try:
        until(job.has_begun, "the job has begun")
        yield process
    finally:
        process.kill()
        process.wait()
        until(lambda: not job.alive(), "nothing is left")


def child_of(pid: int) -> int:
    """The watcher of a `leader run`, the only child that it has."""
    return int(Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[0])


@pytest.fixture(scope="module")
def steady() -> Iterator[Cluster]:
    """Three agents with a longer lease, on servers of their own."""
    with quorum_of(3) as servers, short_directory() as directory:
        settings = Settings(servers.urls, lease=f"{STEADY_LEASE_S}s")
        with Cluster(directory, settings, quorum=servers) as cluster:
            yield cluster


Harm = Callable[[Node, LocalRedisServers], None]


def hang_all(quorum: LocalRedisServers) -> None:
    """No instance answers any more."""
    for index in range(3):
        quorum.hang(index)


def heal_all(quorum: LocalRedisServers) -> None:
    """All of them go on."""
    for index in range(3):
        quorum.resume(index)


HARMS: dict[str, Harm] = {
    "the quorum hangs": lambda _node, quorum: hang_all(quorum),
    "the agent is killed": lambda node, _quorum: node.kill(),
    "the agent is stopped": lambda node, _quorum: node.signal(signal.SIGSTOP),
}


@pytest.mark.parametrize("harm", HARMS.values(), ids=HARMS.keys())
def test_nothing_of_the_job_lives_past_the_deadline(steady: Cluster, tmp_path: Path, harm: Harm) -> None:
    """What ignores SIGTERM is killed, in the group and outside of it, and the code is 75."""
    leader = steady.settle()
    job = StubbornJob(tmp_path, "job")
    with running(leader, job) as process:
        struck_at = now_ns()
        harm(leader, steady.quorum)
        try:
            until(lambda: not job.alive(), "all of it has ended")
            took_s = (now_ns() - struck_at) / NS_PER_S
        finally:
            heal_all(steady.quorum)
            if leader.runs:
                leader.signal(signal.SIGCONT)
        assert process.wait(30) == STOPPED
    assert took_s < STEADY_VALIDITY_S, "a renewal that was sent before the harm lasts so long at most"
    assert (tmp_path / "said").read_text().startswith("leader run: the command was stopped: ")


@pytest.mark.parametrize("which", ["leader run", "its watcher"])
def test_the_job_dies_with_either_of_its_guards(steady: Cluster, tmp_path: Path, which: str) -> None:
    """`kill -9` of one of the two processes: the other one ends all of the job at once."""
    leader = steady.settle()
    job = StubbornJob(tmp_path, "job")
    with running(leader, job) as process:
        os.kill(process.pid if which == "leader run" else child_of(process.pid), signal.SIGKILL)
        struck_at = now_ns()
        until(lambda: not job.alive(), "all of it has ended")
        took_s = (now_ns() - struck_at) / NS_PER_S
        code = process.wait(30)
    assert took_s < STEADY_LEASE_S / 2, "long before any deadline"
    assert code == (-signal.SIGKILL if which == "leader run" else STOPPED)


def test_a_planned_hand_over_waits_until_all_of_the_job_is_gone(steady: Cluster, tmp_path: Path) -> None:
    """The next node's command starts when nothing of this one's runs any more, and not a lease later."""
    leader = steady.settle()
    job = StubbornJob(tmp_path, "job")
    survivors = tmp_path / "survivors"
    look = (
        f"for p in $(cat {job.pids_file}); do kill -0 $p 2>/dev/null && echo $p; done >{survivors}.new; "
        f"mv {survivors}.new {survivors}"
    )
    with running(leader, job, "--grace", "300ms") as process:
        waiting = [node.begin("run", "--", "sh", "-c", look) for node in steady.others(leader)]
        asked_at = now_ns()
        leader.signal(signal.SIGTERM)
        until(survivors.exists, "the next leader's command has run")
        took_s = (now_ns() - asked_at) / NS_PER_S
        assert process.wait(30) == STOPPED
        for other in waiting:
            other.terminate()
            other.wait()
        assert leader.wait() == 0
    assert survivors.read_text() == ""
    assert 0.25 < took_s < MIN_EXPIRY_S, "SIGTERM came first, and then SIGKILL after the grace"


def test_a_job_that_ends_at_sigterm_lets_the_hand_over_go_on_at_once(steady: Cluster, tmp_path: Path) -> None:
    """The release waits for the job and not for its grace."""
    leader = steady.settle()
    started = tmp_path / "started"
    job = leader.begin("run", "--", "sh", "-c", f"touch {started}; exec sleep 1000")
    until(started.exists, "the job has begun")
    asked_at = now_ns()
    leader.signal(signal.SIGTERM)
    steady.wait_for_leader(other_than=leader)
    took_s = (now_ns() - asked_at) / NS_PER_S
    assert job.wait(30) == STOPPED
    assert took_s < STEADY_LEASE_S / 3
    assert leader.wait() == 0


def test_a_lost_beat_of_the_whole_quorum_does_not_stop_a_job(steady: Cluster, tmp_path: Path) -> None:
    """The lease is still sure for longer than the grace, and the next beat renews it."""
    leader = steady.settle()
    job = StubbornJob(tmp_path, "job")
    with running(leader, job, "--grace", "200ms") as process:
        hang_all(steady.quorum)
        always(leader.leads, "it leads", STEADY_LEASE_S / 3)
        heal_all(steady.quorum)
        always(lambda: process.poll() is None and len(job.alive()) == 4, "the job runs", MIN_EXPIRY_S)


@pytest.mark.parametrize("how", ["killed and started again", "reloaded"])
def test_an_agent_that_resumes_in_time_does_not_stop_a_job(steady: Cluster, tmp_path: Path, how: str) -> None:
    """The same term goes on, the guard joins the new process, and a hand-over waits for it as before.

    The lease is longer: a loaded machine may take 2 s to start an agent, and then the job
    has to end although the leadership is resumed.
    """
    cluster = steady
    leader = cluster.settle()
    term = term_of(leader)
    job = StubbornJob(tmp_path, "job")
    with running(leader, job, "--grace", "200ms") as process:
        with cluster.alone(leader):
            if how == "reloaded":
                starts = leader.log().count("agent starts")
                leader.signal(signal.SIGHUP)
                until(lambda: leader.log().count("agent starts") > starts, "it has taken its own place")
            else:
                leader.kill()
                leader.start()
            until(leader.leads, "it leads again")
            assert term_of(leader) == term
            always(lambda: len(job.alive()) == 4, "the job runs", LEASE_S)
        leader.signal(signal.SIGTERM)
        until(lambda: cluster.leader() not in (None, leader), "another node leads")
        assert job.alive() == []
        assert process.wait(30) == STOPPED
        assert leader.wait() == 0


def test_once_stops_its_job_at_a_loss_and_not_at_a_restart(steady: Cluster, tmp_path: Path) -> None:
    """With --stop-on-loss: an agent that was killed and resumes leaves the job alone, a hand-over ends it."""
    leader = steady.settle()
    term, began = term_of(leader), tmp_path / "began"
    words = ("once", "report", "--stop-on-loss", "--", "sh", "-c", f"touch {began}; exec sleep 1000")
    job = leader.begin(*words)
    try:
        until(began.exists, "the job has begun")
        with steady.alone(leader):
            leader.kill()
            leader.start()
            until(leader.leads, "it leads again")
            assert term_of(leader) == term
            always(lambda: job.poll() is None, "the job runs", 2 * HEARTBEAT_S)
        assert leader.stop() == 0
        assert job.wait(30) == STOPPED
    finally:
        job.kill()
        job.wait()


def test_leader_run_that_stood_still_does_not_stop_a_job(cluster: Cluster, tmp_path: Path) -> None:
    """SIGSTOP and SIGCONT of it alone: its watcher went on, and says so."""
    leader = cluster.settle()
    done = tmp_path / "done"
    script = f"while [ ! -e {done} ]; do sleep 0.05; done; exit 7"
    run = leader.begin("run", "--", "sh", "-c", script)
    watcher = until(lambda: Path(f"/proc/{run.pid}/task/{run.pid}/children").read_text(), "it runs")
    until(
        lambda: Path(f"/proc/{watcher.strip()}/task/{watcher.strip()}/children").read_text(),
        "the job, too",
    )
    run.send_signal(signal.SIGSTOP)
    always(leader.leads, "it leads", 1.5 * LEASE_S)
    run.send_signal(signal.SIGCONT)
    always(lambda: run.poll() is None, "the job runs", HEARTBEAT_S)
    done.touch()
    assert run.wait(30) == 7


def test_sigterm_comes_once(cluster: Cluster, tmp_path: Path) -> None:
    """To each process: a second one means to many programs that they end at once."""
    leader = cluster.settle()
    notes = tmp_path / "notes"
    script = f"trap 'echo TERM >>{notes}' TERM; echo begun >>{notes}; while :; do :; done"
    run = leader.begin("run", "--", "sh", "-c", script)
    until(lambda: notes.exists() and notes.read_text(), "the job has begun")
    leader.stop()
    assert run.wait(30) == STOPPED
    assert notes.read_text() == "begun\nTERM\n"


def test_forever_ends_when_it_is_told_to(cluster: Cluster, tmp_path: Path) -> None:
    """A service manager's SIGTERM goes to the command, and nothing is started again."""
    leader = cluster.settle()
    started = tmp_path / "started"
    script = f"trap '' TERM; echo x >>{started}; while :; do sleep 0.05; done"
    process = leader.begin("run", "--forever", "--grace", "200ms", "--", "sh", "-c", script)
    until(lambda: started.exists() and started.read_text(), "the command has begun")
    process.terminate()
    leader.stop()
    assert process.wait(30) == STOPPED
    assert started.read_text() == "x\n"


def test_forever_contends_again_and_starts_the_command_anew(cluster: Cluster, tmp_path: Path) -> None:
    """A service bound to the leadership: stopped when it ends, started with the next one's term."""
    leader = cluster.settle()
    terms = tmp_path / "terms"
    terms.touch()
    script = f"echo $LEADER_TERM >>{terms}; exec sleep 1000"
    services = [node.begin("run", "--forever", "--", "sh", "-c", script) for node in cluster.nodes.values()]
    try:
        until(lambda: len(terms.read_text().split()) == 1, "one service runs")
        leader.stop()
        until(lambda: len(terms.read_text().split()) == 2, "another node's service runs")
        leader.start()
        second = cluster.wait_for_leader()
        second.stop()
        until(lambda: len(terms.read_text().split()) == 3, "a third one runs")
        second.start()
        assert all(service.poll() is None for service in services)
    finally:
        for service in services:
            service.kill()
            service.wait()
    written = [int(term) for term in terms.read_text().split()]
    assert written == sorted(set(written))


def test_forever_outlives_a_reload_without_its_election(tmp_path: Path) -> None:
    """It waits as long as the configuration lacks it, and starts the command again when it is back."""
    terms, complaints = tmp_path / "terms", tmp_path / "complaints"
    terms.touch()
    with quorum_of(3) as quorum, standalone_node(Settings(quorum.urls)) as node:
        node.start()
        script = f"echo $LEADER_TERM >>{terms}; exec sleep 1000"
        words = ("run", "--forever", "--", "sh", "-c", script)
        service = node.begin(*words, output=complaints)
        try:
            until(terms.read_text, "the command runs")
            node.configure(Settings(quorum.urls, elections={"another": 100}))
            node.reload()
            waits = "waiting to lead: there is no election 'default' here"
            until(lambda: waits in complaints.read_text() or service.poll() is not None, "it waits")
            assert service.poll() is None, complaints.read_text()
            before = len(terms.read_text())
            node.configure(Settings(quorum.urls))
            node.reload()
            until(lambda: len(terms.read_text()) > before, "the command runs again")
        finally:
            service.terminate()
            service.wait()
