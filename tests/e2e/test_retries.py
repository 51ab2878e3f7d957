"""Retries, `leader job stop` and forced runs with real processes. `virtual/test_retries.py` has the rest."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.integration.long_leases import long_lease_cluster
from tests.support import processes
from tests.support.agents import Cluster, Node
from tests.support.job_api import operate, request, run_job, status_of
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.support.processes import PROJECT, running

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("retries"), pytest.mark.timeout(180)]
STOPPED = 75
LONG_TIMEOUT = f"--timeout={WAIT_TIMEOUT_S:g}s"
"""An option for commands whose default timeout a busy machine can exceed."""
LEADER_ONCE = [sys.executable, "-c", "from leader.__main__ import shell; shell()"]


@pytest.fixture(scope="module")
def agents() -> Iterator[Cluster]:
    """Run two agents whose leadership changes only on request, since any change ends the retries.

    A stall of 5/12 of the lease causes a new term, so the lease is long. There is no crontab, because the
    agents would take other tests' cron daemons for their own, and hand over when those start or stop.
    """
    with long_lease_cluster(lease_s=60, more="[jobs]\nkeep_output = true") as cluster:
        cluster.nodes["a"].reload()  # otherwise it would find the other node only at its next heartbeat
        yield cluster


@pytest.fixture
def leader(agents: Cluster) -> Node:
    """Return the leader, once the follower knows it."""
    return agents.settle()


@pytest.fixture
def follower(agents: Cluster, leader: Node) -> Node:
    """Return the other node."""
    return agents.others(leader)[0]


def finished_status(node: Node, job: str) -> dict[str, Any]:
    """Wait until a node knows that the job has a result and no running run."""
    until(lambda: status_of(node, job)["last_result"] and not status_of(node, job)["running"], f"{job} ends")
    return status_of(node, job)


def test_job_that_fails_every_attempt_keeps_last_output(leader: Node) -> None:
    """The last attempt's exit code is the run's."""
    line = "echo attempt $LEADER_ATTEMPT >&2; exit $((10 + LEADER_ATTEMPT))"
    result = leader.run("once", "broken", "--retries", "2", "--retry-delay", "0", "-c", line)
    assert (result.code, result.stderr) == (13, "attempt 1\nattempt 2\nattempt 3\n")
    assert operate(leader, "broken", "logs")["text"] == "attempt 3\n"
    assert finished_status(leader, "broken")["failure"]["code"] == 13


def test_time_limit_applies_to_each_attempt(leader: Node) -> None:
    """Both attempts hang, so a slow machine can only make the run longer."""
    options = "--retries", "1", "--retry-delay", "0", "--max-run", "500ms"
    assert leader.run("once", "hanging", *options, "-c", "exec sleep 600").code == STOPPED
    assert list(request(leader, "/v1/job-attempts/hanging")[1]["attempts"].values()) == [2]
    assert finished_status(leader, "hanging")["last_result"]["duration_ms"] >= 2 * 500


def test_run_counts_as_running_during_delay_and_sigterm_ends_it(leader: Node, tmp_path: Path) -> None:
    """The last failure is its result."""
    output = tmp_path / "output"
    options = "--manual", "--retries", "1", "--retry-delay", "1h"  # a manual run announces its delay
    guard = leader.begin("once", "waiting", *options, "-c", "exit 3", output=output)
    until(lambda: "retrying in" in output.read_text(), "the first attempt fails")
    assert run_job(leader, "waiting", overlap="skip") == "overlaps"
    guard.send_signal(signal.SIGTERM)
    assert guard.wait(WAIT_TIMEOUT_S) == 3
    assert finished_status(leader, "waiting")["failure"]["code"] == 3


def test_signal_during_attempt_prevents_retry(leader: Node, tmp_path: Path) -> None:
    """The signal is forwarded to the command, which fails because of it."""
    output = tmp_path / "output"
    options = "--retries", "1", "--retry-delay", "0"
    guard = leader.begin("once", "signalled", *options, "-c", "echo started; exec sleep 600", output=output)
    until(lambda: "started" in output.read_text(), "the job starts")
    guard.send_signal(signal.SIGTERM)
    assert guard.wait(WAIT_TIMEOUT_S) == 128 + signal.SIGTERM
    assert output.read_text().count("started") == 1


def test_background_process_of_failed_attempt_prevents_retry(leader: Node, tmp_path: Path) -> None:
    """It may still be doing the job's work."""
    pid_file = tmp_path / "pid"
    line = f"sleep 600 >/dev/null 2>&1 & echo $! >> {pid_file}; exit 3"
    result = leader.run("once", "daemon", "--retries", "1", "--retry-delay", "0", "-c", line)
    pids = pid_file.read_text().split()
    for pid in pids:
        os.kill(int(pid), signal.SIGKILL)
    assert (result.code, len(pids)) == (3, 1)
    assert "a process of the previous attempt is still running" in result.stderr


@pytest.mark.parametrize(("ending", "attempts"), [("exit 3", 3), ("exit 255", 3), ("kill -KILL $$", 1)])
def test_detached_daemon_prevents_retry_only_after_a_kill(
    leader: Node, tmp_path: Path, ending: str, attempts: int
) -> None:
    """Programs such as gpg and ssh leave a helper in a session of its own."""
    pid_file, job = tmp_path / "pids", f"helper-{os.urandom(4).hex()}"
    # The substitution ends only when the daemon has detached and closed its output.
    daemon = "setsid -f sh -c 'echo $$; exec sleep 600 >/dev/null' 2>/dev/null"
    line = f"echo $({daemon}) >> {pid_file}; {ending}"
    leader.run("once", job, "--retries", "2", "--retry-delay", "0", "-c", line)
    pids = pid_file.read_text().split()
    for pid in pids:
        os.kill(int(pid), signal.SIGKILL)
    assert len(pids) == attempts


def test_child_inherited_from_calling_shell_does_not_prevent_retry(leader: Node) -> None:
    """A shell that executes the guard leaves it its background processes."""
    options = "--retries", "1", "--retry-delay", "0"
    command = leader.command("once", "inherited", *options, "-c", "[ $LEADER_ATTEMPT = 2 ]")
    script = 'while kill -0 $$ 2>/dev/null; do sleep 0.1; done & exec "$@"'
    done = processes.run(["/bin/sh", "-c", script, "sh", *command], leader.base_environment())
    assert done.code == 0


def test_input_from_open_pipe_is_passed_on_but_prevents_retry(leader: Node) -> None:
    """A second attempt would get only the rest of it."""
    line = "LEADER_JOB=stream LEADER_RETRIES=1 LEADER_RETRY_DELAY=0; read word; echo $word; exit 3"
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with running([*LEADER_ONCE, "-c", line], env=leader.base_environment(), cwd=PROJECT, **streams) as guard:
        guard.stdin.write("first\nsecond\n")
        guard.stdin.flush()
        assert (guard.wait(WAIT_TIMEOUT_S), guard.stdout.read()) == (3, "first\n")
        assert "its input cannot be read again" in guard.stderr.read()


@pytest.mark.parametrize("options", [(), ("--stop-on-loss",), ("--retries", "1", "--retry-delay", "0")])
def test_job_stop_on_follower_ends_run_without_failure_or_retry(
    leader: Node, follower: Node, tmp_path: Path, options: tuple[str, ...]
) -> None:
    """The command gets SIGTERM first."""
    job, output = f"stopped{len(options)}", tmp_path / "output"
    # The child prints after it has dropped the trap, with which it would not die of the signal.
    line = "trap 'echo terminated; exit 1' TERM; (echo started; exec sleep 600) & wait"
    guard = leader.begin("once", job, *options, "-c", line, output=output)
    until(lambda: "started" in output.read_text() and status_of(follower, job)["running"], "the job runs")
    result = follower.run("job", "stop", job, LONG_TIMEOUT)
    assert (result.code, result.output) == (0, f"{job} is stopped\n"), result.stderr
    assert guard.wait(WAIT_TIMEOUT_S) == STOPPED
    assert output.read_text().split()[:2] == ["started", "terminated"]
    assert output.read_text().count("started") == 1
    status = finished_status(follower, job)
    assert (status["last_result"]["state"], status["failure"]) == ("stopped", None)
    assert follower.run("job", "stop", job, LONG_TIMEOUT).output == f"{job} is not running\n"


def test_forced_run_on_follower_makes_one_attempt_in_term_0(leader: Node, follower: Node) -> None:
    """The command still gets LEADER_ATTEMPT, which a job with retries may rely on."""
    line = 'echo "$LEADER_TERM $LEADER_ATTEMPT"; exit 3'
    result = follower.run("once", "forced", "--force", "--retries", "1", "--retry-delay", "0", "-c", line)
    assert (result.code, result.output) == (3, "0 1\n")
    assert "a forced run makes only one attempt" in result.stderr
    (run,) = finished_status(leader, "forced")["runs"]
    assert (run["state"], run["node"], run["manual"]) == ("failed", follower.name, True)


@pytest.mark.stage("cron")
@pytest.mark.needs("root", "setpriv")
def test_run_that_survives_being_killed_stays_running_and_is_stuck(leader: Node, tmp_path: Path) -> None:
    """Without CAP_KILL, the guard cannot signal another user's process, as with an ordinary user's `sudo`.

    A stop request takes the place of a time limit, which could pass before the command has changed its user.
    """
    as_nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups"
    command = leader.command("once", "unkillable", "-c", f"{as_nobody} sh -c 'echo started; exec cat'; true")
    without_kill = ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill", "--", *command]
    output = tmp_path / "output"
    with (
        output.open("w") as file,
        running(
            without_kill, env=leader.base_environment(), cwd=PROJECT, stdin=subprocess.PIPE, stdout=file
        ) as guard,
    ):
        until(lambda: "started" in output.read_text(), "the command runs as another user")
        result = leader.run("job", "stop", "unkillable", "--wait", "0", LONG_TIMEOUT)
        assert (result.code, "is still running" in result.stderr) == (1, True), result
        until(lambda: "unkillable is stuck" in str(request(leader, "/v1/problems")), "it is reported", 90)
        assert run_job(leader, "unkillable", overlap="skip") == "overlaps"
        guard.stdin.close()  # this ends `cat`
        assert guard.wait(WAIT_TIMEOUT_S) == STOPPED
    assert finished_status(leader, "unkillable")["last_result"]["state"] == "stopped"
