"""A real guard uploads its job's output to a fake agent, which can hang or be busy."""

import fcntl
import os
import sys
import threading
import time
from contextlib import ExitStack, contextmanager
from subprocess import DEVNULL, PIPE, STDOUT, Popen

import psutil
import pytest

from leader.model.output_chunks import LOG_HEAD_BYTES, LOG_TAIL_BYTES
from tests.e2e.terminal import on_terminal
from tests.support.fake_output_log import fake_log_agent
from tests.support.polling import until

KEPT_BYTES = LOG_HEAD_BYTES + LOG_TAIL_BYTES


@pytest.fixture
def agent(path):
    """The fake agent."""
    with fake_log_agent(path) as fake:
        yield fake


def once(agent, line, *options):
    """Return the command that guards a shell line."""
    return [
        sys.executable,
        "-m",
        "leader",
        "once",
        "report",
        "--socket",
        str(agent.path),
        *options,
        "-c",
        line,
    ]


@contextmanager
def started(command, stdin=PIPE):
    """Run a command during the block, with one pipe for its output."""
    with Popen(command, stdin=stdin, stdout=PIPE, stderr=STDOUT) as process:
        try:
            yield process
        finally:
            process.kill()


def guard_processes(agent):
    """Return the guard, its supervisor and its relay."""
    return [
        each for each in psutil.process_iter(["cmdline"]) if str(agent.path) in (each.info["cmdline"] or ())
    ]


def test_output_is_logged_while_the_job_runs_and_ends_if_the_guard_is_killed(agent):
    """The relay outlives the guard."""
    with started(once(agent, "echo first; read _")) as guard:
        until(lambda: agent.output() == b"first\n", "the line is logged")
        assert not agent.ends()
        guard.kill()
        agent.wait_for_end()
    until(lambda: not guard_processes(agent), "the relay exits")


def test_output_is_logged_during_the_retry_delay_and_a_denied_retry_ends_the_run(agent):
    """The attempt's end is sent only when the retry is decided."""
    with started(
        once(agent, "seq 100000; exit 3", "--retries", "1", "--retry-delay", "10m"), DEVNULL
    ) as guard:
        assert b"100000\n" in guard.stdout
        until(lambda: b"100000\nleader once: attempt 1 exited with 3" in agent.output(), "it is all logged")
        agent.retry_status = 409
        agent.wait_for_end()
    assert agent.output().endswith(b"report is not retried: the job is disabled\n")
    assert agent.ends() == ["run"]


def test_job_keeps_its_terminal_and_the_log_says_so_while_it_runs(agent):
    """`leader job logs -f` can then explain its silence."""
    with on_terminal(once(agent, "echo text; read _; test -t 1", "--manual"), os.environ) as terminal:
        until(lambda: agent.chunks[0]["unlogged"] == "terminal", "the reason arrives")
        terminal.press(b"\n")
        assert terminal.ends() == 0
    agent.wait_for_end()
    assert [(chunk["data"], chunk.get("end")) for chunk in agent.chunks] == [(b"", None), (b"", "run")]


def test_log_ends_although_a_background_process_keeps_the_pipe(agent):
    """Its later output is only forwarded."""
    with started(once(agent, "exec 3<&0; (read word <&3; echo $word) & echo early")) as guard:
        agent.wait_for_end()
        assert guard.communicate(b"late\n")[0] == b"early\nlate\n"
    assert agent.output() == b"early\n"


def test_log_is_complete_after_the_reader_has_stalled(agent):
    """The result is reported while the last line is still in the relay's pipe."""
    with started(once(agent, "head -c 70000 /dev/zero; sleep 0.5; echo last")) as guard:
        until(lambda: agent.results, "the result is reported")
        output = guard.communicate()[0]
    agent.wait_for_end()
    assert agent.output() == output


def test_retrying_upload_holds_neither_crons_pipe_nor_a_lock(agent, tmp_path):
    """The upload succeeds after both were released."""
    agent.status_for_chunk = lambda _: 503
    with started(["flock", tmp_path / "lock", *once(agent, "echo text")]) as guard:
        assert (guard.communicate()[0], guard.returncode) == (b"text\n", 0)
    with (tmp_path / "lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    agent.status_for_chunk = lambda _: 200
    agent.wait_for_end()
    assert agent.output() == b"text\n"


def test_job_prints_1_gb_in_bounded_memory_while_the_agent_hangs(agent):
    """The head and the tail arrive when the agent continues."""
    hangs, continues = threading.Event(), threading.Event()

    def hang(_chunk):
        hangs.set()
        continues.wait()
        return 200

    agent.status_for_chunk = hang
    with started(once(agent, "printf x; read _; head -c 999999999 /dev/zero; read _; echo last")) as guard:
        until(hangs.is_set, "the upload waits for the agent")
        os.write(guard.stdin.fileno(), b"\n")
        assert sum(len(guard.stdout.read(10**6)) for _ in range(1000)) == 10**9
        assert max(process.memory_info().rss for process in guard_processes(agent)) < 40_000_000
        assert (guard.communicate(b"\n")[0], guard.returncode) == (b"last\n", 0)
    continues.set()
    agent.wait_for_end()
    assert agent.output() == b"x" + bytes(KEPT_BYTES - 6) + b"last\n"


@pytest.mark.stage("timing")
def test_run_whose_command_never_starts_ends_its_log(agent):
    """The fake agent never confirms its leadership."""
    with started(once(agent, "echo text", "--stop-on-loss")) as guard:
        assert guard.wait() == 75
    assert agent.output().startswith(b"leader once: the command was not started")
    assert agent.ends() == ["run"]


@pytest.mark.stage("timing")
@pytest.mark.needs("root", "unshare")
def test_log_is_complete_if_the_relay_dies_with_the_guard(agent):
    """The guard is the first process of a PID namespace, as in a container."""
    agent.status_for_chunk = lambda _: time.sleep(0.01) or 200
    with started(["unshare", "--pid", "--fork", "--mount-proc", *once(agent, "seq 20000")]) as guard:
        output = guard.communicate()[0]
    assert (agent.output(), agent.ends()) == (output, ["run"])


@pytest.mark.stage("load")
@pytest.mark.timeout(180)
def test_200_jobs_that_end_together_all_finish_their_uploads(agent):
    """The agent queues 32 chunks and stores 150 a second, so together they take twice the upload timeout."""
    queue, disk = threading.Semaphore(32), threading.Lock()

    def store(_chunk):
        if not queue.acquire(blocking=False):
            return 503
        with disk:
            time.sleep(1 / 150)
        queue.release()
        return 200

    agent.status_for_chunk = store
    command = once(agent, "echo ready; read _; head -c 200000 /dev/zero")
    with ExitStack() as stack:
        guards = [stack.enter_context(started(command)) for _ in range(200)]
        assert {guard.stdout.readline() for guard in guards} == {b"ready\n"}
        for guard in guards:
            guard.stdin.close()
            guard.stdout.read(200_000)
        until(lambda: len(agent.ends()) == 200, "all logs end", 90)
