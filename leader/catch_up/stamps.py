"""The launcher's own record of the runs that it has started or refused.

Each job has an empty file whose modification time is its stamp: no run that was due until then starts late.
The files are outside the agent's directories, so the agent's user cannot remove them. A launcher also obeys
the stamps of root and of the line's user. It never opens those, so they can only prevent a start.
"""

import fcntl
import os
import pwd
import time
from pathlib import Path

from leader.base import clock
from leader.base.files import sync_directory
from leader.cron.job_lines import cron_root

ROOT_DIRECTORY = "var/lib/leader-catch-up"
USER_DIRECTORY = ".local/state/leader-catch-up"
DIRECTORY_MODE, FILE_MODE = 0o755, 0o600
WITHDRAWAL_TIMEOUT_NS, POLL_INTERVAL_S = 2 * clock.SECOND_NS, 0.05


def take_stamp(job: str, election: str, tick_ms: int, user: str) -> bool:
    """Stamp a run durably, and return False if it already had a stamp. `user` is the line's user.

    Raises:
        OSError: the stamp cannot be written.
    """
    name, directory = f"{job}:{election}", _directory(os.geteuid())
    directory.mkdir(DIRECTORY_MODE, parents=True, exist_ok=True)
    lock = os.open(directory / ".lock", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, FILE_MODE)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if _stamp_ms(directory / name) >= tick_ms:
            return False
        # Root's launcher and the user's share no lock. Each writes first, so at least one sees the other.
        _write_stamp(directory / name, tick_ms)
        if os.geteuid() == 0:
            return not _has_lasting_stamp(user, name, tick_ms)
        if _stamp_ms(_directory(0) / name) < tick_ms:
            return True
        (directory / name).unlink()  # if both have seen each other, root's launcher starts the run
        return False
    finally:
        os.close(lock)


def _has_lasting_stamp(user: str, name: str, tick_ms: int) -> bool:
    """Return whether an ordinary user has a stamp for the run, and does not withdraw it in favour of root."""
    try:
        uid = pwd.getpwnam(user).pw_uid
    except KeyError:
        return False
    deadline = clock.now_ns() + WITHDRAWAL_TIMEOUT_NS
    while uid != 0 and _stamp_ms(_directory(uid) / name) >= tick_ms:
        if clock.now_ns() > deadline:
            return True
        time.sleep(POLL_INTERVAL_S)
    return False


def _write_stamp(path: Path, at_ms: int) -> None:
    # A file system may round the time down to a second or two. Ticks are whole minutes, so none is lost.
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, FILE_MODE)
    try:
        os.utime(descriptor, ns=(at_ms * clock.MILLISECOND_NS,) * 2)
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
    sync_directory(path.parent)


def _stamp_ms(path: Path) -> int:
    try:
        return path.lstat().st_mtime_ns // clock.MILLISECOND_NS
    except (FileNotFoundError, NotADirectoryError, PermissionError):  # root may be denied a home on NFS
        return -1


def _directory(uid: int) -> Path:
    if uid == 0:
        return cron_root() / ROOT_DIRECTORY
    try:
        return cron_root() / pwd.getpwuid(uid).pw_dir.lstrip("/") / USER_DIRECTORY
    except KeyError:
        raise FileNotFoundError(0, f"user {uid} has no home directory") from None
