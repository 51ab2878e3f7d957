"""What an administrator or another program may do to a file of a running agent."""

import os
from pathlib import Path


def empty(path: Path) -> None:
    """Act like `truncate -s 0`."""
    os.truncate(path, 0)


def cut(path: Path) -> None:
    """Keep only the first line."""
    os.truncate(path, path.read_bytes().index(b"\n") + 1)


def swap(path: Path) -> None:
    """Move another file of the same size into its place."""
    other = path.with_name("other")
    other.write_bytes(b"\n" * path.stat().st_size)
    other.replace(path)


FOREIGN_CHANGES = (empty, cut, swap, Path.unlink)
