"""Root's stamps, against the agent's account and against ordinary users."""

import fcntl
import os
import pwd
from pathlib import Path

import pytest

from leader.base.paths import SYSTEM_RUNTIME_DIR, SYSTEM_STATE_DIR
from leader.jobs.catch_up import stamps

TICK_MS = 1_790_000_040_000


@pytest.fixture(autouse=True)
def as_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Act as root's launcher, with all paths below a temporary directory."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(stamps, "WITHDRAWAL_TIMEOUT_NS", -1)


def test_only_root_can_change_or_lock_its_stamps(tmp_path: Path) -> None:
    """They are outside the agent's directories, and private whatever the umask."""
    umask = os.umask(0)
    try:
        with stamps.launcher_lock():
            assert stamps.take_stamp("backup", "default", TICK_MS, "root")
    finally:
        os.umask(umask)
    directory = tmp_path / stamps.ROOT_DIRECTORY
    assert directory.stat().st_mode & 0o022 == 0
    assert [path.stat().st_mode & 0o077 for path in directory.iterdir()] == [0, 0, 0]
    assert not any(
        Path("/", stamps.ROOT_DIRECTORY).is_relative_to(d) for d in (SYSTEM_STATE_DIR, SYSTEM_RUNTIME_DIR)
    )


def test_users_stamp_is_not_followed_and_blocks_only_that_users_line(tmp_path: Path) -> None:
    """Each stamp is a link to a missing file, so only its own time can have an effect."""
    directory = tmp_path / pwd.getpwnam("nobody").pw_dir.lstrip("/") / stamps.USER_DIRECTORY
    directory.mkdir(parents=True)
    for job in ("own", "other"):
        stamp = directory / f"{job}:default"
        stamp.symlink_to(tmp_path / "target")
        os.utime(stamp, (TICK_MS / 1000,) * 2, follow_symlinks=False)
    assert not stamps.take_stamp("own", "default", TICK_MS, "nobody")
    assert stamps.take_stamp("other", "default", TICK_MS, "root")
    assert not (tmp_path / "target").exists()


def test_stamp_is_synced_under_a_lock_and_leaves_no_file_open(tmp_path, monkeypatch) -> None:
    """A run whose stamp is lost in a power cut could start twice. Its child must inherit no lock."""
    directory, synced = tmp_path / stamps.ROOT_DIRECTORY, []

    def sync(descriptor: int) -> None:
        synced.append(Path(f"/proc/self/fd/{descriptor}").readlink().name)
        with (directory / stamps.STAMP_LOCK).open() as lock, pytest.raises(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)

    monkeypatch.setattr(os, "fsync", sync)
    with stamps.launcher_lock() as is_locked:
        assert (is_locked, stamps.take_stamp("backup", "default", TICK_MS, "root")) == (True, True)
    assert synced == ["backup:default", directory.name]
    assert not [file for file in Path("/proc/self/fd").iterdir() if file.resolve().parent == directory]


def test_user_sees_the_stamp_of_root_up_to_its_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """The user has no stamp of its own."""
    stamps.take_stamp("backup", "default", TICK_MS, "root")
    monkeypatch.setattr(os, "geteuid", lambda: pwd.getpwnam("nobody").pw_uid)
    assert [stamps.is_stamped("backup", "default", TICK_MS + ms) for ms in (0, 1)] == [True, False]


def test_unknown_user_has_no_stamps(monkeypatch: pytest.MonkeyPatch) -> None:
    """That blocks no start by root, but the user's own launcher cannot work."""
    assert stamps.take_stamp("backup", "default", TICK_MS, "no such user")
    monkeypatch.setattr(os, "geteuid", lambda: 54_321)
    monkeypatch.setattr(pwd, "getpwuid", {}.__getitem__)
    with pytest.raises(FileNotFoundError, match="user 54321 has no home directory"):
        stamps.take_stamp("backup", "default", TICK_MS, "no such user")
