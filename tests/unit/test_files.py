"""One agent per directory and per socket, for as long as its process lives."""

import os
import signal
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from leader.base.files import FileLock
from leader.errors import AgentAlreadyRunningError, Refused
from tests.support.processes import running

HOLDS = """
import signal, sys
from pathlib import Path
from leader.base.files import FileLock
lock = FileLock(Path(sys.argv[1]))
print("held", flush=True)
signal.pause()
"""


@contextmanager
def hold_elsewhere(directory: Path) -> "Iterator[subprocess.Popen[str]]":
    """Another process that holds the lock."""
    with running([sys.executable, "-c", HOLDS, directory], stdout=subprocess.PIPE) as other:
        assert other.stdout is not None
        assert other.stdout.readline() == "held\n"
        yield other


def test_a_second_process_is_refused_and_told_who_has_it(tmp_path: Path) -> None:
    """At once, without waiting; exit code 75."""
    with hold_elsewhere(tmp_path) as other:
        with pytest.raises(AgentAlreadyRunningError, match=f"process {other.pid}") as refused:
            FileLock(tmp_path)
    assert refused.value.exit_code == 75


def test_the_lock_ends_with_its_process_however_that_ends(tmp_path: Path) -> None:
    """`kill -9` leaves a file, and no lock."""
    with hold_elsewhere(tmp_path) as other:
        other.send_signal(signal.SIGKILL)
    FileLock(tmp_path).release()


def test_a_released_lock_can_be_taken_again(tmp_path: Path) -> None:
    """Its file stays."""
    FileLock(tmp_path).release()
    lock = FileLock(tmp_path)
    with pytest.raises(AgentAlreadyRunningError, match=f"process {os.getpid()}"):
        FileLock(tmp_path)
    lock.release()


def test_nobody_else_may_open_the_file(tmp_path: Path) -> None:
    """Who can read it could lock it, and keep the agent from starting."""
    lock = FileLock(tmp_path)
    assert stat.S_IMODE(lock.path.stat().st_mode) == 0o600
    lock.release()


def test_it_lasts_over_an_exec_that_hands_it_on(tmp_path: Path) -> None:
    """SIGHUP re-executes the agent; in between nobody else can take the directory."""
    adopts = (
        "import sys; from pathlib import Path\n"
        "from leader.errors import AgentAlreadyRunningError; from leader.base.files import FileLock\n"
        "lock = FileLock.inherited(Path(sys.argv[1]), int(sys.argv[2]))\n"
        "try: FileLock(Path(sys.argv[1]))\n"
        "except AgentAlreadyRunningError: print('still held')\n"
    )
    hands_on = (
        "import os, sys; from pathlib import Path; from leader.base.files import FileLock\n"
        "lock = FileLock(Path(sys.argv[1])); os.set_inheritable(lock.descriptor, True)\n"
        "os.execv(sys.executable, [sys.executable, '-c', sys.argv[2], sys.argv[1], str(lock.descriptor)])\n"
    )
    command = [sys.executable, "-c", hands_on, str(tmp_path), adopts]
    done = subprocess.run(command, capture_output=True, text=True, timeout=20, check=True)
    assert done.stdout == "still held\n"


def test_a_directory_that_is_not_there_is_one_sentence(tmp_path: Path) -> None:
    """What happened, and what to do."""
    with pytest.raises(Refused, match=r"cannot be opened: No such file or directory; "):
        FileLock(tmp_path / "nowhere" / "leader.sock")


def test_two_sockets_of_one_directory_have_a_lock_each(tmp_path: Path) -> None:
    """And one socket has one, whether it is there yet or not."""
    lock, other = FileLock(tmp_path / "a.sock"), FileLock(tmp_path / "b.sock")
    with pytest.raises(AgentAlreadyRunningError, match=r"a\.sock: stop it, or give this one another socket"):
        FileLock(tmp_path / "a.sock")
    lock.release()
    other.release()
