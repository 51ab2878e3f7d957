"""`leader run --service` against a fake agent, which can time its messages as a real one rarely does."""

import select
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from leader.guards.lease import REPORT_AFTER_NS
from leader.guards.restart_policy import ServiceRestartPolicy
from leader.guards.service_lock import ServiceLock
from leader.guards.service_registration import ServiceRegistration
from tests.support.fake_server import fake_unix_server
from tests.support.polling import WAIT_TIMEOUT_S, always, until
from tests.support.processes import running
from tests.support.services import daemon_copies

OK = b"HTTP/1.1 200 OK\r\n\r\n"
REGISTERED = OK + b'{"event": "registered", "lease_ms": 600000, "lock_directory": "private"}\n'
GUARDING = OK + b'{"event": "guarding", "cluster": "prod", "node": "a", "lease_ms": 600000}\n'
LEADING = b"HTTP/1.1 200 OK\r\nLeader-Term: 7\r\nLeader-Remaining-Ms: 500000\r\n\r\n"
FOLLOWING = b"HTTP/1.1 503 Service Unavailable\r\nLeader-Remaining-Ms: 0\r\n\r\n"
WITHOUT_IDLE_POLLING = """
from leader.guards import service
service.IDLE_INTERVAL_NS = 10**15
from leader.__main__ import main
main()
"""


class FakeAgent:
    """Sends fixed responses, and keeps each stream open."""

    def __init__(self) -> None:
        self.registration_response, self.guard_response, self.query_response = REGISTERED, GUARDING, LEADING
        self.event_during_query = b""
        self.queries = 0
        self.registrations: list[socket.socket] = []
        self.guards: list[socket.socket] = []

    def __call__(self, connection: socket.socket) -> None:
        request = connection.recv(65536)
        with suppress(OSError):  # the client has given up or exited
            if b"/register-service" in request:
                self.registrations.append(connection.dup())
                connection.sendall(self.registration_response)
            elif b"/guard" in request:
                self.guards.append(connection.dup())
                connection.sendall(self.guard_response)
            else:
                self.queries += 1
                for registration in self.registrations[-1:]:
                    registration.sendall(self.event_during_query)
                connection.sendall(self.query_response)


@pytest.fixture
def agent(path: Path) -> Iterator[FakeAgent]:
    """Serve a fake agent that leads."""
    agent = FakeAgent()
    with fake_unix_server(path, agent):
        yield agent
    for stream in (*agent.registrations, *agent.guards):
        stream.close()


def leader_run(path: Path, *words: str, **options):
    """Start `leader run` with these arguments and `subprocess.Popen` options."""
    command = [sys.executable, "-c", WITHOUT_IDLE_POLLING, "run", "--socket", str(path), *words]
    return running(command, **options)


def test_notification_during_a_query_causes_another_query(agent: FakeAgent, path: Path) -> None:
    """Otherwise a new leader's service would start only at the next idle poll."""
    agent.query_response, agent.event_during_query = FOLLOWING, b'{"event": "gained"}\n'
    with leader_run(path, "--service", "worker", "--", "true"):
        until(lambda: agent.queries > 10, "each notification is followed by a query")


@pytest.mark.timing
def test_short_outage_of_the_agent_is_silent_after_a_long_wait(agent: FakeAgent, path: Path) -> None:
    """A restart of the agent is routine."""
    agent.query_response, agent.event_during_query = FOLLOWING, b'{"event": "gained"}\n'
    with leader_run(path, "--service", "worker", "--", "true", stderr=subprocess.PIPE) as process:
        until(lambda: agent.queries, "the service waits")
        always(lambda: process.poll() is None, "it keeps waiting", REPORT_AFTER_NS / SECOND_NS)
        agent.query_response, before = b"", agent.queries
        until(lambda: agent.queries > before + 2, "a query has failed")
        process.terminate()
        assert process.stderr.read() == ""


@pytest.mark.parametrize("status", [400, 404, 503])
def test_service_runs_if_the_agent_cannot_register_it(agent: FakeAgent, path: Path, status: int) -> None:
    """Its service failover may be down, or its runtime directory may be full."""
    agent.registration_response = b'HTTP/1.1 %d Error\r\n\r\n{"error": "no"}\n' % status
    started = path.with_name("started")
    with leader_run(path, "--service", "worker", "--", "touch", str(started)):
        until(started.exists, "the command has started")


def test_drain_request_that_arrives_with_the_greeting_stops_the_command(agent: FakeAgent, path: Path) -> None:
    """The agent sends it only once, so the drain would time out."""
    agent.guard_response += b'{"event": "drain"}\n'
    with leader_run(path, "--stop-on-drain", "--", "sleep", "1000") as process:
        assert process.wait(WAIT_TIMEOUT_S) == 75


@pytest.mark.timing
def test_exit_during_a_slow_reconnect_is_not_reported_as_a_kill(agent: FakeAgent, path: Path) -> None:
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


def is_open(stream: socket.socket) -> bool:
    """Return whether the client has not closed its side."""
    return not select.select([stream], [], [], 0)[0]


def test_old_state_stays_registered_until_the_new_one_is_accepted(agent: FakeAgent, path: Path) -> None:
    """In a gap, the agent would publish the service as absent."""
    restarts = ServiceRestartPolicy("default", "worker")
    registration = ServiceRegistration(str(path), restarts, ServiceLock(str(path), "default", "worker"))
    with closing(registration):
        until(lambda: registration.maintain() and registration.is_accepted, "the service is accepted")
        agent.registration_response = b""
        restarts.on_start(now_ns(), term=7)
        registration.maintain()
        until(lambda: agent.registrations[1], "the new state has arrived")
        waiting, started = agent.registrations
        assert is_open(waiting)
        started.sendall(REGISTERED)
        registration.maintain()
        assert (is_open(waiting), is_open(started)) == (False, True)
