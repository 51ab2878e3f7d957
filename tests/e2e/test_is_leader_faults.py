"""`leader is-leader` when leadership is unknown: it never exits with 0 or 1, or prints a traceback."""

import signal
import subprocess
import time
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from tests.e2e.asking import IsLeaderRunner, fixed_response_server, is_one_line_error, wait_until_polling
from tests.e2e.timeouts import LONG_TIMEOUT
from tests.unit.api.fakes import InitiallyExpiredSource, process, thread

MAX_STARTUP_S = 4.0
"""The time that a loaded machine may need to start and end Python, which the timeout does not cover."""


def test_missing_agent_exits_3_with_remedy(tmp_path: Path, ask: IsLeaderRunner) -> None:
    """`unit/test_fastpath.py` has the messages for other unusable paths."""
    code, said, complaint = ask("--socket", str(tmp_path / "missing"))
    assert (code, said) == (3, "")
    assert is_one_line_error(complaint)
    assert complaint.startswith("leader is-leader: unknown: ")
    assert "start `leader agent`, or name its socket with --socket or LEADER_SOCKET" in complaint


@pytest.mark.stage("timing")
@pytest.mark.parametrize(("arguments", "timeout_s"), [((), 1.0), (("--timeout", "1500ms"), 1.5)])
def test_stopped_agent_exits_3_after_timeout(
    path: Path, ask: IsLeaderRunner, arguments: tuple[str, ...], timeout_s: float
) -> None:
    """After SIGSTOP the socket accepts connections, but nothing responds. The default timeout is 1 s."""
    with process(path) as agent:
        agent.send_signal(signal.SIGSTOP)
        before_ns = now_ns()
        code, said, complaint = ask.with_default_timeout(*arguments)
        assert timeout_s <= (now_ns() - before_ns) / SECOND_NS < timeout_s + MAX_STARTUP_S
        assert (code, said) == (3, "")
        assert is_one_line_error(complaint)
        assert "did not answer in time" in complaint
        agent.send_signal(signal.SIGCONT)
        assert ask()[0] == 0


def test_expired_response_is_retried(path: Path, ask: IsLeaderRunner) -> None:
    """This happens while an agent restarts. It responds promptly to the retry, so the exit code is 0."""
    with thread(path, InitiallyExpiredSource()):
        assert ask("--timeout", "20s") == (0, "", "")


@pytest.mark.stage("timing")
def test_response_read_after_lease_expiry_exits_3(path: Path, ask: IsLeaderRunner) -> None:
    """The client is stopped between request and response. No pause extends a lease (rule R6)."""
    with process(path, remaining_ms=500) as agent:
        agent.send_signal(signal.SIGSTOP)
        with ask.start("--timeout", "2s") as client:
            wait_until_polling(client.pid)
            client.send_signal(signal.SIGSTOP)
            agent.send_signal(signal.SIGCONT)
            ends_ns = now_ns() + 2 * SECOND_NS
            while now_ns() < ends_ns:
                time.sleep(0.01)  # the lease and the client's timeout expire meanwhile
            client.send_signal(signal.SIGCONT)
            _, complaint = client.communicate(timeout=30)
    assert client.returncode == 3
    assert "unknown: the answer is too old" in complaint


@pytest.mark.parametrize(
    "answer",
    [
        b"hello\r\n\r\n",
        b"HTTP/1.1 200 OK\r\n\r\n",
        b"HTTP/1.1 503 Service Unavailable\r\n\r\n",
        b"HTTP/1.1 404 Not Found\r\n\r\n",
        b"HTTP/1.1 OK\r\nLeader-Remaining-Ms: 8000\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nLeader-Remaining-Ms: -8\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nLeader-Remaining-Ms: soon\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nLeader-Remaining-Ms: 8000\r\n",
        b"HTTP/1.1 500 Oops\r\nLeader-Remaining-Ms: 8000\r\n\r\n",
        b"\xff" * 100_000,
        b"",
    ],
)
def test_invalid_response_exits_3(path: Path, ask: IsLeaderRunner, answer: bytes) -> None:
    """It is truncated, comes from another program, or has an unexpected status."""
    # Only a timeout ends the wait for incomplete headers. Complete ones must be read and rejected.
    timeout = LONG_TIMEOUT if b"\r\n\r\n" in answer else ("--timeout", "300ms")
    with fixed_response_server(path, answer):
        code, said, complaint = ask(*timeout)
    assert (code, said) == (3, "")
    assert is_one_line_error(complaint)


def test_agent_killed_during_request_exits_3(path: Path, ask: IsLeaderRunner) -> None:
    """It gets SIGKILL between request and response."""
    with process(path) as agent:
        agent.send_signal(signal.SIGSTOP)
        with ask.start("--timeout", "20s") as client:
            wait_until_polling(client.pid)
            agent.kill()
            _, complaint = client.communicate(timeout=30)
    assert client.returncode == 3
    assert "closed the connection without an answer" in complaint


def test_ctrl_c_exits_130_without_traceback(path: Path, ask: IsLeaderRunner) -> None:
    """The command is waiting for a hung agent."""
    with process(path) as agent:
        agent.send_signal(signal.SIGSTOP)
        with ask.start("--timeout", "20s") as client:
            wait_until_polling(client.pid)
            client.send_signal(signal.SIGINT)
            assert client.communicate(timeout=30) == ("", "")
    assert client.returncode == 130


@pytest.mark.parametrize(
    "ending", [">&-", "2>&-", ">&- 2>&-", ">/dev/full", ">/dev/full 2>&1", "<&- >&- 2>&-"]
)
def test_closed_or_full_streams_do_not_change_exit_code(path: Path, ask: IsLeaderRunner, ending: str) -> None:
    """A failure to write output is ignored."""
    with process(path):
        for arguments, code in {"-v": 0, "nope": 2, "--bogus": 2, "--socket /nowhere": 3}.items():
            command = f"exec {ask.program} is-leader {' '.join(LONG_TIMEOUT)} {arguments} {ending}"
            done = subprocess.run(command, shell=True, env=ask.environment, timeout=30, check=False)  # noqa: S602
            assert done.returncode == code
