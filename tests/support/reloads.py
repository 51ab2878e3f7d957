"""Scans of real files for the versions that cron may not have reloaded."""

import os
from pathlib import Path

from leader.base.clock import wall_ms
from leader.jobs.crontab.dialects import CronDialect
from leader.jobs.inventory.reload_tracker import CronProcess, CronReloadTracker
from leader.jobs.inventory.version_reader import read_versions
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.schedule import UTC, TimeZone

FIXED_MTIME = 946_684_800, 946_684_800


class ReloadScans:
    """A tracker whose scans take each file's whole text for one guarded line."""

    def __init__(self, root: Path, cron: CronDialect) -> None:
        self.root, self.cron = root, cron
        self.tracker = CronReloadTracker(None)
        self.process: CronProcess | None = None

    def unloaded(self, zone: TimeZone = UTC) -> set[str]:
        """Scan the files, and return the paths of the findings."""
        versions = read_versions(self.root, self.cron, uses_localtime=True)
        paths = {name: self.root / name.lstrip("/") for name in versions.files if "cron" in name}
        lines = tuple(
            GuardedCrontabLine(path.read_text(), file=name, zone=zone)
            for name, path in paths.items()
            if os.path.isfile(path)  # noqa: PTH113 - returns False for a loop of links
        )
        inventory = self.tracker.update(CrontabInventory(lines, zone), versions, self.process, wall_ms())
        return {finding.file for finding in inventory.findings}


def swap_link(link: Path, target: str) -> None:
    """Replace a symbolic link atomically."""
    staged = link.with_name("staged-link")
    staged.symlink_to(target)
    staged.replace(link)
