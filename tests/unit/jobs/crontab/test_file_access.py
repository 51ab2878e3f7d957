"""Whether the permission bits lock a user out of a file."""

import os
import tempfile
from pathlib import Path

import pytest

from leader.jobs.crontab.file_access import UserCredentials

OTHER = UserCredentials(54321, (54321,))


@pytest.fixture
def file():
    """Provide a file that everyone may write, in a directory that everyone can reach."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        file = Path(name, "directory/file")
        file.parent.mkdir()
        file.touch()
        for path in (file, file.parent, Path(name)):
            path.chmod(0o777)
        yield file


@pytest.mark.parametrize(
    ("mode", "allowed"),
    [(0o200, "owner"), (0o020, "member"), (0o002, "other"), (0o555, ""), (0o222, "owner member other")],
)
def test_only_the_bits_of_the_users_own_class_count(file, mode, allowed):
    """Root is never locked out."""
    if os.geteuid() == 0:
        os.chown(file, 12345, 12345)
    file.chmod(mode)
    status = file.stat()
    users = {
        "root": UserCredentials(),
        "owner": UserCredentials(status.st_uid, (status.st_gid,)),
        "member": UserCredentials(OTHER.uid, (status.st_gid,)),
        "other": OTHER,
    }
    may_write = [name for name, user in users.items() if not user.is_denied(str(file), os.W_OK)]
    assert may_write == ["root", *allowed.split()]


def test_closed_directory_on_the_way_locks_the_user_out(file):
    """That includes the way to the target of a link."""
    link = file.parent.with_name("link")
    link.symlink_to(file)
    file.parent.chmod(0o776)
    assert [OTHER.is_denied(str(path), os.W_OK) for path in (file, link)] == [True, True]


def test_missing_file_or_access_control_list_proves_nothing(file, monkeypatch):
    """A sandbox may hide the file, and the list may name the user."""
    assert not OTHER.is_denied(str(file.with_name("missing")), os.W_OK)
    file.chmod(0o600)
    monkeypatch.setattr(os, "getxattr", lambda _path, _name: b"entries")
    assert not OTHER.is_denied(str(file), os.W_OK)
