"""Notice when the `leader` command that started this agent disappears.

The agent runs on from memory after its pip environment was moved or deleted. Its cron runs too, and has the
same lines, but each of them now fails with "leader: not found". A `leader is-leader` line leaves no record,
so nothing else would show that no job starts.
"""

import os
import sys
from collections.abc import Sequence

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.base.paths import may_exist
from leader.model.cron_readiness import MAX_COMMAND_ABSENCE_MS
from leader.model.node_cron import MissingCommand

LAUNCHER_SUFFIX = "-python"
"""The shell script `leader` continues in `leader-python`, which lies beside it."""


def installed_command_files() -> tuple[str, ...]:
    """Return both scripts of the running command and their interpreter, or none after `python -m leader`."""
    launcher = os.path.abspath(sys.argv[0])  # noqa: PTH100 - links must stay unresolved
    if not launcher.endswith(f"/leader{LAUNCHER_SUFFIX}"):
        return ()
    return launcher.removesuffix(LAUNCHER_SUFFIX), launcher, sys.executable


class CommandMonitor:
    """Tracks for how long any of a command's files has been missing."""

    def __init__(self, files: Sequence[str]) -> None:
        self._files = files
        self._last_seen_ms = clock.wall_ms()
        self._missing_since_ns: int | None = None

    def check(self) -> MissingCommand | None:
        """Look for the files now, and return None if all of them exist."""
        if all(map(may_exist, self._files)):
            self._last_seen_ms, self._missing_since_ns = clock.wall_ms(), None
            return None
        if self._missing_since_ns is None:
            self._missing_since_ns = clock.now_ns()
        absence_ms = (clock.now_ns() - self._missing_since_ns) // MILLISECOND_NS
        return MissingCommand(self._last_seen_ms, is_overdue=absence_ms >= MAX_COMMAND_ABSENCE_MS)
