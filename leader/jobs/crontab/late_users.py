"""Detect users who were created only after cron had read a crontab that names them.

No file records when a user was created. /etc/passwd- contains the state before the last change, so only the
users of that change are detected.
"""

import os
from pathlib import Path

from leader.base.durations import MILLISECOND_NS, MINUTE_MS

RELOAD_MARGIN_MS = 5_000
"""The time that cron may take, after the start of a minute, to read the changed crontabs."""


def last_absence_ms(root: Path, user: str) -> int:
    """Return a time at which a local user did not exist yet, or 0 if none is known."""
    current, backup = root / "etc/passwd", root / "etc/passwd-"
    try:
        if _lists_user(backup, user) or not _lists_user(current, user):
            return 0
        # The earlier time counts: an editor changes the file without a backup, and a copy has a new ctime.
        return min(backup.stat().st_ctime_ns, current.stat().st_mtime_ns) // MILLISECOND_NS
    except OSError:
        return 0


def loaded_by_ms(crontab: os.stat_result, cron_started_ms: int) -> int:
    """Return the time by which the running cron has read the current version of a crontab."""
    changed_ms = crontab.st_ctime_ns // MILLISECOND_NS
    if changed_ms < cron_started_ms:
        return cron_started_ms + RELOAD_MARGIN_MS
    return changed_ms - changed_ms % MINUTE_MS + MINUTE_MS + RELOAD_MARGIN_MS


def _lists_user(passwd: Path, user: str) -> bool:
    prefix = os.fsencode(f"{user}:")
    with passwd.open("rb") as lines:
        return any(line.startswith(prefix) for line in lines)
