"""Notice when the disk of the state directory is full.

Jobs normally write to the same file system, so they would all fail on this node. That is only likely, and all
nodes may fill up together. So the node stays a candidate, and only cron failover prefers the others.
"""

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


def describe_disk_fault(disk: os.statvfs_result) -> str:
    """Return why an ordinary user can hardly write to a file system, such as "is read-only"; or else ""."""
    if disk.f_flag & os.ST_RDONLY:
        return "is read-only"
    # A file system without a fixed size, or a fixed number of inodes, reports a total of zero.
    if disk.f_files and not disk.f_favail:
        return "has no free inodes"
    total_bytes = disk.f_blocks * disk.f_frsize
    # A small tmpfs in a container would otherwise be full even when it is empty.
    min_free_bytes = MIN_FREE_BYTES if total_bytes > MIN_FREE_BYTES else total_bytes // 10
    return "is full" if disk.f_bavail * disk.f_frsize < min_free_bytes else ""


class StateDiskMonitor:
    """Samples the state directory's file system, on a thread because a hung one blocks the call."""

    def __init__(self, directory: Path) -> None:
        self.fault = ""
        """The last result of `describe_disk_fault`."""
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
                self._record(describe_disk_fault(await run_in_thread(partial(os.statvfs, self._directory))))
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
