"""Retries, `leader job stop` and `leader job run --force`, with real agents and processes."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from leader.jobs.crontab_shell import current_user
from tests.integration.long_leases import seed_released_lease
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.inventories import CrontabTree, inventory_of
from tests.support.job_api import operate, request, run_job, status_of
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.support.processes import PROJECT, Process, running
from tests.support.receivers import start_with_short_minutes

pytestmark = [pytest.mark.xdist_group("retries"), pytest.mark.timeout(180)]
STOPPED = 75
LEADER_ONCE = [sys.executable, "-c", "from leader.__main__ import shell; shell()"]
CRONTAB = """LEADER_SOCKET={socket}
SHELL={bin}/leader-once
@yearly {user} LEADER_JOB=urgent echo "ran on $LEADER_NODE in term $LEADER_TERM"
@yearly {user} LEADER_JOB=mistyped LEADER_MAX_RUN=4M true
"""


@contextmanager
def started_cluster(lease: str) -> Iterator[Cluster]:
    """Run two agents with the same crontab. Their alerts are appended to the file `alerts`."""
    with quorum_of(1) as quorum, short_directory() as directory:
        seed_released_lease(quorum)
        (directory / "alerts").touch()
        command = f'echo "$LEADER_TEXT" >> {directory}/alerts'
        jobs = f"[jobs]\nkeep_output = true\non_trouble = {json.dumps([command])}"
        cluster = Cluster(directory, Settings(quorum.urls, lease, more=jobs), "ab", quorum)
        for node in cluster.nodes.values():
            tree, programs = CrontabTree(node.directory / "root"), Path(sys.executable).parent
            tree.write(CRONTAB.format(socket=node.socket, bin=programs, user=current_user()))
            node.environment["LEADER_CRON_ROOT"] = str(tree.root)
        try:
            for node in cluster.nodes.values():
                start_with_short_minutes(node)
                inventory_of(node)
            yield cluster
        finally:
            cluster.__exit__()


@pytest.fixture(scope="module")
def agents() -> Iterator[Cluster]:
    """With a shorter lease, a stall would change the term and end the retries."""
    with started_cluster("10s") as cluster:
        yield cluster


@pytest.fixture
def leader(agents: Cluster) -> Node:
    """Return the leader, once the follower knows it."""
    return agents.settle(instances=1)


@pytest.fixture
def follower(agents: Cluster, leader: Node) -> Node:
    """Return the other node."""
    return agents.others(leader)[0]


def run_line(node: Node, line: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Run a crontab line under `leader-once` as cron does, with its input in a pipe."""
    return subprocess.run(
        [*LEADER_ONCE, "-c", line],
        env=node.base_environment(),
        cwd=PROJECT,
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
        timeout=WAIT_TIMEOUT_S,
    )


def begin_failing_job(node: Node, job: str, output: Path, delay: str = "1h") -> Process:
    """Start a job whose first attempt fails, and return once its guard waits for the retry."""
    output.touch()
    line = 'echo "attempt $LEADER_ATTEMPT"; [ "$LEADER_ATTEMPT" = 2 ] || exit 3'
    # A manual run announces its delay.
    options = "--manual", "--retries", "1", "--retry-delay", delay
    guard = node.begin("once", job, *options, "-c", line, output=output)
    until(lambda: "retrying in" in output.read_text(), "the first attempt fails")
    return guard


def finished_status(node: Node, job: str) -> dict[str, Any]:
    """Wait until a node knows that the job has a result and no running run."""
    until(lambda: status_of(node, job)["last_result"] and not status_of(node, job)["running"], f"{job} ends")
    return status_of(node, job)


def alerts_so_far(cluster: Cluster, leader: Node, job: str) -> str:
    """Return the alerts up to a failure that happens now, which shows that earlier ones were delivered."""
    alerts, marker = cluster.directory / "alerts", f"marker-{os.urandom(4).hex()}"
    run_job(leader, marker, 1)
    until(lambda: marker in alerts.read_text(), "the marker's alert arrives")
    return "\n".join(line for line in alerts.read_text().splitlines() if line.startswith(job))


def test_job_that_succeeds_on_third_attempt_is_one_run_without_alert(
    agents: Cluster, leader: Node, follower: Node
) -> None:
    """Each attempt gets its number and the line's input, and the guard adds nothing to cron's mail."""
    settings = "LEADER_JOB=flaky LEADER_RETRIES=5 LEADER_RETRY_DELAY=10ms"
    result = run_line(
        leader, f'{settings}; echo "$LEADER_ATTEMPT $(cat)"; [ $LEADER_ATTEMPT = 3 ]', "input\n"
    )
    assert (result.returncode, result.stdout, result.stderr) == (0, "1 input\n2 input\n3 input\n", "")
    (run,) = finished_status(follower, "flaky")["runs"]
    assert run["state"] == "done"
    until(lambda: request(follower, "/v1/job-attempts/flaky")[1]["attempts"] == {run["id"]: 3}, "3 attempts")
    header, row = follower.run("jobs", "flaky").output.splitlines()
    assert (header.split()[-1], row.split()[-1]) == ("ATTEMPTS", "3")
    assert alerts_so_far(agents, leader, "flaky") == ""


def test_job_that_fails_every_attempt_sends_one_alert_and_keeps_last_output(
    agents: Cluster, leader: Node
) -> None:
    """The last attempt's exit code is the run's."""
    line = "echo attempt $LEADER_ATTEMPT; exit $((10 + LEADER_ATTEMPT))"
    result = leader.run("once", "broken", "--retries", "2", "--retry-delay", "0", "-c", line)
    assert (result.code, result.output) == (13, "attempt 1\nattempt 2\nattempt 3\n")
    assert operate(leader, "broken", "logs")["text"] == "attempt 3\n"
    (alert,) = alerts_so_far(agents, leader, "broken").splitlines()
    assert "exit code 13" in alert


def test_time_limit_applies_to_each_attempt(leader: Node) -> None:
    """The second attempt begins after the first one's limit has passed."""
    options = "--retries", "1", "--retry-delay", "0", "--max-run", "2s"
    result = leader.run("once", "hanging", *options, "-c", "[ $LEADER_ATTEMPT = 2 ] || exec sleep 60")
    assert (result.code, result.stderr) == (0, "")


def test_run_counts_as_running_during_delay_and_sigterm_ends_it(leader: Node, tmp_path: Path) -> None:
    """The last failure is its result."""
    guard = begin_failing_job(leader, "waiting", tmp_path / "output")
    assert run_job(leader, "waiting", overlap="skip") == "overlaps"
    guard.send_signal(signal.SIGTERM)
    assert guard.wait(WAIT_TIMEOUT_S) == 3
    assert finished_status(leader, "waiting")["failure"]["code"] == 3


def test_signal_during_attempt_prevents_retry(leader: Node, tmp_path: Path) -> None:
    """The signal is forwarded to the command, which fails because of it."""
    (output := tmp_path / "output").touch()
    options = "--retries", "1", "--retry-delay", "0"
    guard = leader.begin("once", "signalled", *options, "-c", "echo started; exec sleep 60", output=output)
    until(lambda: "started" in output.read_text(), "the job starts")
    guard.send_signal(signal.SIGTERM)
    assert guard.wait(WAIT_TIMEOUT_S) == 128 + signal.SIGTERM
    assert output.read_text().count("started") == 1


@pytest.mark.parametrize("cause", ["disabled", "later run", "handing over", "lost the leadership"])
def test_cluster_event_ends_retries_before_delay_has_passed(
    leader: Node, follower: Node, tmp_path: Path, cause: str
) -> None:
    """The delay is an hour, for which neither the alert nor a drain waits."""
    job, output = cause.replace(" ", "-"), tmp_path / "output"
    guard = begin_failing_job(leader, job, output)
    if cause == "disabled":
        operate(follower, job, "disable")
    elif cause == "later run":
        assert run_job(leader, job) == "yours"
    else:
        drain = ["--drain"] if cause == "handing over" else []
        assert leader.run("step-down", "--to", follower.name, *drain).code == 0
    assert guard.wait(WAIT_TIMEOUT_S) == 3
    assert cause in output.read_text().partition("is not retried: ")[2]


def test_retry_survives_agent_reload(leader: Node, tmp_path: Path) -> None:
    """The reloaded agent resumes its term."""
    guard = begin_failing_job(leader, "reloaded", tmp_path / "output", delay="1s")
    leader.reload()
    assert guard.wait(WAIT_TIMEOUT_S) == 0, (tmp_path / "output").read_text()


def test_background_process_of_failed_attempt_prevents_retry(leader: Node, tmp_path: Path) -> None:
    """It may still be doing the job's work."""
    pid_file = tmp_path / "pid"
    line = f"sleep 60 >/dev/null 2>&1 & echo $! >> {pid_file}; exit 3"
    result = leader.run("once", "daemon", "--retries", "1", "--retry-delay", "0", "-c", line)
    pids = pid_file.read_text().split()
    for pid in pids:
        os.kill(int(pid), signal.SIGKILL)
    assert (result.code, len(pids)) == (3, 1)
    assert "a process of the previous attempt is still running" in result.stderr


def test_child_inherited_from_calling_shell_does_not_prevent_retry(leader: Node) -> None:
    """A shell that executes the guard leaves it its background processes."""
    options = "--retries", "1", "--retry-delay", "0"
    command = leader.command("once", "inherited", *options, "-c", "[ $LEADER_ATTEMPT = 2 ]")
    script = 'while kill -0 $$ 2>/dev/null; do sleep 0.1; done & exec "$@"'
    done = subprocess.run(
        ["/bin/sh", "-c", script, "sh", *command],
        env=leader.base_environment(),
        cwd=PROJECT,
        stdin=subprocess.DEVNULL,
        check=False,
        timeout=WAIT_TIMEOUT_S,
    )
    assert done.returncode == 0


def test_input_from_open_pipe_is_passed_on_but_prevents_retry(leader: Node) -> None:
    """A second attempt would get only the rest of it."""
    line = "LEADER_JOB=stream LEADER_RETRIES=1 LEADER_RETRY_DELAY=0; read word; echo $word; exit 3"
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with running([*LEADER_ONCE, "-c", line], env=leader.base_environment(), cwd=PROJECT, **streams) as guard:
        guard.stdin.write("first\nsecond\n")
        guard.stdin.flush()
        assert (guard.wait(WAIT_TIMEOUT_S), guard.stdout.read()) == (3, "first\n")
        assert "its input cannot be read again" in guard.stderr.read()


def test_outside_retry_gets_exit_code_of_failed_run_only_on_its_node(leader: Node, follower: Node) -> None:
    """With exit code 0, `Restart=on-failure` would take the job for done."""
    assert leader.run("once", "upload", "-c", "exit 3").code == 3
    retry = leader.run("once", "upload", "--", "echo", "ran")
    assert (retry.code, retry.output) == (3, "")
    assert "has just failed here" in retry.stderr
    for node, options in ((follower, ()), (leader, ("--skipped-exit", "0"))):
        result = node.run("once", "upload", *options, "--", "echo", "ran")
        assert (result.code, result.output, result.stderr) == (0, "", "")


@pytest.mark.parametrize("options", [(), ("--stop-on-loss",), ("--retries", "1", "--retry-delay", "0")])
def test_job_stop_on_follower_ends_run_without_alert_or_retry(
    agents: Cluster, leader: Node, follower: Node, tmp_path: Path, options: tuple[str, ...]
) -> None:
    """The command gets SIGTERM first."""
    job, output = f"stopped{len(options)}", tmp_path / "output"
    output.touch()
    line = "trap 'echo terminated; exit 1' TERM; echo started; sleep 60 & wait"
    guard = leader.begin("once", job, *options, "-c", line, output=output)
    until(lambda: "started" in output.read_text() and status_of(follower, job)["running"], "the job runs")
    result = follower.run("job", "stop", job)
    assert (result.code, result.output) == (0, f"{job} is stopped\n"), result.stderr
    assert guard.wait(WAIT_TIMEOUT_S) == STOPPED
    assert output.read_text().split()[:2] == ["started", "terminated"]
    assert output.read_text().count("started") == 1
    status = finished_status(follower, job)
    assert (status["last_result"]["state"], status["failure"]) == ("stopped", None)
    assert alerts_so_far(agents, leader, job) == ""
    assert follower.run("job", "stop", job).output == f"{job} is not running\n"


def test_job_stop_during_retry_delay_records_cleared_stop(leader: Node, tmp_path: Path) -> None:
    """The failed attempt raises no alert either."""
    guard = begin_failing_job(leader, "abandoned", tmp_path / "output")
    assert leader.run("job", "stop", "abandoned").code == 0
    assert guard.wait(WAIT_TIMEOUT_S) == STOPPED
    status = finished_status(leader, "abandoned")
    assert (status["last_result"]["state"], status["failure"]) == ("stopped", None)


def test_refused_line_is_listed_and_reported_by_name(leader: Node) -> None:
    """The job has never run, so only the scan knows it."""
    (row,) = (line for line in leader.run("jobs").output.splitlines() if line.startswith("mistyped"))
    assert "crontab" in row.split()
    messages = [problem["message"] for problem in request(leader, "/v1/problems")[1]["problems"]]
    assert any(message.startswith("mistyped cannot start on") for message in messages), messages


@pytest.mark.slow
@pytest.mark.needs("root", "setpriv")
def test_run_that_survives_its_time_limit_stays_running_and_raises_alert(
    agents: Cluster, leader: Node, tmp_path: Path
) -> None:
    """Without CAP_KILL, the guard cannot signal another user's process, as with an ordinary user's `sudo`."""
    as_nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups"
    command = leader.command("once", "unkillable", "--max-run", "1s", "-c", f"{as_nobody} cat; true")
    without_kill = ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill", "--", *command]
    with (
        (tmp_path / "output").open("w") as output,
        running(
            without_kill, env=leader.base_environment(), cwd=PROJECT, stdin=subprocess.PIPE, stderr=output
        ) as guard,
    ):
        alerts = agents.directory / "alerts"
        until(lambda: "unkillable is stuck" in alerts.read_text(), "the survivor is reported", 60)
        assert run_job(leader, "unkillable", overlap="skip") == "overlaps"
        assert leader.run("job", "stop", "unkillable", "--wait", "0").code == 1
        guard.stdin.close()  # this ends `cat`
        assert guard.wait(WAIT_TIMEOUT_S) == STOPPED
    assert finished_status(leader, "unkillable")["last_result"]["state"] == "stopped"


@pytest.mark.slow
def test_forced_run_works_without_majority_and_is_recorded_later(tmp_path: Path) -> None:
    """Each refusal names --force, and a run on this node can still be stopped."""
    with started_cluster("2s") as cluster:
        node = cluster.settle(instances=1)
        (other,) = cluster.others(node)
        assert "--force" in other.run("job", "run", "urgent").stderr
        cluster.quorum.kill(0)
        until(node.denies_leadership, "the leadership ends")
        for arguments in (
            ("job", "run", "urgent"),
            ("once", "--manual", "urgent", "--", "true"),
            ("once", "scheduled", "--wait", "0s", "--", "true"),
        ):
            refused = node.run(*arguments)
            assert (refused.code != 0, "--force" in refused.stderr) == (True, True), refused
        forced = node.run("job", "run", "urgent", "--force")
        assert (forced.code, forced.output) == (0, f"ran on {node} in term 0\n"), forced.stderr
        assert "another node may be running" in forced.stderr
        guard = node.begin("once", "--force", "long", "--", "sleep", "60", output=tmp_path / "output")
        until(lambda: status_of(node, "long")["running"], "the forced run starts")
        assert node.run("job", "stop", "long").code == 0
        assert guard.wait(WAIT_TIMEOUT_S) == STOPPED
        cluster.quorum.restart(0, keep_data=False)
        (run,) = finished_status(other, "urgent")["runs"]
        assert (run["state"], run["node"], run["manual"]) == ("done", node.name, True)
