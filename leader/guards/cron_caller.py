"""What /proc shows about the caller of a guard: whether it is cron, and the text of the crontab line."""

import os

CRON_NAMES = (b"cron", b"crond", b"busybox")
"""The process names of Debian's cron, cronie and BusyBox, as in `packaging/bin/leader`."""


def calling_line() -> bytes:
    """Return the command that the parent process runs as `sh -c COMMAND`, or nothing for any other parent."""
    match read_file(f"/proc/{os.getppid()}/cmdline").split(b"\0"):
        case [_, b"-c", text, _]:
            return text
    return b""


def is_called_by_cron() -> bool:
    """Return whether cron has started this guard, directly or through the shell of a line that names it."""
    name, grandparent = _name_and_parent(os.getppid())
    if name not in CRON_NAMES and b"leader" in calling_line():
        name, _ = _name_and_parent(grandparent)
    return name in CRON_NAMES


def _name_and_parent(pid: int) -> tuple[bytes, int]:
    """Parse `PID (NAME) STATE PARENT …`. A process that is gone or hidden has no name."""
    head, _, fields = read_file(f"/proc/{pid}/stat").rpartition(b") ")
    return (head.partition(b"(")[2], int(fields.split()[1])) if head else (b"", 0)


def read_file(path: str) -> bytes:
    """Return a file's content, or nothing if it cannot be read."""
    try:
        with open(path, "rb") as file:  # noqa: PTH123 - pathlib is slow to import
            return file.read()
    except OSError:
        return b""
