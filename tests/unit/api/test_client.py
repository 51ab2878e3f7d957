"""`Client`: typed responses, timeouts, and errors that name a remedy."""

import asyncio
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

import leader
from leader.api.client import Client
from leader.base.snapshot import LeadershipStatus
from leader.errors import AgentUnreachable, ConfigurationError, UnknownElection
from tests.support.fake_server import canned_response
from tests.support.polling import WAIT_TIMEOUT_S
from tests.support.processes import running
from tests.unit.api.fakes import FakeSource, InitiallyExpiredSource, process, stop_process, thread
from tests.unit.api.lease_clock import LONG_LEASE, REMAINING_S, LeaseClock
from tests.unit.api.talking import REQUEST_TIMEOUT_S


@pytest.fixture(params=["sync", "async"])
def is_leader(request: pytest.FixtureRequest, path: Path) -> Callable[..., bool]:
    """Return `is_leader` of `Client` or of `AsyncClient`. It takes the client's options."""
    if request.param == "sync":
        return lambda **options: Client(path, **options).is_leader()
    return lambda **options: asyncio.run(leader.AsyncClient(path, **options).is_leader())


def test_leadership_on_leader_returns_term_and_remaining_lease(path: Path) -> None:
    """The time since the request is already subtracted."""
    with thread(path, FakeSource(**LONG_LEASE)):
        client = Client(path)
        leadership = client.leadership("reports")
        assert (leadership.leader, leadership.term, leadership.node) == (True, 4610, "web-1")
        assert REMAINING_S - WAIT_TIMEOUT_S < leadership.remaining_ms / 1000 <= REMAINING_S
        assert client.is_leader()


def test_leadership_on_follower_returns_current_holder(path: Path) -> None:
    """Not being the leader is a result, not an error."""
    with thread(path, FakeSource(leads=False)):
        assert Client(path).leadership() == LeadershipStatus("default", "web-1", False, 4610, "web-2", 0)


def test_status_and_election_return_dictionaries(path: Path) -> None:
    """Dictionaries let a newer agent add fields."""
    with thread(path):
        assert Client(path).status()["cluster"] == "prod"
        assert Client(path).election("reports")["role"] == "holder"


def test_unknown_election_error_lists_existing_elections(path: Path) -> None:
    """This holds for any characters in the name. The exit code is 2."""
    with thread(path):
        for name in ("nope", "a/b c", "ü"):
            for ask in (Client(path).leadership, Client(path).election, Client(path).wait):
                with pytest.raises(UnknownElection, match="there is: default, reports"):
                    ask(name)


def test_client_rejects_response_with_expired_lease(path: Path, is_leader: Callable[..., bool]) -> None:
    """If the lease has expired when the response arrives, leadership is unknown (rule R6)."""
    with thread(path, FakeSource(remaining_ms=0)), pytest.raises(AgentUnreachable, match="too old"):
        is_leader()


def test_client_retries_after_one_expired_response(path: Path, is_leader: Callable[..., bool]) -> None:
    """A restart can delay one response; the agent answers the retry immediately."""
    with thread(path, InitiallyExpiredSource()):
        assert is_leader()


def test_is_leader_without_agent_raises_agent_unreachable(path: Path) -> None:
    """The exit code is 3."""
    with pytest.raises(AgentUnreachable, match="start `leader agent`") as caught:
        Client(path).is_leader()
    assert caught.value.exit_code == 3


def test_query_to_stopped_agent_times_out(path: Path, is_leader: Callable[..., bool]) -> None:
    """SIGSTOP leaves the socket open and silent."""
    with process(path) as agent:
        stop_process(agent)
        with pytest.raises(AgentUnreachable, match="in time"):
            is_leader(timeout=0.2)


@pytest.mark.parametrize(
    "answer",
    [
        b"",
        b"hello\r\n\r\n",
        b"HTTP/1.1 x\r\n\r\n{}",
        b"HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n{}",
        b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]",
        b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}",
        b"HTTP/1.1 200 OK\r\nContent-Length: 200\r\n\r\n{",
        b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n\xff\xff\xff\xff",
        b'HTTP/1.1 503 Busy\r\nContent-Length: 16\r\n\r\n{"error": "full"}',
        b"HTTP/1.1 200 OK\r\n\r\n" + b" " * 70_000,
    ],
)
def test_client_rejects_malformed_response(path: Path, is_leader: Callable[..., bool], answer: bytes) -> None:
    """A truncated or foreign response means that leadership is unknown."""
    with canned_response(path, answer), pytest.raises(AgentUnreachable):
        is_leader()


def test_events_stream_until_agent_exits(path: Path) -> None:
    """The stream may outlast the request timeout."""
    with process(path) as agent:
        events = Client(path).events()
        assert next(events)["event"] == "snapshot"
        agent.terminate()
        assert [event["event"] for event in events] == ["ended"]


def test_events_without_agent_raises_agent_unreachable(path: Path) -> None:
    """The error is raised when the first event is read."""
    with pytest.raises(AgentUnreachable):
        next(Client(path).events())


def test_wait_returns_leadership_when_agent_starts_later(path: Path) -> None:
    """The client retries while the agent is down."""
    command = [
        sys.executable,
        "-c",
        f"from leader.api.client import Client; print(Client({str(path)!r}).wait())",
    ]
    with running(command, stdout=subprocess.PIPE) as waiting, thread(path):
        said, _ = waiting.communicate(timeout=30)
    assert "leader=True" in said


def test_wait_for_any_node_accepts_another_holder(path: Path) -> None:
    """This is what `leader wait --any` uses."""
    with thread(path, FakeSource(leads=False)):
        leadership = Client(path).wait(any_node=True, timeout=WAIT_TIMEOUT_S)
        assert leadership is not None
        assert leadership.holder == "web-2"


def test_wait_timeout_returns_none_on_follower_and_raises_without_agent(
    path: Path, clock: LeaseClock
) -> None:
    """None means that another node led throughout; the error means that no response arrived."""
    with thread(path, FakeSource(leads=False)):
        client = Client(path)
        clock.advance_after_each_response(client, 60)
        assert client.wait(timeout=100) is None
    with pytest.raises(AgentUnreachable):
        Client(path).wait(timeout=0.3)


def test_client_rejects_too_long_socket_path(tmp_path: Path) -> None:
    """The error is raised before any request."""
    with pytest.raises(ConfigurationError, match="107"):
        Client(tmp_path / ("x" * 108))


def test_is_leader_function_uses_leader_socket_variable(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The library finds the socket in the same way as the command."""
    monkeypatch.setenv("LEADER_SOCKET", str(path))
    with thread(path):
        assert leader.is_leader(timeout=REQUEST_TIMEOUT_S)
