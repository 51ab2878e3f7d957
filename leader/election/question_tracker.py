"""When a process on this machine has last asked whether its node leads, and so may have started a job.

The agent sees the questions on its socket. But the script `leader` gets its yes from a lease file, by listing
that file's directory. Only inotify shows that.
"""

import os
from pathlib import Path

from leader.base import clock
from leader.base.libc import call_libc
from leader.election.rules.events import Instant

IN_OPEN, MAX_EVENT_BYTES = 0x20, 65_536
"""Source: inotify(7)."""


class LeadershipQuestionTracker:
    """Keeps a time since which nothing has asked. In doubt, that time is now."""

    def __init__(self, lease_directory: Path | None) -> None:
        """`lease_directory` is None if this agent writes no lease files."""
        self._directory = lease_directory
        self._asked_at = clock.now_ns()
        self._inotify = self._watch = 0

    def on_question(self) -> None:
        """Record a question."""
        self._asked_at = clock.now_ns()

    def last_asked_at(self) -> Instant:
        """Return a time since which nothing has asked.

        The kernel does not date its events, so a script's question counts as asked at the next call of this
        method. Waiting for the events instead would wake the agent for each question.
        """
        if self._directory is not None and self._may_have_been_listed(self._directory):
            self.on_question()
        return self._asked_at

    def _may_have_been_listed(self, directory: Path) -> bool:
        try:
            self._inotify = self._inotify or call_libc("inotify_init1", os.O_NONBLOCK | os.O_CLOEXEC)
            watch = call_libc("inotify_add_watch", self._inotify, bytes(directory), IN_OPEN)
            # A directory that was created again gets a new watch, and has been unwatched until now.
            is_new, self._watch = watch != self._watch, watch
            return is_new or bool(os.read(self._inotify, MAX_EVENT_BYTES))
        except BlockingIOError:
            return False
        except OSError:
            return True

    def close(self) -> None:
        """Stop watching."""
        if self._inotify:
            os.close(self._inotify)
        self._inotify = self._watch = 0
