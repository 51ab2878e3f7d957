"""The exact error messages for system and agent failures, tested in-process.

Messages of commands are in `tests/integration/test_sentences.py`. Most other messages are tested with
their feature.
"""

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
from leader.demo import chapters
from leader.demo import dev_quorum as dev
from leader.demo import local_servers as embedded
from leader.demo.crontab import DemoJobRunLog
from leader.demo.dev_quorum import join_dev_quorum
from leader.demo.local_servers import LocalRedisServers
from leader.demo.stage import DemoCheckError, DemoCluster, ObservedLeader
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
from leader.jobs.fence import HighestFencingTokenFile
from leader.node.history_file import LeadershipHistoryFile
from leader.node.hooks import LeadershipHookRunner
from leader.redis_client.executable import PROGRAM_VARIABLE
from leader.server.binding import TcpListener
from tests.support.fake_server import fake_unix_server
from tests.unit.api import fakes


@contextmanager
def raises_exactly(kind: type[Exception], sentence: str) -> Iterator[None]:
    """Expect the block to raise this error with exactly this message."""
    with pytest.raises(kind) as raised:
        yield
    assert str(raised.value) == sentence


def no_locks(*_: object) -> NoReturn:
    """Fail like `flock` on a network file system without a lock daemon."""
    raise OSError(errno.ENOLCK, os.strerror(errno.ENOLCK))


# Files.


def test_lock_error_states_cause_and_remedy(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The file cannot be opened, or the file system has no locks."""
    with raises_exactly(
        Refused,
        f"the lock {tmp_path}/none/x.lock cannot be opened: No such file or directory; "
        "run the agent as the user that owns the directory, or name another directory",
    ):
        FileLock(tmp_path / "none" / "x")
    monkeypatch.setattr(fcntl, "flock", no_locks)
    with raises_exactly(
        Refused, f"{tmp_path}/lock cannot be locked: No locks available; use a local directory"
    ):
        FileLock(tmp_path)


def test_unlockable_term_file_error_states_cause_and_remedy(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The file system has no locks."""
    path = tmp_path / "term"
    monkeypatch.setattr(fcntl, "flock", no_locks)
    with raises_exactly(
        Refused, f"{path} cannot be locked: No locks available; name a file on a file system with locks"
    ):
        HighestFencingTokenFile(str(path), 0)


def test_unwritable_directory_and_term_store_errors_state_remedy(tmp_path: Path) -> None:
    """A file or a directory is in the way."""
    (tmp_path / "file").touch()
    with raises_exactly(
        ConfigurationError,
        f"the directory {tmp_path}/file/below cannot be created (Not a directory): create it, or choose "
        "another one",
    ):
        make_directory(tmp_path / "file" / "below", 0o755)
    (tmp_path / "terms.new").mkdir()
    with raises_exactly(
        TermPersistenceError,
        f"{tmp_path}/terms.json cannot be written (Is a directory), so this node claims no "
        "leadership: free up space or make it writable",
    ):
        TermStore(tmp_path, "c").save("default", 42)


def test_history_write_failure_is_logged_once(caplog: pytest.LogCaptureFixture, tmp_path: Path) -> None:
    """It is not logged again until a write has succeeded."""
    history = LeadershipHistoryFile(tmp_path / "gone")
    for _ in range(2):
        history.add({"line": "x"})
        history.close()
    (told,) = caplog.messages
    file = tmp_path / "gone" / "history.jsonl"
    assert told == (
        f"the history in {file} cannot be saved (No such file or directory): free up space, or "
        "make it writable"
    )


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
    assert caplog.messages == [
        "the hook exit 3 exited with 3",
        f"the hook {long} cannot be started (Argument list too long)",
    ]


def test_agent_crash_message_gives_location_and_restart_advice() -> None:
    """An unexpected error becomes one message, and an expected one keeps its own."""
    try:
        raise RuntimeError("no way")  # noqa: TRY301 - the error needs a traceback
    except RuntimeError as error:
        told = _user_facing_error(BaseExceptionGroup("", [error]))
    line = told.args[0].split(" ")[4].partition(":")[2]
    assert str(told) == (
        f"the agent crashed at test_sentences.py:{line} (RuntimeError: no way): start it again to resume "
        "its leadership; please report this line"
    )
    own = ConfigurationError("own")
    assert _user_facing_error(BaseExceptionGroup("", [BaseExceptionGroup("", [own])])) is own


def test_development_agent_does_not_reload(caplog: pytest.LogCaptureFixture) -> None:
    """SIGHUP is logged and changes nothing."""
    service = AgentProcessRunner(cast(Config, None), cast(AgentPaths, None), lambda _: [], reload=None)
    service._restart(cast(Agent, None), cast(SocketsAndLocks, None))
    assert caplog.messages == ["a development agent does not reload: stop and start it"]


def test_tcp_port_in_use_error_states_remedy() -> None:
    """The remedy also covers an address that is not local."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        with raises_exactly(
            ConfigurationError,
            f"the agent cannot listen at {address} (Address already in use): set [api] listen to an "
            "address of this machine whose port is free",
        ):
            TcpListener.open(address)


# Clients of the agent.


def test_expired_response_error_suggests_retry(tmp_path: Path) -> None:
    """The lease has expired by the time the response arrives."""
    source = fakes.FakeSource(remaining_ms=0)
    with fakes.thread(tmp_path / "s", source):
        with raises_exactly(AgentUnreachable, "the answer is too old: the lease may have expired; try again"):
            Client(tmp_path / "s").leadership()


def test_refused_event_stream_error_includes_reason_from_agent(tmp_path: Path) -> None:
    """The agent has no free stream slot."""
    with fake_unix_server(tmp_path / "s", b'HTTP/1.1 503 -\r\nContent-Length: 16\r\n\r\n{"error": "why"}'):
        with raises_exactly(AgentUnreachable, "the agent does not report its changes: why"):
            next(Client(tmp_path / "s").events())


def test_guard_error_reports_connection_closed_by_agent(tmp_path: Path) -> None:
    """The agent no longer tracks the job."""
    about = b'{"cluster": "c", "node": "a", "lease_ms": 2000}\n'
    with fake_unix_server(tmp_path / "s", b"HTTP/1.1 200 OK\r\n\r\n" + about):
        guard = HandoverGuardConnection(str(tmp_path / "s"), "default", now_ns() + 10**10)
        with raises_exactly(AgentUnreachable, "the agent closed the connection: see its log"):
            while not guard.must_end():
                pass
        guard.close()


def test_undecided_claim_without_reason_gets_default_message() -> None:
    """An agent of another version may omit the reason."""
    with raises_exactly(Undecided, "it is unknown whether another node runs the job: see the agent's log"):
        is_claim_granted({"leader-claim": "expired"})


def test_invalid_library_argument_errors_state_remedy() -> None:
    """The arguments are a negative duration, and the term of another election."""
    with raises_exactly(UsageError, "gap is -1: use 0 or more seconds"):
        to_milliseconds(-1, "gap")
    with raises_exactly(
        UsageError,
        "LEADER_TERM is the term of 'a' and not of 'b': leave out the election, or give the term",
    ):
        resolve_token({"LEADER_ELECTION": "a", "LEADER_TERM": "7"}, "b")


# Local development quorums.


def test_unusable_dev_quorum_directory_error_states_remedy(tmp_path: Path) -> None:
    """A file is in the way, or the path is too long for a socket."""
    (tmp_path / "file").touch()
    with raises_exactly(
        RedisServerUnusableError,
        f"the directory {tmp_path}/file of the --dev quorum cannot be used (File exists); remove it, or set "
        "LEADER_RUNTIME_DIR to another",
    ):
        join_dev_quorum(tmp_path / "file")
    long = tmp_path / ("x" * 100)
    with raises_exactly(
        RedisServerUnusableError,
        f"no socket can be made in {long} (AF_UNIX path too long); choose a shorter path",
    ):
        join_dev_quorum(long)


def hang_up(connection: socket.socket) -> None:
    """Close the connection immediately."""
    connection.close()


def stay_silent(connection: socket.socket) -> None:
    """Send nothing until the peer disconnects."""
    connection.recv(1)
    connection.close()


@pytest.mark.parametrize(
    ("does", "said"),
    [
        (hang_up, "the --dev quorum in {} did not start: its log is empty"),
        (stay_silent, "the --dev quorum in {} does not answer; end it and try again"),
    ],
)
def test_unresponsive_dev_quorum_is_reported(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, does: Callable[[socket.socket], None], said: str
) -> None:
    """Its supervisor has exited silently, or hangs."""
    monkeypatch.setattr(dev, "_RESPONSE_TIMEOUT_S", 0.2)
    with (
        fake_unix_server(tmp_path / dev._SOCKET_NAME, does),
        raises_exactly(RedisServerUnusableError, said.format(tmp_path)),
    ):
        join_dev_quorum(tmp_path)


def test_unreachable_dev_supervisor_error_names_log_file(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The supervisor exited before the first connection."""
    monkeypatch.setattr(dev, "_connect", lambda _: None)
    with raises_exactly(
        RedisServerUnusableError,
        f"the --dev quorum in {tmp_path} does not start; see {tmp_path}/supervisor.log",
    ):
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
    with pytest.raises(RedisServerUnusableError, match=r"^a server does not answer; see its log .*log$"):
        with LocalRedisServers(tmp_path / "q", 1):
            pass


# The demo's own checks.


class FakeDemoCluster:
    """A demo cluster in which these nodes claim to lead, and jobs run regardless of the leader."""

    def __init__(self, *leads: ObservedLeader) -> None:
        self.leads = leads
        self.crontab = self
        self.started, self.finished = 3, 5

    def wait_for_leader(self) -> ObservedLeader:
        return ObservedLeader("a", 7)

    def inject_fault(self, name: str, how: str) -> None:
        """Do nothing."""

    def log(self, message: str) -> None:
        """Discard the message."""

    def wait_until(self, what: str, condition: Callable[[], bool], *_: object, **__: object) -> None:
        assert condition(), what

    def pass_time(self, milliseconds: int, invariant: Callable[[], None]) -> None:
        assert milliseconds
        invariant()

    def tally(self) -> DemoJobRunLog:
        tally = DemoJobRunLog()
        tally.add(["a 3", "a 4"])
        return tally

    def _query_leaders(self, _among: object) -> list[ObservedLeader]:
        return list(self.leads)

    def leader(self, among: object = ()) -> ObservedLeader | None:
        """Use the real cluster's implementation."""
        return DemoCluster.leader(cast(DemoCluster, self), cast(list[str], among))


def test_demo_fails_on_two_leaders_or_activity_without_majority() -> None:
    """The demo checks its promises continuously."""
    with raises_exactly(DemoCheckError, "two nodes lead at once: a and b"):
        FakeDemoCluster(ObservedLeader("a", 7), ObservedLeader("b", 8)).leader()
    with raises_exactly(DemoCheckError, "a leads without a majority"):
        chapters.check_no_leader(cast(DemoCluster, FakeDemoCluster(ObservedLeader("a", 7))))
    with raises_exactly(DemoCheckError, "2 jobs ran while nobody led"):
        chapters.kill_majority(cast(DemoCluster, FakeDemoCluster()))
