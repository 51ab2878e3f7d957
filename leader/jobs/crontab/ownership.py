"""Decide whose a crontab is.

Only a file's location decides, as it does for cron. A guess from the content would let any user write `root`
after the schedule in their own crontab, and have root's launcher start that line.
"""

from leader.base.immutable import immutable
from leader.model.inventory import is_system_crontab

CRON_SPOOLS = ("/var/spool/cron/crontabs", "/var/spool/cron", "/var/spool/cron/tabs", "/etc/crontabs")
"""The directories of users' crontabs on Debian, Red Hat, SUSE and Alpine."""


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
    if is_system_crontab(path):
        return SYSTEM
    return CrontabOwner(name) if directory in CRON_SPOOLS else None


def crontab_user(path: str) -> str:
    """Return the user whose own crontab is at this path, or "" for any other file."""
    owner = crontab_owner(path)
    return owner.user if owner else ""
