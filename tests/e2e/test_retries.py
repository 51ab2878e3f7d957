"""Retries, `leader job stop` and `leader job run --force`, with real agents and processes."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from leader.jobs.crontab_shell import current_user
from tests.integration.long_leases import seed_released_lease
from tests.support import processes
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.cron_cluster import MINUTE_S, cron_cluster, needs_cron_cluster
from tests.support.example_jobs import install_crontab
from tests.support.inventories import inventory_of
from tests.support.job_api import operate, request, run_job, status_of
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.support.processes import PROJECT, Process, running
from tests.support.receivers import ALERT_TIMEOUT_S

pytestmark = [pytest.mark.xdist_group("retries"), pytest.mark.timeout(180)]
STOPPED = 75
LONG_TIMEOUT = f"--timeout={WAIT_TIMEOUT_S:g}s"
"""An option for commands whose default timeout a busy machine can exceed."""
LEADER_ONCE = [sys.executable, "-c", "from leader.__main__ import shell; shell()"]
CRONTAB = f"""SHELL={Path(sys.executable).parent}/leader-once
@yearly {current_user()} LEADER_JOB=urgent echo "ran on $LEADER_NODE in term $LEADER_TERM"
@yearly {current_user()} LEADER_JOB=mistyped LEADER_MAX_RUN=4M true
"""


def jobs_table(directory: Path) -> str:
    """Return the configuration that keeps output, and appends alerts to the file `alerts`."""
    command = f'echo "$LEADER_TEXT" >> {directory}/alerts'
    return f"[jobs]\nkeep_output = true\non_trouble = {json.dumps([command])}"


@contextmanager
def new_cluster(names: str, lease: str) -> Iterator[Cluster]:
    """Provide nodes whose agents have not started."""
    with quorum_of(1) as quorum, short_directory() as directory:
        seed_released_lease(quorum)
        settings = Settings(quorum.urls, lease, more=jobs_table(directory))
        with Cluster(directory, settings, "", quorum) as cluster:
            for name in names:
                cluster.add(name)
            yield cluster


@pytest.fixture(scope="module")
def agents() -> Iterator[Cluster]:
    """Run two agents whose leadership changes only on request, since any change ends the retries.

    A stall of 5/12 of the lease causes a new term, so the lease is long. There is no crontab, because the
    agents would take other tests' cron daemons for their own, and hand over when those start or stop.
    """
    with new_cluster("ab", "60s") as cluster:
        first, second = cluster.nodes.values()
        first.start()
        cluster.wait_for_leader()
        second.start()
        first.reload()  # otherwise it would find the other node only at its next heartbeat
        yield cluster


@pytest.fixture
def leader(agents: Cluster) -> Node:
    """Return the leader, once the follower knows it."""
    return agents.settle(instances=1)


@pytest.fixture
def follower(agents: Cluster, leader: Node) -> Node:
    """Return the other node."""
    return agents.others(leader)[0]


def run_line(node: Node, line: str, stdin: bytes) -> subprocess.CompletedProcess[str]:
    """Run a crontab line under `leader-once` as cron does, with its input in a closed pipe."""
    reading, writing = os.pipe()
    os.write(writing, stdin)
    os.close(writing)
    with os.fdopen(reading) as pipe:
        return subprocess.run(
            [*LEADER_ONCE, "-c", line],
            env=node.base_environment(),
            cwd=PROJECT,
            stdin=pipe,
            capture_output=True,
            text=True,
            check=False,
            timeout=WAIT_TIMEOUT_S,
        )


def begin_failing_job(node: Node, job: str, output: Path) -> Process:
    """Start a job whose first attempt fails, and return once its guard waits an hour for the retry."""
    # A manual run announces its delay.
    options = "--manual", "--retries", "1", "--retry-delay", "1h"
    guard = node.begin("once", job, *options, "-c", "exit 3", output=output)
    until(lambda: "retrying in" in output.read_text(), "the first attempt fails")
    return guard


def attempt_counts(node: Node, job: str) -> list[int]:
    """Return the number of attempts of each retried run of the job."""
    return list(request(node, f"/v1/job-attempts/{job}")[1]["attempts"].values())


def finished_status(node: Node, job: str) -> dict[str, Any]:
    """Wait until a node knows that the job has a result and no running run."""
    until(lambda: status_of(node, job)["last_result"] and not status_of(node, job)["running"], f"{job} ends")
    return status_of(node, job)


def test_job_that_succeeds_on_third_attempt_is_one_run(leader: Node, follower: Node) -> None:
    """Each attempt gets its number and the line's input, and the guard adds nothing to cron's mail."""
    settings = "LEADER_JOB=flaky LEADER_RETRIES=5 LEADER_RETRY_DELAY=10ms"
    result = run_line(
        leader, f'{settings}; echo "$LEADER_ATTEMPT $(cat)"; [ $LEADER_ATTEMPT = 3 ]', b"input\n"
    )
    assert (result.returncode, result.stdout, result.stderr) == (0, "1 input\n2 input\n3 input\n", "")
    (run,) = finished_status(follower, "flaky")["runs"]
    assert run["state"] == "done"
    until(lambda: attempt_counts(follower, "flaky") == [3], "the follower knows of 3 attempts")
    header, row = follower.run("jobs", "flaky", LONG_TIMEOUT).output.splitlines()
    assert dict(zip(header.split(), row.split(), strict=True))["ATTEMPTS"] == "3"


def test_job_that_fails_every_attempt_keeps_last_output(leader: Node) -> None:
    """The last attempt's exit code is the run's."""
    line = "echo attempt $LEADER_ATTEMPT; exit $((10 + LEADER_ATTEMPT))"
    result = leader.run("once", "broken", "--retries", "2", "--retry-delay", "0", "-c", line)
    assert (result.code, result.output) == (13, "attempt 1\nattempt 2\nattempt 3\n")
    assert operate(leader, "broken", "logs")["text"] == "attempt 3\n"
    assert finished_status(leader, "broken")["failure"]["code"] == 13


def test_time_limit_applies_to_each_attempt(leader: Node) -> None:
    """Both attempts hang, so a slow machine can only make the run longer."""
    options = "--retries", "1", "--retry-delay", "0", "--max-run", "500ms"
    assert leader.run("once", "hanging", *options, "-c", "exec sleep 600").code == STOPPED
    assert attempt_counts(leader, "hanging") == [2]
    assert finished_status(leader, "hanging")["last_result"]["duration_ms"] >= 2 * 500


def test_run_counts_as_running_during_delay_and_sigterm_ends_it(leader: Node, tmp_path: Path) -> None:
    """The last failure is its result."""
    guard = begin_failing_job(leader, "waiting", tmp_path / "output")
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


@pytest.mark.parametrize("cause", ["disabled", "later run", "handing over", "lost the leadership"])
def test_cluster_event_ends_retries_before_delay_has_passed(
    leader: Node, follower: Node, tmp_path: Path, cause: str
) -> None:
    """The delay is an hour, for which neither the alert nor a drain waits."""
    job, output = cause.replace(" ", "-"), tmp_path / "output"
    guard = begin_failing_job(leader, job, output)
    if cause == "disabled":
        until(lambda: status_of(follower, job), "the follower knows the job")
        operate(follower, job, "disable")
    elif cause == "later run":
        assert run_job(leader, job) == "yours"
    else:
        # `leader step-down` gives its first queries only a second.
        client = leader.client(WAIT_TIMEOUT_S)
        client.step_down(to=follower.name, drain=cause == "handing over", timeout=WAIT_TIMEOUT_S)
    assert guard.wait(WAIT_TIMEOUT_S) == 3
    assert cause in output.read_text().partition("is not retried: ")[2]
    assert cause in operate(leader, job, "logs")["text"]


def test_retry_waits_for_restarted_agent(leader: Node, tmp_path: Path) -> None:
    """The first attempt kills the agent, which then resumes its term."""
    output = tmp_path / "output"
    line = f"[ $LEADER_ATTEMPT = 2 ] || {{ kill -KILL {leader.pid}; exit 3; }}"
    options = "--manual", "--retries", "1", "--retry-delay", "0"
    guard = leader.begin("once", "restarted", *options, "-c", line, output=output)
    until(lambda: "retrying in" in output.read_text() and not leader.runs, "the first attempt fails")
    leader.start()
    assert guard.wait(WAIT_TIMEOUT_S) == 0, output.read_text()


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


def test_short_gap_variable_makes_next_call_a_new_run(leader: Node) -> None:
    """A scheduler with seconds calls `leader-once` more often than the default gap allows."""
    lines = [f"LEADER_JOB=frequent LEADER_GAP={gap} echo ran" for gap in ("1h", "1h", "1ms")]
    assert [run_line(leader, line, b"").stdout for line in lines] == ["ran\n", "", "ran\n"]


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


def test_job_stop_during_retry_delay_records_cleared_stop(leader: Node, tmp_path: Path) -> None:
    """The failed attempt raises no alert either."""
    guard = begin_failing_job(leader, "abandoned", tmp_path / "output")
    assert leader.run("job", "stop", "abandoned", LONG_TIMEOUT).code == 0
    assert guard.wait(WAIT_TIMEOUT_S) == STOPPED
    status = finished_status(leader, "abandoned")
    assert (status["last_result"]["state"], status["failure"]) == ("stopped", None)


def test_forced_run_on_follower_makes_one_attempt_in_term_0(leader: Node, follower: Node) -> None:
    """The command still gets LEADER_ATTEMPT, which a job with retries may rely on."""
    line = 'echo "$LEADER_TERM $LEADER_ATTEMPT"; exit 3'
    result = follower.run("once", "forced", "--force", "--retries", "1", "--retry-delay", "0", "-c", line)
    assert (result.code, result.output) == (3, "0 1\n")
    assert "a forced run makes only one attempt" in result.stderr
    (run,) = finished_status(leader, "forced")["runs"]
    assert (run["state"], run["node"], run["manual"]) == ("failed", follower.name, True)


def test_refused_line_is_listed_and_reported_by_name() -> None:
    """The job has never run, so only the scan knows it."""
    with new_cluster("a", "60s") as cluster:
        node = cluster.nodes["a"]
        install_crontab(node, CRONTAB)
        node.start()

        def is_reported() -> bool:
            problems = request(node, "/v1/problems")[1]["problems"]
            return any(problem["message"].startswith("mistyped cannot start on") for problem in problems)

        until(is_reported, "the refused line is a problem")
        rows = node.run("jobs", LONG_TIMEOUT).output.splitlines()
        assert ["crontab" in row.split() for row in rows if row.startswith("mistyped")] == [True]


@pytest.mark.slow
def test_job_list_shows_line_that_the_leader_lacks() -> None:
    """The follower is paused, so that the cron daemons of other tests cannot cause a hand-over."""
    common = "@yearly root leader once common -- true\n"
    with new_cluster("ab", "5s") as cluster:
        leader, follower = cluster.nodes.values()
        install_crontab(leader, common)
        install_crontab(follower, f"{common}@yearly root leader once extra -- true\n")
        leader.start()
        until(leader.leads, "the first node leads")
        follower.start()
        assert follower.run("pause", LONG_TIMEOUT).code == 0

        def missing_jobs(node: Node) -> list[str]:
            rows = map(str.split, node.run("jobs", LONG_TIMEOUT).output.splitlines())
            return [row[0] for row in rows if "not-on-leader" in row]

        until(lambda: missing_jobs(leader) == missing_jobs(follower) == ["extra"], "both nodes show it")


@pytest.mark.slow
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


@pytest.mark.slow
def test_forced_run_works_without_majority_and_is_recorded_later(tmp_path: Path) -> None:
    """Each refusal names --force, and a run on this node can still be stopped."""
    with new_cluster("ab", "5s") as cluster:
        node, observer = cluster.nodes.values()
        observer.configure(replace(cluster.settings, elections={"default": 0}))
        for each in (node, observer):
            install_crontab(each, CRONTAB)
        cluster.settle(instances=1)
        for each in (node, observer):
            inventory_of(each)
        assert "--force" in observer.run("job", "run", "urgent", LONG_TIMEOUT).stderr
        cluster.quorum.kill(0)
        until(node.denies_leadership, "the leadership ends")
        for arguments in (
            ("job", "run", "urgent", LONG_TIMEOUT),
            ("once", "--manual", "urgent", "--", "true"),
            ("once", "scheduled", "--wait", "0s", "--", "true"),
        ):
            refused = node.run(*arguments)
            assert (refused.code != 0, "--force" in refused.stderr) == (True, True), refused
        forced = node.run("job", "run", "urgent", "--force", LONG_TIMEOUT)
        assert (forced.code, forced.output) == (0, f"ran on {node} in term 0\n"), forced.stderr
        assert "another node may be running" in forced.stderr
        guard = node.begin("once", "--force", "long", "--", "sleep", "600", output=tmp_path / "output")
        until(lambda: status_of(node, "long")["running"], "the forced run starts")
        assert node.run("job", "stop", "long", LONG_TIMEOUT).code == 0
        assert guard.wait(WAIT_TIMEOUT_S) == STOPPED
        cluster.quorum.restart(0, keep_data=False)
        (run,) = finished_status(observer, "urgent")["runs"]
        assert (run["state"], run["node"], run["manual"]) == ("done", node.name, True)


@pytest.mark.slow
@pytest.mark.timeout(420)
@needs_cron_cluster
def test_retries_under_real_cron_alert_only_after_last_attempt() -> None:
    """Cron calls two daily jobs on three nodes. One succeeds on its third attempt, and the other never."""
    with cron_cluster(lease="20s") as cluster:
        seed_released_lease(cluster.quorum)
        minute = cluster.next_minute() + 10
        due = time.strftime("%M %H * * * root", time.localtime(minute * MINUTE_S))
        for node in cluster.nodes.values():
            node.configure(replace(cluster.settings, more=jobs_table(cluster.directory)))
            node.write_crontab(
                "SHELL=/usr/bin/leader-once\nLEADER_RETRIES=2\nLEADER_RETRY_DELAY=200ms\n"
                f'{due} LEADER_JOB=flaky; record flaky; [ "$LEADER_ATTEMPT $(cat)" = "3 input" ]%input\n'
                f"{due} LEADER_JOB=broken; record broken; echo attempt $LEADER_ATTEMPT; exit 3\n"
            )
        cluster.start()
        cluster.skip_to_minute(15, at_least=minute)
        until(lambda: cluster.runs("flaky") and cluster.runs("broken"), "cron starts both jobs", 90)
        leader = cluster.wait_for_leader()
        follower = cluster.others(leader)[0]
        for job, state in (("flaky", "done"), ("broken", "failed")):
            assert finished_status(follower, job)["recent"] == [state]
        until(lambda: status_of(follower, "broken")["has_output"], "the follower has the output")
        assert follower.run("job", "logs", "broken", LONG_TIMEOUT).output == "attempt 3\n"
        alerts = until((cluster.directory / "alerts").read_text, "the alert arrives", ALERT_TIMEOUT_S)
        (alert,) = alerts.splitlines()
        assert f"broken failed on {leader} with exit code 3" in alert
        for job in ("flaky", "broken"):
            assert [run.node for run in cluster.runs(job)] == [leader.name] * 3
