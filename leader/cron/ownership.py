"""Decide whose a crontab is.

Only a file's location decides, as it does for cron. A guess from the content would let any user write `root`
after the schedule in their own crontab, and have root's launcher start that line.
"""

from pathlib import Path

from leader.base.immutable import immutable
from leader.base.paths import CRON_D, CRON_SPOOLS, SYSTEM_CRONTAB


@immutable
class CrontabOwner:
    """The user who runs all lines of a crontab. It is empty for a system crontab, whose lines name one."""

    user: str


SYSTEM = CrontabOwner("")


def crontab_owner(path: str) -> CrontabOwner | None:
    """Return `SYSTEM` or the user whose crontab is at this absolute path, or None if no cron reads it.

    The path is not normalized, so one that leaves its directory through `..` belongs to nobody.
    """
    directory, _, name = path.rpartition("/")
    if name in ("", ".", ".."):
        return None
    if path == SYSTEM_CRONTAB or directory == CRON_D:
        return SYSTEM
    return CrontabOwner(name) if directory in CRON_SPOOLS else None


def crontab_user(path: str) -> str:
    """Return the user whose own crontab is at this path, or "" for any other file."""
    owner = crontab_owner(path)
    return owner.user if owner else ""


def system_uids(root: Path) -> set[int]:
    """Return the users who may own a system crontab below `root`."""
    return {0, root.stat().st_uid}
