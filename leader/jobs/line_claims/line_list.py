"""The file beside the agent's socket that lists the lines whose calls must claim their runs.

Each row is `JOB ELECTION USER`. The file outlives the agent, because a call needs it most when the agent has
just crashed: a listed line then waits for the agent's return, while any other call fails at once.
"""

import contextlib
from collections.abc import Mapping
from pathlib import Path

from leader.base import files
from leader.base.paths import LINES_SUFFIX, LINES_UNKNOWN
from leader.model.runs import JobKey

FILE_MODE = 0o644
"""The line of any user may claim. That includes the members of a restricted socket's group."""


class ClaimingLineList:
    """The user of each job whose lines claim. Until the first scan, these are the previous agent's lines."""

    def __init__(self, socket: Path) -> None:
        self._path = Path(f"{socket}{LINES_SUFFIX}")
        self._users: Mapping[JobKey, str] | None = None
        with contextlib.suppress(OSError, ValueError):  # `LINES_UNKNOWN` is no row either
            rows = (row.split(" ", 2) for row in self._path.read_text(encoding="utf-8").splitlines())
            self._users = {(job, election): user for job, election, user in rows}

    def user_of(self, key: JobKey) -> str | None:
        """Return the user of a job's lines, or None if they do not claim."""
        return self._users.get(key) if self._users else None

    def update(self, users: Mapping[JobKey, str] | None) -> None:
        """Publish the result of a scan. `users` is None while a scan is pending.

        Raises:
            OSError: the write failed. The inventory must then stop, or other nodes would expect claims that
                no call here makes.
        """
        if self._users is not None and users in (None, self._users):
            return
        rows = "".join(f"{job} {election} {user}\n" for (job, election), user in (users or {}).items())
        files.replace(self._path, LINES_UNKNOWN if users is None else rows, durably=False, mode=FILE_MODE)
        self._users = users
