"""The agent knows a time since which no process has asked whether its node leads."""

import errno
import subprocess

import pytest

from leader.base.clock import now_ns
from leader.election import question_tracker
from leader.election.question_tracker import LeadershipQuestionTracker


@pytest.fixture
def directory(tmp_path):
    """Provide a directory with one lease file."""
    (directory := tmp_path / "leases").mkdir()
    (directory / "default:1").touch()
    return directory


@pytest.fixture
def tracker(directory):
    """Provide a tracker that has begun to watch."""
    tracker, created_at = LeadershipQuestionTracker(directory), now_ns()
    assert tracker.last_asked_at() > created_at, "it cannot know what happened before its watch"
    yield tracker
    tracker.close()


def test_shell_that_looks_for_a_lease_file_has_asked_but_a_renewal_has_not(tracker, directory):
    """The agent renames the file at each renewal."""
    before = now_ns()
    (directory / "default:1").rename(directory / "default:2")
    assert tracker.last_asked_at() < before
    subprocess.run(["sh", "-c", 'set -- "$0"/default:*', directory], check=True)
    asked_at = tracker.last_asked_at()
    assert before < asked_at == tracker.last_asked_at()


@pytest.mark.parametrize("is_created_again", [False, True])
def test_lost_watch_counts_as_a_question(tracker, directory, is_created_again):
    """The old directory is only moved, so it raises no event."""
    before = now_ns()
    directory.rename(directory.with_name("old"))
    if is_created_again:
        directory.mkdir()
    assert tracker.last_asked_at() > before


def test_without_inotify_something_has_always_asked(directory, monkeypatch):
    """The user's limit of instances is reached."""

    def fail(*_):
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(question_tracker, "call_libc", fail)
    tracker = LeadershipQuestionTracker(directory)
    assert tracker.last_asked_at() < tracker.last_asked_at()
