"""The files that the test's process has open."""

from contextlib import suppress
from pathlib import Path


def open_files(below: Path | str = "") -> list[str]:
    """Return the name of each descriptor's file, if it starts with `below`."""
    names = []
    for link in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):  # the descriptor of the listing itself
            names.append(str(link.readlink()))
    return sorted(name for name in names if name.startswith(str(below)))
