"""A child process whose exit the event loop can await.

asyncio's own subprocesses do not fit. Without `os.pidfd_open`, as in conda-forge's Python, each has a thread
that does not block signals. For example, the agent reloads while its crontab scanner runs. It kills the
scanner, blocks SIGHUP and closes the event loop, which restores the signal's default action. If the scanner's
thread has not ended yet, the kernel delivers a second SIGHUP to that thread, and the agent dies.
"""

import asyncio
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from leader.base.scheduling import run_in_thread


class ChildProcess:
    """A running command in its own process group."""

    def __init__(
        self, command: Sequence[str | Path], *, stdin: int, output: int | None, environment: Mapping[str, str]
    ) -> None:
        """Start the command. `output` receives stdout and stderr; with None, they are inherited.

        Raises:
            OSError: the command, or the thread that waits for it, cannot be started.
        """
        self._process = subprocess.Popen(  # noqa: S603 - the operator's command, or this program
            command, stdin=stdin, stdout=output, stderr=output, env=environment, process_group=0
        )
        self.pid = self._process.pid
        self._exit = run_in_thread(self._wait_and_close_pipes)
        if self._exit.done():  # no thread is available
            self.kill()
            self._wait_and_close_pipes()
            self._exit.result()

    async def wait(self) -> int:
        """Return the exit code, which is negative for a signal. A cancelled call can be repeated."""
        return await asyncio.shield(self._exit)

    def kill(self) -> None:
        """Send SIGKILL, unless the process has ended."""
        self._process.kill()

    def _wait_and_close_pipes(self) -> int:
        with self._process:
            return self._process.wait()
