"""Decide whether cron rejects a crontab because of a symbolic or hard link."""

import os
import stat
from pathlib import Path

from leader.cron.dialects import CronDialect
from leader.cron.ownership import SYSTEM, crontab_owner


def link_problem(name: str, status: os.stat_result, cron: CronDialect, root: Path) -> str:
    """Return why cron rejects the links of the crontab `name` below `root`, or "" if it accepts them.

    `status` describes the file itself, after following symbolic links.
    """
    owner = crontab_owner(name)
    if owner is None:
        return ""  # a draft, which is not installed yet
    is_spooled = owner is not SYSTEM
    if status.st_nlink > 1 and (cron.checks_spool_hard_links if is_spooled else cron.checks_system_links):
        return f"it has {status.st_nlink} hard links"
    try:
        link = (root / name.lstrip("/")).lstat()
    except OSError:
        return ""  # it was removed after it was read
    if not stat.S_ISLNK(link.st_mode):
        return ""
    if is_spooled:
        return "" if cron.follows_spool_symlinks else "it is a symbolic link"
    is_foreign = link.st_uid not in (0, root.stat().st_uid)
    return "it is a symbolic link that root does not own" if cron.checks_system_links and is_foreign else ""
