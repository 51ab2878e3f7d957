"""Helpers that run `leader is-leader` and fake the agent's response."""

import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from leader.base.clock import SECOND_NS, now_ns
from tests.support.processes import running


class IsLeaderRunner:
    """Runs `leader is-leader` in cron's minimal environment."""

    def __init__(self, programs: Path, path: Path) -> None:
        self.program = str(programs / "leader")
        self.environment = {"PATH": "/usr/bin:/bin", "LEADER_SOCKET": str(path)}

    def __call__(self, *arguments: str, **environment: str) -> tuple[int, str, str]:
        """Return the exit code, stdout and stderr."""
        done = subprocess.run(
            [self.program, "is-leader", *arguments],
            env=self.environment | environment,
            capture_output=True,
            text=True,
            timeout=30,
            check=False,
        )
        return done.returncode, done.stdout, done.stderr

    def start(self, *arguments: str) -> "AbstractContextManager[subprocess.Popen[str]]":
        """Start the command without waiting for it."""
        command = [self.program, "is-leader", *arguments]
        return running(command, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE)


@contextmanager
def fixed_response_server(path: Path, answer: bytes) -> Iterator[None]:
    """Send a fixed response to one client, and keep the connection open until the block ends."""
    done = threading.Event()

    def serve() -> None:
        client, _ = listening.accept()
        with client:
            client.recv(65536)
            client.sendall(answer)
            done.wait(30)

    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(path))
        listening.listen()
        thread = threading.Thread(target=serve)
        thread.start()
        yield
        done.set()
        thread.join()


def is_one_line_error(text: str) -> bool:
    """Return whether the text is a one-line error message."""
    return text.startswith("leader is-leader: ") and text.count("\n") == 1 and text.endswith("\n")


def wait_until_polling(pid: int) -> None:
    """Wait until the process has sent its request and blocks in poll(2)."""
    deadline_ns = now_ns() + 20 * SECOND_NS
    while now_ns() < deadline_ns:
        if Path(f"/proc/{pid}/syscall").read_text().split(" ")[0] in ("7", "73", "271"):
            return
    raise AssertionError("it never waited")
