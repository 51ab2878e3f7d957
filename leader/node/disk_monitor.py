"""Notice when the disk of the state directory is full, or refuses writes.

Jobs normally write to the same file system, so they would all fail on this node. That is only likely, and all
nodes may fill up together. So the node stays a candidate, and only cron failover prefers the others.
"""

import errno
import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from leader.base import clock
from leader.base.durations import MINUTE_NS, SECOND_NS
from leader.base.logs import log
from leader.base.scheduling import RedisHeartbeatSchedule, run_in_thread
from leader.election.rules.events import Instant

MIN_FREE_BYTES = 16 * 2**20
CHECK_INTERVAL_NS = 10 * SECOND_NS
RECOVERY_NS = 10 * MINUTE_NS
"""A failed job often deletes its partial output. Without this delay, the node would get its leadership back,
and fill the disk again.
"""
WRITE_FAULTS = frozendict({errno.EROFS: "is read-only", errno.EIO: "has I/O errors"})
"""Other errors say nothing about the disk. For example, the directory may belong to another user."""


def find_disk_fault(directory: Path) -> str:
    """Return why jobs can hardly write to a directory's file system, such as "is read-only"; or else "".

    Only a write tells. Since Linux 6.12, an ext4 that has turned read-only after an error lacks the flag
    `ST_RDONLY`, and so does an XFS that has shut down. A new timestamp is a write that needs no free space.

    Raises:
        OSError: the directory is missing.
    """
    try:
        os.utime(directory)
    except OSError as error:
        if error.errno in WRITE_FAULTS:
            return WRITE_FAULTS[error.errno]
    return describe_lack_of_space(os.statvfs(directory))


def describe_lack_of_space(disk: os.statvfs_result) -> str:
    """Return what an ordinary user lacks on a file system, such as "has no free inodes"; or else ""."""
    # A file system without a fixed size, or a fixed number of inodes, reports a total of zero.
    if disk.f_files and not disk.f_favail:
        return "has no free inodes"
    # A container's tmpfs of 17 MiB would otherwise be full with 2 MiB in use.
    min_free_bytes = min(MIN_FREE_BYTES, disk.f_blocks * disk.f_frsize // 10)
    return "is full" if disk.f_bavail * disk.f_frsize < min_free_bytes else ""


class StateDiskMonitor:
    """Samples the state directory's file system, on a thread because a hung one blocks the call."""

    def __init__(self, directory: Path) -> None:
        self.fault = ""
        """The last result of `find_disk_fault`."""
        self.listeners: list[Callable[[], None]] = []
        """Callbacks for each change of `fault`."""
        self._directory = directory
        self._recovers_at: Instant = 0

    def was_recently_full(self) -> bool:
        """Return whether the disk has a fault, or had one within `RECOVERY_NS`."""
        return bool(self.fault) or clock.now_ns() < self._recovers_at

    async def run(self, heartbeats: RedisHeartbeatSchedule) -> None:
        """Check the disk periodically, until cancelled."""
        while True:
            with suppress(OSError):  # a deleted directory is created again shortly
                self._record(await run_in_thread(partial(find_disk_fault, self._directory)))
            await heartbeats.sleep(CHECK_INTERVAL_NS)

    def _record(self, fault: str) -> None:
        if fault == self.fault:
            return
        self.fault, self._recovers_at = fault, clock.now_ns() + RECOVERY_NS
        if fault:
            log.warning("the disk of %s %s", self._directory, fault)
        else:
            log.info("the disk of %s has room again", self._directory)
        for listener in self.listeners:
            listener()
