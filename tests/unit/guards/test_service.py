"""`leader run --service` against a fake agent, which can time its messages as a real one rarely does."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.support.processes import running
from tests.support.services import daemon_copies
from tests.unit.guards.threaded_agent import FOLLOWING, ThreadedAgent, threaded_agent

WITHOUT_IDLE_POLLING = """
from leader.guards import service
service.IDLE_INTERVAL_NS = 10**15
from leader.__main__ import main
main()
"""


@pytest.fixture
def agent(path: Path) -> Iterator[ThreadedAgent]:
    """Serve a fake agent that leads."""
    with threaded_agent(path) as agent:
        yield agent


def leader_run(path: Path, *words: str, **options):
    """Start `leader run` with these arguments and `subprocess.Popen` options."""
    command = [sys.executable, "-c", WITHOUT_IDLE_POLLING, "run", "--socket", str(path), *words]
    return running(command, **options)


def test_notification_during_a_query_causes_another_query(agent: ThreadedAgent, path: Path) -> None:
    """Otherwise a new leader's service would start only at the next idle poll."""
    agent.query_response, agent.event_during_query = FOLLOWING, b'{"event": "gained"}\n'
    with leader_run(path, "--service", "worker", "--", "true"):
        until(lambda: agent.queries > 10, "each notification is followed by a query")


def test_drain_request_that_arrives_with_the_greeting_stops_the_command(
    agent: ThreadedAgent, path: Path
) -> None:
    """The agent sends it only once, so the drain would time out."""
    agent.guard_response += b'{"event": "drain"}\n'
    with leader_run(path, "--stop-on-drain", "--", "sleep", "1000") as process:
        assert process.wait(WAIT_TIMEOUT_S) == 75


@pytest.mark.stage("timing")
def test_exit_during_a_slow_reconnect_is_not_reported_as_a_kill(agent: ThreadedAgent, path: Path) -> None:
    """The attempt lasts until the end of the grace period."""
    with daemon_copies() as copies:
        words = ("--grace", "2s", "--", *copies.command("a"))
        with leader_run(path, *words, stderr=subprocess.PIPE) as process:
            copies.wait_for("a starts")
            agent.guard_response = b""
            agent.guards[0].sendall(b'{"event": "ends"}\n')
            copies.wait_for("a SIGTERM")
            agent.guards[0].close()
            until(lambda: agent.guards[1], "the guard reconnects")
            copies.allow_stop()
            assert "the command was stopped" in process.stderr.read()
