"""Failures of the system or the agent become one-line errors that name their cause."""

import asyncio
import errno
import fcntl
import logging
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NoReturn, cast

import pytest

from leader.admin.demo import chapters
from leader.admin.demo import dev_quorum as dev
from leader.admin.demo import local_servers as embedded
from leader.admin.demo.crontab import DemoTick, summarize_ticks
from leader.admin.demo.dev_quorum import join_dev_quorum
from leader.admin.demo.stage import DemoCheckError, DemoCluster, ObservedLeader
from leader.agent.agent import Agent
from leader.agent.runtime_files import AgentPaths, SocketsAndLocks
from leader.agent.service import AgentProcessRunner, _user_facing_error
from leader.api.claims import is_claim_granted
from leader.api.client import Client
from leader.api.guard import HandoverGuardConnection
from leader.api.once import to_milliseconds
from leader.api.token import resolve_token
from leader.base.clock import now_ns
from leader.base.files import FileLock
from leader.config.model import Config, ElectionConfig
from leader.election.rules.coordinator import RunLeadershipHooks
from leader.election.store import TermStore, make_directory
from leader.errors import (
    AgentUnreachable,
    ConfigurationError,
    RedisServerUnusableError,
    Refused,
    TermPersistenceError,
    Undecided,
    UsageError,
)
from leader.guards.fence import HighestFencingTokenFile
from leader.http_server.binding import TcpListener
from leader.node.hooks import LeadershipHookRunner
from leader.redis_client.executable import PROGRAM_VARIABLE
from tests.support.fake_server import fake_unix_server
from tests.support.polling import WAIT_TIMEOUT_S
from tests.support.redis_servers import RedisServers
from tests.unit.api import fakes


@contextmanager
def raises_naming(kind: type[Exception], *facts: str) -> Iterator[None]:
    """Expect the block to raise this error, with a one-line message that contains these facts."""
    with pytest.raises(kind) as raised:
        yield
    (message,) = str(raised.value).splitlines()
    assert [fact for fact in facts if fact not in message] == [], message


def no_locks(*_: object) -> NoReturn:
    """Fail like `flock` on a network file system without a lock daemon."""
    raise OSError(errno.ENOLCK, os.strerror(errno.ENOLCK))


# Files.


def test_lock_error_names_its_cause(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The file cannot be opened, or the file system has no locks."""
    with raises_naming(Refused, f"{tmp_path}/none/x.lock", "No such file"):
        FileLock(tmp_path / "none" / "x")
    monkeypatch.setattr(fcntl, "flock", no_locks)
    with raises_naming(Refused, f"{tmp_path}/lock", "No locks"):
        FileLock(tmp_path)


def test_unlockable_term_file_error_names_its_cause(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The file system has no locks."""
    path = tmp_path / "term"
    monkeypatch.setattr(fcntl, "flock", no_locks)
    with raises_naming(Refused, str(path), "No locks"):
        HighestFencingTokenFile(str(path), 0)


def test_unwritable_directory_and_term_store_errors_name_their_cause(tmp_path: Path) -> None:
    """A file or a directory is in the way."""
    (tmp_path / "file").touch()
    with raises_naming(ConfigurationError, f"{tmp_path}/file/below", "Not a directory"):
        make_directory(tmp_path / "file" / "below", 0o755)
    (tmp_path / "terms.new").mkdir()
    with raises_naming(TermPersistenceError, f"{tmp_path}/terms.json", "Is a directory"):
        TermStore(tmp_path, "c").save("default", 42)


# The agent.


async def test_failed_or_unstartable_hook_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    """The log has the exit code. A command line may exceed the kernel's limit."""
    long = "true " + "x" * 200_000
    hooks = LeadershipHookRunner({"e": ElectionConfig("e", on_lost=("exit 3", long))}, {})
    ended = asyncio.Event()
    hooks.on_finished = lambda _election: ended.set()
    running = asyncio.create_task(hooks.run())
    with caplog.at_level(logging.WARNING):
        hooks.enqueue("e", RunLeadershipHooks("lost", 7, "why"))
        await ended.wait()
    running.cancel()
    failed, not_started = caplog.messages
    assert "exited with 3" in failed
    assert "Argument list too long" in not_started


def test_agent_crash_message_gives_location_and_exception() -> None:
    """An unexpected error becomes one message, and an expected one keeps its own."""
    try:
        raise RuntimeError("no way")  # noqa: TRY301 - the error needs a traceback
    except RuntimeError as error:
        crash = _user_facing_error(BaseExceptionGroup("", [error]))
    assert f"{Path(__file__).name}:" in str(crash)
    assert "RuntimeError: no way" in str(crash)
    own = ConfigurationError("own")
    assert _user_facing_error(BaseExceptionGroup("", [BaseExceptionGroup("", [own])])) is own


def test_development_agent_does_not_reload(caplog: pytest.LogCaptureFixture) -> None:
    """SIGHUP is logged and changes nothing."""
    service = AgentProcessRunner(cast(Config, None), cast(AgentPaths, None), lambda _: [], reload=None)
    service._restart(cast(Agent, None), cast(SocketsAndLocks, None))
    assert "does not reload" in caplog.text


def test_tcp_port_in_use_error_names_its_cause() -> None:
    """It also names the setting to change."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        with raises_naming(ConfigurationError, address, "already in use", "[api] listen"):
            TcpListener.open(address)


# Clients of the agent.


def test_expired_response_is_an_error(tmp_path: Path) -> None:
    """The lease has expired by the time the response arrives."""
    source = fakes.FakeSource(remaining_ms=0)
    with fakes.thread(tmp_path / "s", source):
        with raises_naming(AgentUnreachable, "too old"):
            Client(tmp_path / "s", WAIT_TIMEOUT_S).leadership()


def test_refused_event_stream_error_includes_reason_from_agent(tmp_path: Path) -> None:
    """The agent has no free stream slot."""
    with fake_unix_server(tmp_path / "s", b'HTTP/1.1 503 -\r\nContent-Length: 16\r\n\r\n{"error": "why"}'):
        with raises_naming(AgentUnreachable, "why"):
            next(Client(tmp_path / "s", WAIT_TIMEOUT_S).events())


def test_guard_error_reports_connection_closed_by_agent(tmp_path: Path) -> None:
    """The agent no longer tracks the job."""
    about = b'{"cluster": "c", "node": "a", "lease_ms": 2000}\n'
    with fake_unix_server(tmp_path / "s", b"HTTP/1.1 200 OK\r\n\r\n" + about):
        guard = HandoverGuardConnection(str(tmp_path / "s"), "default", now_ns() + 10**10)
        with raises_naming(AgentUnreachable, "closed the connection"):
            while not guard.must_end():
                pass
        guard.close()


def test_undecided_claim_without_reason_gets_default_message() -> None:
    """An agent of another version may omit the reason."""
    with raises_naming(Undecided, "unknown whether"):
        is_claim_granted({"leader-claim": "expired"})


def test_invalid_library_argument_errors_name_their_cause() -> None:
    """The arguments are a negative duration, and the term of another election."""
    with raises_naming(UsageError, "gap", "-1"):
        to_milliseconds(-1, "gap")
    with raises_naming(UsageError, "LEADER_TERM", "'a'", "'b'"):
        resolve_token({"LEADER_ELECTION": "a", "LEADER_TERM": "7"}, "b")


# Local development quorums.


def test_unusable_dev_quorum_directory_error_names_its_cause(tmp_path: Path) -> None:
    """A file is in the way, or the path is too long for a socket."""
    (tmp_path / "file").touch()
    with raises_naming(RedisServerUnusableError, f"{tmp_path}/file", "File exists"):
        join_dev_quorum(tmp_path / "file")
    long = tmp_path / ("x" * 100)
    with raises_naming(RedisServerUnusableError, str(long), "too long"):
        join_dev_quorum(long)


def hang_up(connection: socket.socket) -> None:
    """Close the connection immediately."""
    connection.close()


def stay_silent(connection: socket.socket) -> None:
    """Send nothing until the peer disconnects."""
    connection.recv(1)
    connection.close()


@pytest.mark.parametrize(
    ("behaviour", "cause"),
    [
        (hang_up, "log is empty"),
        (stay_silent, "does not answer"),
    ],
)
def test_unresponsive_dev_quorum_is_reported(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, behaviour: Callable[[socket.socket], None], cause: str
) -> None:
    """Its supervisor has exited silently, or hangs."""
    if behaviour is stay_silent:
        monkeypatch.setattr(dev, "_RESPONSE_TIMEOUT_S", 0.2)
    with (
        fake_unix_server(tmp_path / dev._SOCKET_NAME, behaviour),
        raises_naming(RedisServerUnusableError, str(tmp_path), cause),
    ):
        join_dev_quorum(tmp_path)


def test_unreachable_dev_supervisor_error_names_log_file(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The supervisor exited before the first connection."""
    monkeypatch.setattr(dev, "_connect", lambda _: None)
    with raises_naming(RedisServerUnusableError, f"{tmp_path}/supervisor.log"):
        join_dev_quorum(tmp_path)


def test_unresponsive_local_redis_error_names_log_file(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The program starts, but is not a server."""
    program = tmp_path / "redis-server"
    program.write_text("#!/bin/sh\nexec sleep 60\n")
    program.chmod(0o755)
    monkeypatch.setenv(PROGRAM_VARIABLE, str(program))
    monkeypatch.setattr(embedded, "_START_TIMEOUT_NS", 100_000_000)
    with pytest.raises(RedisServerUnusableError, match=r"does not answer.*/.*log$"):
        with RedisServers(tmp_path / "q", 1):
            pass


# The demo's own checks.


class FakeDemoCluster:
    """A demo cluster in which these nodes claim to lead, and jobs run regardless of the leader."""

    def __init__(self, *leads: ObservedLeader) -> None:
        self.leads = leads
        self.crontab = self
        self.started = 3

    def wait_for_leader(self) -> ObservedLeader:
        return ObservedLeader("a", 7)

    def inject_fault(self, name: str, how: str) -> None:
        """Do nothing."""

    def log(self, message: str) -> None:
        """Discard the message."""

    def wait_until(self, what: str, condition: Callable[[], bool], *_: object, **__: object) -> None:
        self.started += 2
        assert condition(), what

    def pass_time(self, milliseconds: int, invariant: Callable[[], None]) -> None:
        assert milliseconds
        invariant()

    def totals(self, _first: int) -> object:
        return summarize_ticks([DemoTick(("a",), has_active_call=False)])

    def _query_leaders(self, _among: object) -> list[ObservedLeader]:
        return list(self.leads)

    def leader(self, among: object = ()) -> ObservedLeader | None:
        """Use the real cluster's implementation."""
        return DemoCluster.leader(cast(DemoCluster, self), cast(list[str], among))


def test_demo_fails_on_two_leaders_or_activity_without_majority() -> None:
    """The demo checks its promises continuously."""
    with raises_naming(DemoCheckError, "a and b"):
        FakeDemoCluster(ObservedLeader("a", 7), ObservedLeader("b", 8)).leader()
    with raises_naming(DemoCheckError, "without a majority"):
        chapters.check_no_leader(cast(DemoCluster, FakeDemoCluster(ObservedLeader("a", 7))))
    with raises_naming(DemoCheckError, "a job ran while nobody led"):
        chapters.kill_majority(cast(DemoCluster, FakeDemoCluster()))
