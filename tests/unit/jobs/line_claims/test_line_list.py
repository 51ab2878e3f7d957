"""Every user can read the list of claiming lines, and it outlives its agent."""

import os
import stat

import pytest

from leader.jobs.line_claims.line_list import ClaimingLineList

KEY = "backup", "default"


def test_list_is_unknown_until_the_first_scan_and_empty_without_lines(tmp_path):
    """The script `leader` skips all further checks if the file is empty."""
    lines, path = ClaimingLineList(tmp_path / "socket"), tmp_path / "socket.lines"
    lines.update(None)
    assert (path.read_text(), lines.user_of(KEY)) == ("*", None)
    lines.update({})
    assert path.read_text() == ""


def test_list_is_readable_by_everyone_whatever_the_umask(tmp_path):
    """The agent's unit has a umask of 027."""
    previous = os.umask(0o077)
    try:
        ClaimingLineList(tmp_path / "socket").update({KEY: "root"})
    finally:
        os.umask(previous)
    assert stat.S_IMODE((tmp_path / "socket.lines").stat().st_mode) == 0o644


def test_restarted_agent_keeps_the_list_until_its_first_scan(tmp_path):
    """A user's name may have a space, as in a Windows domain."""
    ClaimingLineList(tmp_path / "socket").update({KEY: "backup user"})
    restarted = ClaimingLineList(tmp_path / "socket")
    restarted.update(None)
    assert restarted.user_of(KEY) == "backup user"
    assert (tmp_path / "socket.lines").read_text() == "backup default backup user\n"
    restarted.update({})
    assert ClaimingLineList(tmp_path / "socket").user_of(KEY) is None


def test_failed_write_raises_and_keeps_the_previous_lines(tmp_path):
    """A directory is in the way of the temporary file."""
    lines = ClaimingLineList(tmp_path / "socket")
    lines.update({KEY: "root"})
    (tmp_path / "socket.new").mkdir()
    with pytest.raises(IsADirectoryError):
        lines.update({KEY: "deploy"})
    assert lines.user_of(KEY) == "root"
