"""`leader run` kills a job's process tree before the lease deadline, whatever fails.

Source: consul#9788, #1843 (the child learns of the lost lock 30 s to 5 min too late); consul#2022 (only the
shell is killed, not its children); `etcdctl lock` (the child is never killed).
"""

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from tests.integration.long_leases import LONG_LEASE_S, RESTART_LEASE_S, long_lease_cluster
from tests.support.agents import Cluster, Node, hang, hung, term_of
from tests.support.node import Process
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, always, until
from tests.support.redis_servers import RedisServers
from tests.support.stubborn_job import StubbornJob

pytestmark = pytest.mark.needs("setsid")
STOPPED = 75
LEASE_VALIDITY_S = LONG_LEASE_S * 0.9


@contextmanager
def running(node: Node, job: StubbornJob, *options: str) -> Iterator[Process]:
    """Start the job under `leader run`, and wait for all its processes. Output goes to the file "output"."""
    said = job.pids_file.with_name("output")
    process = node.begin("run", *options, "--", *job.command, output=said)
    try:
        until(job.has_begun, "the job has begun")
        yield process
    finally:
        process.kill()
        process.wait()
        until(lambda: not job.alive(), "all of the job's processes have exited")


def child_of(pid: int) -> int:
    """Return the only child of `leader run`, which is its watcher."""
    return int(Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[0])


@contextmanager
def successor_checking(cluster: Cluster, job: StubbornJob) -> Iterator[None]:
    """Assert that the next leader's command finds no process of the job, whose end the block causes."""
    survivors = job.pids_file.with_name("survivors")
    look = (
        f"for p in $(cat {job.pids_file}); do kill -0 $p 2>/dev/null && echo $p; done >{survivors}.new; "
        f"mv {survivors}.new {survivors}"
    )
    (follower,) = cluster.others(cluster.wait_for_leader())
    follower.begin("run", "--", "sh", "-c", look)
    yield
    until(survivors.exists, "the next leader's command has run")
    assert survivors.read_text() == ""


FaultInjector = Callable[[Node, RedisServers], None]


FAULTS: dict[str, FaultInjector] = {
    "the quorum hangs": lambda _node, quorum: hang(quorum),
    "the agent is killed": lambda node, _quorum: node.kill(),
    "the agent is stopped": lambda node, _quorum: node.signal(signal.SIGSTOP),
}


def is_between_renewals(leader: Node) -> bool:
    """Return whether the last renewal is 1 to 1.5 s old, and the next one is not yet due."""
    status = leader.leadership()
    return status is not None and 1 <= LEASE_VALIDITY_S - status.remaining_ms / 1000 <= 1.5


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=lambda number: number.name)
def test_job_has_exited_before_the_next_leader_starts_its_own(tmp_path: Path, fault: signal.Signals) -> None:
    """The agent is killed or frozen. The kill precedes the takeover by an eighth of the lease."""
    job = StubbornJob(tmp_path, "job")
    with long_lease_cluster(lease_s=2 * LONG_LEASE_S) as cluster:
        leader = cluster.wait_for_leader()
        with running(leader, job) as process:
            with successor_checking(cluster, job):
                leader.signal(fault)
            assert process.wait(30) == STOPPED


def test_job_is_stopped_when_the_quorum_hangs(long_lease: Cluster, tmp_path: Path) -> None:
    """The exit code is 75, and the last line gives the reason."""
    job = StubbornJob(tmp_path, "job")
    with running(long_lease.wait_for_leader(), job) as process:
        hang(long_lease.quorum)
        assert process.wait(WAIT_TIMEOUT_S) == STOPPED
        assert job.alive() == []
    assert (
        (tmp_path / "output").read_text().splitlines()[-1].startswith("leader run: the command was killed: ")
    )


@pytest.mark.stage("timing")
@pytest.mark.parametrize("inject", FAULTS.values(), ids=FAULTS.keys())
def test_whole_process_tree_is_killed_before_the_lease_deadline(
    long_lease: Cluster, tmp_path: Path, inject: FaultInjector
) -> None:
    """This includes processes that ignore SIGTERM or leave the group. The exit code is 75."""
    leader = long_lease.wait_for_leader()
    job = StubbornJob(tmp_path, "job")
    with running(leader, job) as process:
        # The kill precedes the deadline by only 500 ms. A fault right after a renewal would leave a loaded
        # machine no more than that to end the processes and to notice it.
        until(lambda: is_between_renewals(leader), "the leader is between two renewals")
        struck_at = now_ns()
        inject(leader, long_lease.quorum)
        until(lambda: not job.alive(), "all of the job's processes have exited")
        took_s = (now_ns() - struck_at) / NS_PER_S
        assert process.wait(30) == STOPPED
    assert took_s < LEASE_VALIDITY_S, "no renewal from before the fault lasts longer"
    assert (
        (tmp_path / "output").read_text().splitlines()[-1].startswith("leader run: the command was killed: ")
    )


@pytest.mark.parametrize("which", ["leader run", "its watcher"])
def test_job_is_killed_if_leader_run_or_its_watcher_is_killed(
    endless_lease: Cluster, tmp_path: Path, which: str
) -> None:
    """The surviving process kills the whole job, without waiting for a deadline or a grace period."""
    job = StubbornJob(tmp_path, "job")
    with running(endless_lease.wait_for_leader(), job) as process:
        os.kill(process.pid if which == "leader run" else child_of(process.pid), signal.SIGKILL)
        until(lambda: not job.alive(), "all of the job's processes have exited")
        assert process.wait(30) == (-signal.SIGKILL if which == "leader run" else STOPPED)


def test_planned_handover_waits_until_the_whole_job_has_exited(
    endless_lease: Cluster, tmp_path: Path
) -> None:
    """The successor's command starts right afterwards, not a lease later."""
    leader = endless_lease.wait_for_leader()
    job = StubbornJob(tmp_path, "job")
    with running(leader, job, "--grace", "300ms") as process:
        with successor_checking(endless_lease, job):
            asked_at = now_ns()
            leader.signal(signal.SIGTERM)
        assert (now_ns() - asked_at) / NS_PER_S > 0.25, (
            "SIGTERM came first, and SIGKILL after the grace period"
        )
        assert process.wait(30) == STOPPED
        assert leader.wait() == 0


def test_handover_does_not_wait_out_the_grace_period_if_job_exits(
    endless_lease: Cluster, tmp_path: Path
) -> None:
    """The job exits on SIGTERM."""
    leader = endless_lease.wait_for_leader()
    started = tmp_path / "started"
    job = leader.begin("run", "--", "sh", "-c", f"touch {started}; exec sleep 1000")
    until(started.exists, "the job has begun")
    leader.signal(signal.SIGTERM)
    endless_lease.wait_for_leader(other_than=leader)
    assert job.wait(30) == STOPPED
    assert leader.wait() == 0


@pytest.mark.stage("timing")
def test_one_lost_heartbeat_does_not_stop_a_job(long_lease: Cluster, tmp_path: Path) -> None:
    """More than the grace period remains of the lease, and the next heartbeat renews it."""
    leader = long_lease.wait_for_leader()
    job = StubbornJob(tmp_path, "job")
    with running(leader, job, "--grace", "200ms") as process:
        with hung(long_lease.quorum):
            always(leader.leads, "the node leads", LONG_LEASE_S / 3)
        always(lambda: process.poll() is None and len(job.alive()) == 4, "the job runs", LONG_LEASE_S * 2 / 3)


@pytest.mark.parametrize("how", ["killed and started again", "reloaded"])
def test_agent_restart_or_reload_does_not_stop_a_job(
    restart_lease: Cluster, tmp_path: Path, how: str
) -> None:
    """The term stays, the guard reconnects, and a later hand-over still waits for the job."""
    leader = restart_lease.wait_for_leader()
    term = term_of(leader)
    job = StubbornJob(tmp_path, "job")
    with running(leader, job, "--grace", "200ms") as process:
        if how == "reloaded":
            leader.reload()
        else:
            leader.kill()
            leader.start()
        until(leader.leads, "the node leads again")
        assert term_of(leader) == term
        always(lambda: len(job.alive()) == 4, "the job runs", RESTART_LEASE_S / 10)  # one query interval
        leader.signal(signal.SIGTERM)
        until(lambda: restart_lease.leader() not in (None, leader), "another node leads")
        assert job.alive() == []
        assert process.wait(30) == STOPPED
        assert leader.wait() == 0


def test_stop_on_loss_stops_job_on_handover_but_not_on_agent_restart(
    restart_lease: Cluster, tmp_path: Path
) -> None:
    """The restarted agent resumes the same term."""
    leader = restart_lease.wait_for_leader()
    term, began = term_of(leader), tmp_path / "began"
    words = ("once", "report", "--stop-on-loss", "--", "sh", "-c", f"touch {began}; exec sleep 1000")
    job = leader.begin(*words)
    until(began.exists, "the job has begun")
    leader.kill()
    leader.start()
    until(leader.leads, "the node leads again")
    assert term_of(leader) == term
    always(lambda: job.poll() is None, "the job runs", RESTART_LEASE_S / 10)  # one query interval
    assert leader.stop() == 0
    assert job.wait(30) == STOPPED


def test_suspending_leader_run_does_not_stop_its_job(long_lease: Cluster, tmp_path: Path) -> None:
    """Its watcher process keeps tracking the lease meanwhile."""
    leader = long_lease.wait_for_leader()
    done = tmp_path / "done"
    script = f"while [ ! -e {done} ]; do sleep 0.05; done; exit 7"
    run = leader.begin("run", "--", "sh", "-c", script)
    watcher = until(lambda: Path(f"/proc/{run.pid}/task/{run.pid}/children").read_text(), "the watcher runs")
    until(
        lambda: Path(f"/proc/{watcher.strip()}/task/{watcher.strip()}/children").read_text(),
        "the job runs",
    )
    run.send_signal(signal.SIGSTOP)
    always(leader.leads, "the node leads", LONG_LEASE_S)
    run.send_signal(signal.SIGCONT)
    always(lambda: run.poll() is None, "the job runs", LONG_LEASE_S / 10)  # one query interval
    done.touch()
    assert run.wait(30) == 7


def test_job_receives_sigterm_only_once(long_lease: Cluster, tmp_path: Path) -> None:
    """Many programs exit immediately on a second SIGTERM."""
    leader = long_lease.wait_for_leader()
    notes = tmp_path / "notes"
    script = f"trap 'echo TERM >>{notes}' TERM; echo begun >>{notes}; while :; do sleep 0.05; done"
    run = leader.begin("run", "--grace", "5s", "--", "sh", "-c", script)
    until(lambda: notes.exists() and notes.read_text(), "the job has begun")
    leader.stop()
    assert run.wait(30) == STOPPED
    assert notes.read_text() == "begun\nTERM\n"


def test_forever_does_not_restart_the_command_after_sigterm(long_lease: Cluster, tmp_path: Path) -> None:
    """The signal is forwarded to the command."""
    leader = long_lease.wait_for_leader()
    started = tmp_path / "started"
    script = f"trap '' TERM; echo x >>{started}; while :; do sleep 0.05; done"
    process = leader.begin("run", "--forever", "--grace", "200ms", "--", "sh", "-c", script)
    until(lambda: started.exists() and started.read_text(), "the command has begun")
    process.terminate()
    leader.stop()
    assert process.wait(30) == STOPPED
    assert started.read_text() == "x\n"


def test_forever_restarts_the_command_in_each_new_term(long_lease: Cluster, tmp_path: Path) -> None:
    """The command is stopped when a leadership ends, and started on the next leader."""
    leader = long_lease.wait_for_leader()
    terms = tmp_path / "terms"
    terms.touch()
    script = f"echo $LEADER_TERM >>{terms}; exec sleep 1000"
    services = [
        node.begin("run", "--forever", "--", "sh", "-c", script) for node in long_lease.nodes.values()
    ]
    until(lambda: len(terms.read_text().split()) == 1, "one service runs")
    leader.stop()
    until(lambda: len(terms.read_text().split()) == 2, "another node's service runs")
    leader.start()
    long_lease.wait_for_leader().stop()
    until(lambda: len(terms.read_text().split()) == 3, "the command starts a third time")
    assert all(service.poll() is None for service in services)
    for service in services:
        service.kill()
    written = [int(term) for term in terms.read_text().split()]
    assert written == sorted(set(written))


def test_forever_waits_while_its_election_is_not_configured(tmp_path: Path) -> None:
    """It starts the command again when a reload restores the election."""
    terms, complaints = tmp_path / "terms", tmp_path / "complaints"
    terms.touch()
    with long_lease_cluster("a") as cluster:
        node = cluster.wait_for_leader()
        script = f"echo $LEADER_TERM >>{terms}; exec sleep 1000"
        words = ("run", "--forever", "--", "sh", "-c", script)
        service = node.begin(*words, output=complaints)
        try:
            until(terms.read_text, "the command runs")
            node.configure(replace(cluster.settings, elections={"another": 100}))
            node.reload()
            waits = "waiting to lead: there is no election 'default' here"
            until(
                lambda: waits in complaints.read_text() or service.poll() is not None,
                "the command waits for its election",
            )
            assert service.poll() is None, complaints.read_text()
            before = len(terms.read_text())
            node.configure(cluster.settings)
            node.reload()
            until(lambda: len(terms.read_text()) > before, "the command runs again")
        finally:
            service.terminate()
            service.wait()
