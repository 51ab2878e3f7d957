"""The lock file that admits one process of a node at a time to a `run_while_leader` block.

A node leads, not a process. A local lock chooses among its processes, so the choice survives a restart of the
agent and needs no protocol.
"""

import fcntl
import io
import os
from contextlib import suppress
from typing import Self

from leader.api.transport import keep_from_children
from leader.errors import UsageError

type LockPath = str | os.PathLike[str]


class ProcessLock:
    """Context manager for a flock(2) lock, which the kernel releases if the process dies.

    It is never waited for in the kernel, since that would block an event loop or gevent.
    """

    def __init__(self, path: LockPath | None) -> None:
        """Create the file if it is missing. Without a `path`, every attempt to lock succeeds.

        Raises:
            UsageError: the file cannot be opened.
        """
        self.path = path
        self._owner_pid = os.getpid()
        self._file: io.FileIO | None = None
        if path is not None:
            # Otherwise a follower would notice a wrong path only at a failover.
            _open(path).close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def try_acquire(self) -> bool:
        """Take the lock unless another caller holds it, and return whether it was taken.

        Raises:
            UsageError: the file cannot be opened or locked.
        """
        if self.path is None:
            return True
        # The lock belongs to the open file. If that stayed open between attempts, a fork would share it.
        self._file = _open(self.path)
        keep_from_children(self._file)
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self.release()
            return False
        except OSError as error:
            raise _unusable_file_error(self.path, error) from error
        return True

    def release(self) -> None:
        """Release the lock if it is held. The file stays, because another process may have opened it."""
        if self._file is None:
            return
        if os.getpid() == self._owner_pid:
            # Closing alone would not unlock it if a fork has bypassed `keep_from_children`, as one in C does.
            with suppress(OSError):
                fcntl.flock(self._file, fcntl.LOCK_UN)
        self._file.close()
        self._file = None


def _open(path: LockPath) -> io.FileIO:
    try:
        # Any user who can open the file can hold the lock, so a new file is private.
        return io.FileIO(os.open(path, os.O_RDONLY | os.O_CREAT, 0o600))
    except OSError as error:
        raise _unusable_file_error(path, error) from error


def _unusable_file_error(path: LockPath, error: OSError) -> UsageError:
    return UsageError(
        f"cannot use the lock file {os.fspath(path)} ({error.strerror}): "
        "choose a local directory that this user may write to"
    )
