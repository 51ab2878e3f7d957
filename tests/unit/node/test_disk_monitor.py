"""What counts as a full disk, and for how long."""

import errno
import os
from pathlib import Path

import pytest

from leader.base import clock
from leader.base.durations import MINUTE_NS
from leader.base.logs import log
from leader.node.disk_monitor import StateDiskMonitor, describe_lack_of_space, find_disk_fault

BLOCKS_PER_MIB = 256


def disk(total_mib=1000, free_mib=500.0, inodes=100, free_inodes=50) -> os.statvfs_result:
    """Return a file system whose blocks and inodes are all free for root."""
    total, free = total_mib * BLOCKS_PER_MIB, int(free_mib * BLOCKS_PER_MIB)
    return os.statvfs_result((4096, 4096, total, total, free, inodes, inodes, free_inodes, 0, 255))


@pytest.mark.parametrize(
    ("status", "fault"),
    [
        (disk(free_mib=16), ""),
        (disk(free_mib=15.99), "is full"),
        (disk(total_mib=17, free_mib=12), ""),
        (disk(total_mib=100, free_mib=10), ""),
        (disk(total_mib=100, free_mib=9.99), "is full"),
        (disk(total_mib=16, free_mib=1.7), ""),
        (disk(total_mib=16, free_mib=1.5), "is full"),
        (disk(total_mib=0, free_mib=0), ""),
        (disk(free_inodes=1), ""),
        (disk(free_inodes=0), "has no free inodes"),
        (disk(inodes=0, free_inodes=0), ""),
    ],
)
def test_disk_is_full_below_16_mib_and_a_tenth_or_without_inodes(status, fault):
    """A small tmpfs, or one without a size, is not full while it has room."""
    assert describe_lack_of_space(status) == fault


@pytest.mark.parametrize(
    ("code", "free_mib", "fault"),
    [
        (errno.EROFS, 500, "is read-only"),
        (errno.EIO, 500, "has I/O errors"),
        (errno.EACCES, 500, ""),
        (errno.EPERM, 500, ""),
        (errno.ENOSYS, 500, ""),
        (errno.ENOSPC, 0, "is full"),
    ],
)
def test_failed_write_is_a_fault_only_if_the_file_system_is_the_cause(monkeypatch, code, free_mib, fault):
    """The directory may be another user's, or on a FUSE file system without timestamps."""

    def fail(_path):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(os, "utime", fail)
    monkeypatch.setattr(os, "statvfs", lambda _path: disk(free_mib=free_mib))
    assert find_disk_fault(Path("/state")) == fault


def test_node_recovers_ten_minutes_after_the_last_fault(monkeypatch):
    """The listeners hear of each change, and further good samples do not restart the delay."""
    monitor, changes = StateDiskMonitor(Path()), []
    monitor.listeners.append(lambda: changes.append(monitor.fault))
    samples = {0: "", 1: "is full", 30: "is full", 31: "", 40.9: "", 41: ""}
    states = []
    for minute, fault in samples.items():
        monkeypatch.setattr(clock, "now_ns", lambda minute=minute: int(minute * MINUTE_NS))
        monitor._record(fault)
        states.append(monitor.was_recently_full())
    assert states == [False, True, True, True, True, False]
    assert changes == ["is full", ""]


def test_fault_is_logged_as_a_warning_and_its_end_as_information(caplog):
    """A repeated sample logs nothing."""
    caplog.set_level("INFO", log.name)
    monitor = StateDiskMonitor(Path("/state"))
    for fault in ("is full", "is full", ""):
        monitor._record(fault)
    assert [(record.levelname, record.getMessage()) for record in caplog.records] == [
        ("WARNING", "the disk of /state is full"),
        ("INFO", "the disk of /state has room again"),
    ]
