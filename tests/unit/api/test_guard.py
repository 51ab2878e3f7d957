"""Handover guards: how a program registers with the agent and receives the notification to stop."""

import asyncio
from pathlib import Path

import pytest

from leader.api.async_transport import AsyncHandoverGuard
from leader.api.guard import HandoverGuardConnection, parse_greeting
from leader.base.clock import now_ns
from leader.errors import AgentUnreachable
from tests.support.fake_server import canned_response
from tests.support.polling import until

HEAD = b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n"
GREETING = b'{"event": "guarding", "cluster": "prod", "node": "web-1", "lease_ms": 10000}\n'
STOP_EVENT = b'{"event": "ends", "election": "default", "term": 7}\n'
TIMEOUT_NS = 10_000_000_000


def test_parse_greeting_handles_partial_input_and_trailing_bytes() -> None:
    """A byte stream has no message boundaries."""
    whole = HEAD + GREETING
    assert all(parse_greeting(whole[:length]) is None for length in range(len(whole)))
    answer = parse_greeting(whole + STOP_EVENT)
    assert answer is not None
    about, rest = answer
    assert (about.cluster, about.node, about.lease_ms, rest) == ("prod", "web-1", 10_000, STOP_EVENT)


@pytest.mark.parametrize(
    "answer",
    [
        b"",
        b"hello\r\n\r\n{}\n",
        b'HTTP/1.1 404 Not Found\r\n\r\n{"error": "there is no election \'x\'"}\n',
        HEAD + b"[]\n",
        HEAD + b"{\n",
        HEAD + b"\xff" * 70_000,
    ],
)
def test_guard_rejects_malformed_greeting(tmp_path: Path, answer: bytes) -> None:
    """The sync and async guards raise the same error."""
    path = tmp_path / "s"
    for join in (
        lambda: HandoverGuardConnection(str(path), "default", now_ns() + TIMEOUT_NS),
        lambda: asyncio.run(AsyncHandoverGuard.join(str(path), "default", now_ns() + TIMEOUT_NS)),
    ):
        with canned_response(path, answer), pytest.raises(AgentUnreachable, match="accepts no job"):
            join()
        path.unlink()


def test_guard_receives_stop_event_sent_with_greeting(tmp_path: Path) -> None:
    """During a handover, the agent sends the stop event as soon as a guard connects."""
    path = tmp_path / "s"
    with canned_response(path, HEAD + GREETING + STOP_EVENT, stays=True):
        guard = HandoverGuardConnection(str(path), "default", now_ns() + TIMEOUT_NS)
        assert guard.must_end()
        guard.close()
    path.unlink()

    async def await_stop_event() -> None:
        guard = await AsyncHandoverGuard.join(str(path), "default", now_ns() + TIMEOUT_NS)
        await guard.must_end()
        guard.close()

    with canned_response(path, HEAD + GREETING + STOP_EVENT, stays=True):
        asyncio.run(await_stop_event())


def test_guard_parses_stop_event_split_across_writes(tmp_path: Path) -> None:
    """The job need not stop before the event is complete."""
    path = tmp_path / "s"
    with canned_response(path, HEAD + GREETING, STOP_EVENT[:14], STOP_EVENT[14:], stays=True):
        guard = HandoverGuardConnection(str(path), "default", now_ns() + TIMEOUT_NS)
        until(guard.must_end, "it is told to end")
        guard.close()


def test_guard_raises_when_agent_closes_connection(tmp_path: Path) -> None:
    """No agent tracks the job after that."""
    path = tmp_path / "s"
    with canned_response(path, HEAD + GREETING):
        guard = HandoverGuardConnection(str(path), "default", now_ns() + TIMEOUT_NS)

        def is_gone() -> bool:
            try:
                return guard.must_end()
            except AgentUnreachable:
                return True

        until(is_gone, "it is gone")
        guard.leave()
        guard.close()
