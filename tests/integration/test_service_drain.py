"""What `leader step-down --drain` and `leader pause --drain` do to real services and commands."""

import os
import shlex
import signal
from collections.abc import Iterator

import pytest

from tests.support.agents import Cluster, Node
from tests.support.job_api import request
from tests.support.polling import WAIT_TIMEOUT_S, always, until
from tests.support.services import (
    AS_NOBODY,
    SERVICE,
    START_SCRIPT,
    DaemonCopies,
    daemon_copies,
    wait_for_state,
)
from tests.support.stubborn_job import is_alive

STOPPED = 75
CLEAN_MOVE = ["a starts", "a SIGTERM", "a finishes", "b starts"]
LOGGING_SCRIPTS = {
    "pipeline": '("$@"; exit) | cat | tee output',
    "substitution": 'exec > >(tee output); exec "$@"',
    "named-pipe": 'mkfifo fifo; tee output < fifo & "$@" > fifo',
}
READING_SCRIPTS = {
    "ended-writer": 'echo settings | "$@"',
    "running-writer": 'sleep 1000 | ("$@"; exit) | cat',
    "leftover-writer": '(trap "exit 0" TERM; (sleep 1000; exit) & wait) | "$@"',
    "child-writer": '(exec "$@" < <(sleep 1000))',
    "cycle": 'mkfifo fifo; sleep 1000 < fifo | "$@" > fifo',
}

with_service_and_flag = pytest.mark.parametrize(
    "options", [SERVICE, ("--forever", "--stop-on-drain")], ids=["service", "flag"]
)


@pytest.fixture
def copies() -> Iterator[DaemonCopies]:
    """Provide a daemon that stops only when the test allows it."""
    with daemon_copies() as copies:
        yield copies


@pytest.mark.parametrize("command", ["pause", pytest.param("step-down", marks=pytest.mark.stage("timing"))])
@with_service_and_flag
@pytest.mark.parametrize("scripts", [0, 2], ids=["direct", "behind-scripts"])
def test_drain_keeps_leading_until_a_slow_daemon_has_finished(
    endless_lease: Cluster, copies: DaemonCopies, command: str, options: tuple[str, ...], scripts: int
) -> None:
    """The grace period does not apply, and `leader run` then waits for the next leadership."""
    leader, follower = endless_lease.nodes.values()
    daemon = [*START_SCRIPT * scripts, *copies.command("a")]
    process = copies.begin(leader, options=(*options, "--grace", "100ms"), command=daemon)
    copies.begin(follower, options=options)
    copies.wait_for("a starts")
    drain = leader.begin(command, "--drain", *(["--force"] if command == "step-down" else []))
    copies.wait_for("a SIGTERM")
    always(lambda: leader.leads() and drain.poll() is None, "the drain waits", 1)
    copies.allow_stop()
    assert drain.wait(WAIT_TIMEOUT_S) == 0
    copies.wait_for("b starts")
    assert copies.events() == CLEAN_MOVE
    assert process.poll() is None
    assert copies.output("a").splitlines()[0].endswith("the command was stopped: this node is drained")


@pytest.mark.parametrize("ending", ["timeout", "ctrl-c"])
def test_abandoned_drain_kills_nothing_and_the_service_starts_again(
    endless_lease: Cluster, copies: DaemonCopies, ending: str
) -> None:
    """The node still leads, and is not paused."""
    leader = endless_lease.nodes["a"]
    copies.begin(leader, options=(*SERVICE, "--grace", "100ms"))
    daemon = copies.wait_for("a starts")
    if ending == "timeout":
        ended = leader.run("pause", "--drain", "--timeout", "4s")
        assert ended.code == 1
        assert "still waiting for service worker; a remains the leader" in ended.stderr
    else:
        drain = leader.begin("pause", "--drain")
        copies.wait_for("a SIGTERM")
        drain.send_signal(signal.SIGINT)
        assert drain.wait(WAIT_TIMEOUT_S) == 130
        leader.wait_for_log("the drain is cancelled")
    always(lambda: is_alive(daemon), "the daemon keeps stopping", 1)
    copies.allow_stop()
    copies.wait_for("a starts", 2)
    assert copies.events() == ["a starts", "a SIGTERM", "a finishes", "a starts"]
    assert leader.status()["pause"] is None


def test_drain_timeout_names_a_leftover_process_and_the_service_is_then_down(
    endless_lease: Cluster, copies: DaemonCopies
) -> None:
    """The start script's helper ignores SIGTERM. The service starts again once that has been ended."""
    leader, pid_file = endless_lease.nodes["a"], copies.directory / "helper"
    script = f'trap "" TERM; sleep 1000 & trap - TERM; echo $! > {pid_file}; "$@"; exit'
    copies.allow_stop()
    copies.begin(
        leader,
        options=(*SERVICE, "--grace", "100ms"),
        command=["sh", "-c", script, "sh", *copies.command("a")],
    )
    copies.wait_for("a starts")
    helper = int(pid_file.read_text())
    ended = leader.run("pause", "--drain", "--timeout", "6s")
    assert ended.code == 1
    assert f"still waiting for process sleep (pid {helper}) of service worker" in ended.stderr
    wait_for_state(leader, "failing")
    (problem,) = request(leader, "/v1/problems")[1]["problems"]
    assert (problem["kind"], f"sleep (pid {helper})" in problem["message"]) == ("service-down", True)
    os.kill(helper, signal.SIGKILL)
    copies.wait_for("a starts", 2)
    wait_for_state(leader, "running")
    assert copies.events() == ["a starts", "a SIGTERM", "a finishes", "a starts"]


def start_script(node: Node, copies: DaemonCopies, script: str, options: tuple[str, ...] = SERVICE) -> int:
    """Run a bash script in the daemon's directory, and return the pid of the daemon, which is its "$@"."""
    command = ["bash", "-c", f"cd {copies.directory}; {script}; exit", "bash", *copies.command("a")]
    copies.begin(node, options=options, command=command)
    return copies.wait_for("a starts")


@with_service_and_flag
@pytest.mark.parametrize("script", LOGGING_SCRIPTS.values(), ids=LOGGING_SCRIPTS)
def test_drain_keeps_a_log_program_running_until_the_daemon_has_finished(
    endless_lease: Cluster, copies: DaemonCopies, options: tuple[str, ...], script: str
) -> None:
    """The daemon's stdout still works after several polls of the supervisor."""
    leader, log = endless_lease.nodes["a"], copies.directory / "output"
    daemon = start_script(leader, copies, script, options)
    drain = leader.begin("pause", "--drain")
    copies.wait_for("a SIGTERM")
    always(lambda: drain.poll() is None, "the drain waits", 2.5)
    with os.fdopen(os.open(f"/proc/{daemon}/fd/1", os.O_WRONLY | os.O_NONBLOCK), "w") as stdout:
        stdout.write("last task\n")
    until(lambda: log.read_text() == "last task\n", "the line is logged")
    copies.allow_stop()
    assert drain.wait(WAIT_TIMEOUT_S) == 0
    assert copies.events() == CLEAN_MOVE[:3]


@pytest.mark.stage("timing")
def test_drain_lets_a_log_program_flush_after_the_end_of_its_input(
    endless_lease: Cluster, copies: DaemonCopies
) -> None:
    """A signal at the daemon's exit would lose the last lines."""
    leader = endless_lease.nodes["a"]
    copies.allow_stop()
    start_script(leader, copies, '"$@" | { cat; sleep 0.2; : > flushed; }')
    assert leader.run("pause", "--drain").code == 0
    assert (copies.directory / "flushed").exists()


@with_service_and_flag
@pytest.mark.parametrize("script", READING_SCRIPTS.values(), ids=READING_SCRIPTS)
def test_drain_signals_a_daemon_that_reads_a_pipe_once(
    endless_lease: Cluster, copies: DaemonCopies, options: tuple[str, ...], script: str
) -> None:
    """The daemon ignores the end of its input."""
    leader = endless_lease.nodes["a"]
    start_script(leader, copies, script, options)
    drain = leader.begin("pause", "--drain")
    copies.wait_for("a SIGTERM")
    copies.allow_stop()
    assert drain.wait(WAIT_TIMEOUT_S) == 0
    assert copies.events() == CLEAN_MOVE[:3]


def test_drain_signals_a_daemon_whose_wrapper_keeps_its_stdin_open(
    endless_lease: Cluster, copies: DaemonCopies
) -> None:
    """The wrapper survives SIGTERM, and waits for the daemon."""
    leader = endless_lease.nodes["a"]
    copies.allow_stop()
    script = 'trap : TERM; mkfifo fifo; "$@" < fifo & exec 3> fifo; wait; wait'
    start_script(leader, copies, script, ("--stop-on-drain",))
    assert leader.run("pause", "--drain").code == 0
    assert copies.events() == CLEAN_MOVE[:3]


def test_drain_names_the_writer_and_a_handover_then_signals_its_reader(
    endless_lease: Cluster, copies: DaemonCopies
) -> None:
    """The writer ignores SIGTERM. The reader must still get its grace period."""
    leader = endless_lease.nodes["a"]
    start_script(leader, copies, 'mkfifo fifo; "$@" < fifo & (trap "" TERM; exec sleep 1000 > fifo)')
    assert "still waiting for process sleep" in leader.run("pause", "--drain", "--timeout", "6s").stderr
    assert copies.events() == ["a starts"]
    leader.begin("pause")
    copies.wait_for("a SIGTERM")


def test_drain_waits_for_plain_forever_and_names_the_option(
    endless_lease: Cluster, copies: DaemonCopies
) -> None:
    """Its command may be a batch that ends. The services keep working meanwhile."""
    leader = endless_lease.nodes["a"]
    copies.begin(leader, "batch", ["--forever"])
    copies.begin(leader, "service")
    copies.wait_for("batch starts")
    copies.wait_for("service starts")
    ended = leader.run("pause", "--drain", "--timeout", "1s")
    assert ended.code == 1
    assert "under `leader run` without --stop-on-drain" in ended.stderr.splitlines()[0]
    assert not [event for event in copies.events() if "SIG" in event]
    assert leader.leads()


@pytest.mark.needs("root", "setpriv")
def test_drain_names_the_user_and_pid_of_a_command_that_it_waits_for(
    endless_lease: Cluster, copies: DaemonCopies
) -> None:
    """Any user can start one. Ending that process lets the drain finish."""
    leader = endless_lease.nodes["a"]
    copies.allow_stop()
    process = copies.begin(leader, options=(), prefix=AS_NOBODY)
    copies.wait_for("a starts")
    announcement, *_, timeout = leader.run("pause", "--drain", "--timeout", "1s").stderr.splitlines()
    for line in (announcement, timeout):
        assert f"(user nobody, pid {process.pid})" in line
    process.terminate()
    assert leader.run("pause", "--drain").code == 0


def test_stop_on_drain_without_forever_exits_75(endless_lease: Cluster, copies: DaemonCopies) -> None:
    """As at any other stop by `leader`, all processes get SIGTERM."""
    leader = endless_lease.nodes["a"]
    copies.allow_stop()
    command = ["sh", "-c", 'trap : TERM; "$@"; exit', "sh", *copies.command("a")]
    process = copies.begin(leader, options=["--stop-on-drain"], command=command)
    copies.wait_for("a starts")
    assert leader.run("pause", "--drain").code == 0
    assert process.wait(WAIT_TIMEOUT_S) == STOPPED
    assert copies.events() == CLEAN_MOVE[:3]


def test_pause_with_drain_from_inside_a_job_does_not_wait_for_that_job(
    endless_lease: Cluster, copies: DaemonCopies
) -> None:
    """A scheduled reboot does this. The service stops first, and the job survives the hand-over."""
    leader, follower = endless_lease.nodes.values()
    copies.allow_stop()
    for node in (leader, follower):
        copies.begin(node)
    copies.wait_for("a starts")
    ended = leader.run(
        "once", "reboot", "-c", f"{shlex.join(leader.command('pause', '--drain'))} && echo reboots"
    )
    assert (ended.code, ended.output.splitlines()[-1]) == (0, "reboots")
    assert leader.denies_leadership()
    copies.wait_for("b starts")
    assert copies.events() == CLEAN_MOVE


def test_pause_with_drain_on_a_follower_does_not_wait_for_its_service(
    endless_lease: Cluster, copies: DaemonCopies
) -> None:
    """The same command prepares the reboot of any node."""
    follower = endless_lease.nodes["b"]
    copies.begin(follower)
    wait_for_state(follower, "waiting")
    assert follower.run("pause", "--drain").code == 0
    assert follower.status()["pause"] is not None
