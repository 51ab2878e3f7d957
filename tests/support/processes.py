"""How do tests start programs, so that it takes little time and none outlives its test?

`leader` itself becomes a process that has its modules loaded already, which is most of a start's work: it is
forked off a server that Python's own `multiprocessing` keeps for this test process. From `main` on it is what
a shell would have started: the same words, environment, output and exit code. What it executes later, such as
itself at a reload, starts as ever.
"""

import logging
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from multiprocessing import get_context
from multiprocessing.context import ForkServerProcess
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from leader.cli.main import COMMANDS, QUICK
from tests.support.polling import PATIENCE_S

PROJECT = Path(__file__).resolve().parents[2]
EARLY = re.compile("PYTHON|LC_|LANG")
"""How variables begin that Python reads before anything else: a fork is too late for them."""

get_context("forkserver").set_forkserver_preload(
    [
        __name__,
        "leader.cli.app",
        *QUICK.values(),
        *(module for module, _ in COMMANDS.values()),
    ]
)


def may_fork(command: Sequence[str], environment: Mapping[str, str]) -> bool:
    """Whether this is `python -m leader …`, asks nothing of Python itself, and is for a test.

    What benchmarks measure has to start as it does for users.
    """
    is_plain = list(command[:3]) == [sys.executable, "-m", "leader"]
    return is_plain and "PYTEST_VERSION" in os.environ and not any(map(EARLY.match, environment))


@dataclass(frozen=True, slots=True)
class Ended:
    """A process that has ended: its exit code and what it said."""

    code: int
    output: str
    complaint: str = ""


class Forked(ForkServerProcess):
    """A command of `leader` that runs, with the names of `subprocess.Popen`."""

    def __init__(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        streams: tuple[Path, Path],
        group: int | None,
    ) -> None:
        """`command` is a plain one; what it says and complains of is added to those files."""
        super().__init__(daemon=True)
        self._command = list(command)
        self._environment = dict(environment)
        self._streams = streams
        self._group = group
        self.start()

    def run(self) -> None:
        """Be that command, in the new process."""
        from leader.__main__ import main  # noqa: PLC0415 - this process alone may be `leader`

        if self._group is not None:
            os.setpgid(0, self._group)
        os.chdir(PROJECT)
        for descriptor, path in enumerate(self._streams, start=1):
            file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
            os.dup2(file, descriptor)
            os.close(file)
        os.environ.clear()
        os.environ.update(self._environment)
        sys.orig_argv[:] = self._command
        sys.argv[:] = self._command[2:]
        try:
            main()
        finally:
            logging.shutdown()

    @property
    def pid(self) -> int:
        """Its process id."""
        assert self.ident is not None
        return self.ident

    def poll(self) -> int | None:
        """The exit code, if it has ended."""
        return self.exitcode

    def wait(self, timeout: float | None = None) -> int:
        """The exit code, once it has ended."""
        self.join(timeout)
        if self.exitcode is None:
            raise subprocess.TimeoutExpired(self._command, timeout or 0)
        return self.exitcode

    def send_signal(self, number: signal.Signals) -> None:
        """Send it a signal, if it still runs."""
        if self.poll() is None:
            os.kill(self.pid, number)


Process = subprocess.Popen[bytes] | Forked


@contextmanager
def running(command: Sequence[str | Path], **options: Any) -> Iterator["subprocess.Popen[str]"]:
    """Any program, until it ends or the block does; the options are those of `subprocess.Popen`."""
    with subprocess.Popen(command, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def spawn(
    command: Sequence[str],
    environment: Mapping[str, str],
    output: Path,
    complaint: Path | None = None,
    group: int | None = None,
) -> Process:
    """That command as a process of that group, or of ours; what it says is added to those files."""
    if may_fork(command, environment):
        return Forked(command, environment, (output, complaint or output), group)
    with output.open("ab") as said, (complaint or output).open("ab") as complained:
        return subprocess.Popen(
            command,
            env=environment,
            cwd=PROJECT,
            stdin=subprocess.DEVNULL,
            stdout=said,
            stderr=complained,
            process_group=group,
        )


def run(command: Sequence[str], environment: Mapping[str, str], within_s: float = PATIENCE_S) -> Ended:
    """That command, run to its end."""
    with TemporaryDirectory() as directory:
        output, complaint = Path(directory, "output"), Path(directory, "complaint")
        process = spawn(command, environment, output, complaint)
        try:
            code = process.wait(within_s)
        finally:
            process.kill()
        return Ended(code, output.read_text(), complaint.read_text())
