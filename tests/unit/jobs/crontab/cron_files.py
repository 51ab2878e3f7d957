"""The files of an installed cron daemon, below a test's root directory."""

from collections.abc import Mapping
from pathlib import Path

DEBIAN_BINARY = {"usr/sbin/cron": "\0this crontab file will be ignored\0"}


def install(root: Path, files: Mapping[str, str]) -> Path:
    """Write files below `root`, and return it."""
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root
