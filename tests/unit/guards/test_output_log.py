"""What a guard logs, with real commands and a fake agent."""

import errno
import os
import shlex
import subprocess
import sys
import tempfile
from subprocess import DEVNULL, PIPE, STDOUT

import pytest

from leader.api.claims import JobInvocation
from leader.guards import output_log
from leader.model.output_chunks import LOG_HEAD_BYTES, LOG_TAIL_BYTES
from tests.support.fake_output_log import fake_log_agent
from tests.support.polling import WAIT_TIMEOUT_S

ONCE = f"{shlex.quote(sys.executable)} -m leader once report"
CRONTAB_SHELL = f"{shlex.quote(sys.executable)} -c 'from leader.__main__ import shell; shell()'"
BOTH_STREAMS = "-c 'echo out; echo err >&2'"
WITHOUT_EOF_TIMEOUT = """
import runpy
from leader.guards import output_relay

output_relay.EOF_TIMEOUT_NS = 10**12
runpy.run_module("leader", run_name="__main__")
"""
ONCE_WITHOUT_EOF_TIMEOUT = sys.executable, "-c", WITHOUT_EOF_TIMEOUT, "once", "report", "--"
MANUAL_RUN = """
import os, sys
from leader.guards.output_relay import JobOutputRelay

relay = JobOutputRelay()
relay.mark_as_cron_output()
with relay:
    os.system(sys.argv[1])
"""


@pytest.fixture
def agent(path):
    """The fake agent."""
    with fake_log_agent(path) as fake:
        yield fake


def run(agent, line, stdout=PIPE, stderr=STDOUT):
    """Run a shell line until its log has ended, and return its output."""
    environment = os.environ | {"LEADER_SOCKET": agent.path.name}  # relative, although the relay works in /
    options = {"env": environment, "cwd": agent.path.parent, "timeout": WAIT_TIMEOUT_S}
    done = subprocess.run(
        ["sh", "-c", line], stdin=DEVNULL, stdout=stdout, stderr=stderr, check=False, **options
    )
    if agent.logs_output:
        agent.wait_for_end()
    return done.stdout


def test_silent_job_sends_one_empty_chunk(agent):
    """It shows that the job printed nothing."""
    run(agent, f"{ONCE} -- true")
    (chunk,) = agent.chunks
    assert chunk.items() >= {"attempt": 1, "position": 0, "data": b"", "end": "run", "term": 7}.items()


@pytest.mark.parametrize(
    ("guard", "redirection", "logged"),
    [
        (ONCE, "", {b"out", b"err"}),
        (ONCE, "2>&1 | cat", {b"out", b"err"}),
        (ONCE, ">/dev/null 2>&1", {b"out", b"err"}),
        (ONCE, "| cat", {b"err"}),
        (ONCE, ">file", {b"err"}),
        (ONCE, "2>file", set()),
        (ONCE, ">file 2>&1", set()),
        (CRONTAB_SHELL, "| cat", {b"out", b"err"}),
        (CRONTAB_SHELL, "2>file", {b"out"}),
    ],
    ids=lambda value: {ONCE: "once", CRONTAB_SHELL: "leader-once"}.get(str(value)),
)
def test_stream_that_may_be_data_is_not_logged(agent, guard, redirection, logged):
    """Under `leader-once`, a line's redirections never apply to the guard."""
    run(agent, f"{guard} {BOTH_STREAMS} {redirection}")
    assert set(agent.output().split()) == logged
    assert agent.chunks[-1].get("unlogged") == (None if len(logged) == 2 else "redirected")


def test_output_to_crons_unlinked_file_is_logged(agent):
    """Debian's cron collects the mail in a file from tmpfile(3)."""
    with tempfile.TemporaryFile() as file:
        run(agent, f"{ONCE} {BOTH_STREAMS}", stdout=file)
    assert agent.output() == b"out\nerr\n"


@pytest.mark.parametrize(("redirection", "logged"), [("", {b"out", b"err"}), ("| cat", {b"err"})])
def test_manual_run_with_two_pipes_logs_the_same_streams_as_under_cron(agent, redirection, logged):
    """As in `leader job run report | less`."""
    line = f"{ONCE} -c 'echo out; echo err >&2; exit 3' {redirection}"
    run(agent, shlex.join([sys.executable, "-c", MANUAL_RUN, line]), stderr=PIPE)
    assert set(agent.output().split()) == set(agent.results[0]["output"].split()) == logged


@pytest.mark.parametrize("logs_output", [True, False])
@pytest.mark.parametrize(
    ("guard", "redirection", "kept"),
    [
        (ONCE, ">file", {b"err"}),
        (ONCE, "2>file | cat", {b"err"}),
        (ONCE, ">>file 2>&1", {b"out", b"err"}),
        (CRONTAB_SHELL, "| cat", {b"out", b"err"}),
    ],
    ids=lambda value: {ONCE: "once", CRONTAB_SHELL: "leader-once"}.get(str(value)),
)
def test_last_failure_omits_stdout_that_may_be_data(agent, guard, redirection, kept, logs_output):
    """Unlike the log, it includes messages that go to a file."""
    agent.logs_output = logs_output
    run(agent, f"{guard} -c 'echo out; echo err >&2; exit 3' {redirection}")
    assert set(agent.results[0]["output"].split()) == kept


def test_log_and_last_failure_include_the_last_lines_of_a_filter(agent):
    """The filter prints only after the script has exited."""
    script = "exec > >(sleep 0.3; sort) 2>&1; echo FATAL; exit 3"
    run(agent, shlex.join([*ONCE_WITHOUT_EOF_TIMEOUT, "bash", "-c", script]))
    assert agent.output() == agent.results[0]["output"] == b"FATAL\n"


def test_result_is_reported_after_a_signal_during_the_wait_for_a_filter(agent):
    """The guard catches it. Its supervisor is a zombie by then, which has no command line."""
    script = "(while grep -qs . /proc/$PPID/cmdline; do sleep 0.05; done; sleep 0.3; kill $0) & exit 3"
    run(agent, f"exec {shlex.join([*ONCE_WITHOUT_EOF_TIMEOUT, 'sh', '-c', script])} $$")
    assert [result["code"] for result in agent.results] == [3]


def test_long_output_is_forwarded_whole_and_logged_with_exact_positions(agent):
    """The relay splices most of it without reading it."""
    output = run(agent, f"{ONCE} -c 'seq 900000 >file; cat file; exit 3'")
    assert output == (agent.path.parent / "file").read_bytes()
    assert all(output.startswith(chunk["data"], chunk["position"]) for chunk in agent.chunks)
    assert agent.output().startswith(output[:LOG_HEAD_BYTES])
    assert agent.output().endswith(output[-LOG_TAIL_BYTES:])
    assert agent.results[0]["output"] == output[-8192:]


def test_attempts_are_logged_in_order_with_a_note_that_cron_does_not_mail(agent):
    """The agent is busy at first, so the second attempt ends before the first one's upload."""
    statuses = [503, 503]
    agent.status_for_chunk = lambda chunk: statuses.pop() if statuses and chunk["attempt"] == 1 else 200
    line = "printf $LEADER_ATTEMPT; test $LEADER_ATTEMPT = 2"
    assert run(agent, f"{ONCE} --retries 2 --retry-delay 1ms -c '{line}'") == b"12"
    assert agent.output(1) == b"1\nleader once: attempt 1 exited with 1; retrying in 1ms\n"
    assert (agent.output(2), agent.ends()) == (b"2", ["attempt", "run"])


def test_time_limit_of_each_attempt_is_logged(agent):
    """Only the last attempt's message is printed."""
    output = run(agent, f"{ONCE} --max-run 100ms --retries 1 --retry-delay 1ms -c 'exec sleep 60'")
    assert b"attempt 1 exceeded its time limit" in agent.output(1)
    assert b"the command was stopped" in output
    assert agent.output(2) == output


def test_missing_command_is_logged(agent):
    """The message comes from the forked child."""
    run(agent, f"{ONCE} -- /no/such/command")
    assert b"cannot be run" in agent.output()


def test_guard_sends_nothing_if_logging_is_off(agent):
    """`keep_output` needs only the relay."""
    agent.logs_output = False
    assert run(agent, f"{ONCE} -- echo out") == b"out\n"
    assert not agent.chunks


def test_log_says_why_the_relay_could_not_start(agent, monkeypatch):
    """Otherwise the job would seem to have printed nothing."""

    def fail():
        raise OSError(errno.EAGAIN, "no more processes")

    monkeypatch.setattr(os, "fork", fail)
    monkeypatch.setattr(output_log, "EXIT_TIMEOUT_S", WAIT_TIMEOUT_S)
    call = JobInvocation(str(agent.path), "report", "default")
    log = output_log.RunOutputLog(call, 7, "guard", stdout_may_be_data=False)
    assert log.start_attempt() is None
    log.close()
    assert (agent.output(), agent.ends()) == (
        b"guard: the output is not stored: no more processes\n",
        ["run"],
    )
