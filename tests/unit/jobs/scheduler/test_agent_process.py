"""How `leader cron` starts its agent and asks it to hand over. A small program stands in for the agent."""

import json
import os
import time

import psutil
import pytest

from leader.base import clock
from leader.base.replica import AGENT_SIGNALS
from leader.errors import AgentUnreachable
from leader.jobs.crontab.container.output_pipe import CLOSED
from leader.jobs.scheduler import agent_process
from leader.jobs.scheduler.agent_process import PAUSE_REASON, AgentProcess


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Provide a function that starts a command as the agent, and waits for its exit."""

    def start(*command, log_style="text"):
        monkeypatch.setattr(agent_process, "LEADER_COMMAND", command)
        agent = AgentProcess(str(tmp_path / "socket"), tmp_path / "state", log_style)
        agent.process.wait()
        return agent

    return start


def test_agent_gets_its_paths_and_its_schedulers_pid(start, tmp_path, capfd):
    """`LEADER_CRON_ROOT=none` would keep it from scanning the scheduler's crontab."""
    agent = start(
        "sh", "-c", 'echo "$@" $LEADER_SOCKET $LEADER_STATE_DIR $LEADER_CRON_PID $LEADER_CRON_ROOT', "sh"
    )
    assert capfd.readouterr().out == f"agent --log text {tmp_path}/socket {tmp_path}/state {os.getpid()}\n"
    assert (agent.output_pipe, agent.is_drained) == (CLOSED, False)


def test_agent_has_its_own_session_but_dies_with_the_scheduler(start, tmp_path, monkeypatch, capfd):
    """A signal to the scheduler's group must not reach it. The sixth field of `stat` is the session."""
    monkeypatch.setattr(agent_process, "die_with_parent", (tmp_path / "requested").touch)
    agent = start("sh", "-c", "cut -d' ' -f6 /proc/$$/stat")
    assert (int(capfd.readouterr().out), (tmp_path / "requested").exists()) == (agent.process.pid, True)


def test_agent_starts_with_its_signals_blocked(start, capfd):
    """A platform's SIGTERM would otherwise kill an agent that has no handlers yet."""
    start("grep", "-hs", "^SigBlk", "/proc/self/status", "--")
    mask = int(capfd.readouterr().out.split()[1], 16)
    assert all(mask >> (number - 1) & 1 for number in AGENT_SIGNALS)


def test_json_log_gets_both_streams_through_a_pipe(start):
    """The scheduler keeps only the reading end, so that it sees the end of the output."""
    descriptors = psutil.Process().num_fds()
    agent = start("sh", "-c", "echo hook; echo traceback >&2", log_style="json")
    with os.fdopen(agent.output_pipe) as pipe:
        assert psutil.Process().num_fds() <= descriptors + 1
        assert pipe.read() == "hook\ntraceback\n"


def test_handover_is_retried_in_the_background_until_the_agent_confirms_it(start, monkeypatch):
    """The agent is still starting at first, and then its reload ends the pause."""
    statuses, requests, threads, delays = [None, 503, 200], [], [], []

    def exchange(_socket, request, deadline_ns):
        requests.append(request)
        assert deadline_ns > clock.now_ns()
        if (status := statuses.pop(0)) is None:
            raise AgentUnreachable("no socket yet")
        return f"HTTP/1.1 {status} Status\r\n\r\n".encode()

    agent = start("true")
    monkeypatch.setattr(agent_process, "exchange", exchange)
    monkeypatch.setattr(agent_process, "start_with_signals_blocked", threads.append)
    monkeypatch.setattr(time, "sleep", delays.append)
    agent.begin_handover()
    (thread,) = threads
    thread.run()
    assert (agent.is_drained, len(requests), len(delays) >= 2, thread.daemon) == (True, 3, True, True)
    head, _, body = requests[0].partition(b"\r\n\r\n")
    assert head.startswith(b"POST /v1/drain-and-pause ")
    assert json.loads(body) == {"reason": PAUSE_REASON, "before_exit": True}
