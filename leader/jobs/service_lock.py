"""The lock that admits one copy of a service on a node, as during an overlapping deploy.

A lock file would not do. The service's user may not write beside the socket, and in a directory for everybody
any user could take the file first. So this lock needs no file: each process sets a read lock on one byte of a
directory, and then looks for another process's lock on that byte. Of two processes, at least one sees the
other. See "Open file description locks" in fcntl(2).

Whoever can open a directory can lock it. So the agent names a private one, only to users who may run jobs.
An older agent has none, and there the socket's directory decides.
"""

import fcntl
import os
import struct

from leader.base.clock import SECOND_NS, now_ns
from leader.base.digests import blake2b_digest
from leader.errors import Refused, suppress

FLOCK_LAYOUT = "hhqqi"
"""`struct flock`: type, whence, start, length and pid."""
UPGRADE_TIMEOUT_NS = 10 * SECOND_NS
"""Ample time for a copy that started under an older agent to lock the new agent's private directory."""


class ServiceLock:
    """The lock of one service. It lasts until every process that has inherited it is gone."""

    def __init__(self, socket: str, election: str, name: str) -> None:
        self._public_path = os.path.dirname(socket) or "."  # noqa: PTH120 - see options.py
        self._private_path = ""
        self._offset = int.from_bytes(blake2b_digest(f"{election}/{name}".encode(), 7))
        self._descriptors: list[int] = []
        self._public_busy_since: int | None = None

    def set_private_directory(self, relative_path: str) -> None:
        """Use the directory that the agent names. A lock that is held now extends to it."""
        path = f"{self._public_path}/{relative_path}"
        is_new, self._private_path = path != self._private_path, path
        if is_new and self._descriptors:
            self._lock_private()

    def try_acquire(self) -> bool:
        """Take the lock unless another copy has it, and return whether it was taken.

        Raises:
            Refused: the socket's directory cannot be locked.
        """
        try:
            is_public_free = self._lock(self._public_path)
        except OSError as error:
            raise Refused(
                f"{self._public_path} cannot be locked ({error.strerror}): let this user read that directory"
            ) from None
        now = now_ns()
        self._public_busy_since = None if is_public_free else self._public_busy_since or now
        is_private_free = self._lock_private()
        if is_private_free is None:
            is_free = is_public_free
        else:
            # Any user can hold the public lock, so it must not keep the service from starting for long.
            is_stranger = now - (self._public_busy_since or now) >= UPGRADE_TIMEOUT_NS
            is_free = is_private_free and (is_public_free or is_stranger)
        if is_free:
            self._public_busy_since = None
        else:
            self.release()
        return is_free

    def release(self) -> None:
        """Close this process's descriptors. Unlocking would also end the lock of a process that survived."""
        while self._descriptors:
            os.close(self._descriptors.pop())

    def _lock_private(self) -> bool | None:
        """Like `_lock`, but return None if this process has no private directory."""
        if self._private_path:
            with suppress(OSError):  # a container may have only the socket
                return self._lock(self._private_path)
        return None

    def _lock(self, path: str) -> bool:
        """Lock this service's byte of a directory, and return whether no other process has locked it."""
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        self._descriptors.append(descriptor)
        os.set_inheritable(descriptor, True)
        fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, self._encode(fcntl.F_RDLCK))
        conflict = fcntl.fcntl(descriptor, fcntl.F_OFD_GETLK, self._encode(fcntl.F_WRLCK))
        return bool(struct.unpack(FLOCK_LAYOUT, conflict)[0] == fcntl.F_UNLCK)

    def _encode(self, lock_type: int) -> bytes:
        return struct.pack(FLOCK_LAYOUT, lock_type, os.SEEK_SET, self._offset, 1, 0)
