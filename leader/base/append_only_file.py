"""A file of lines that its owner appends to, and now and then rewrites from memory.

Appending assumes that the file still has all earlier lines. That is wrong once someone has deleted, replaced
or truncated it, for example to free up space. The owner would lose those lines at its next start, so it must
ask `is_changed`, and then rewrite the file. All methods block, and raise OSError.
"""

import os
from collections.abc import Iterable
from pathlib import Path
from typing import BinaryIO, NamedTuple

from leader.base.files import MODE, open_regular_file, replace


class _FileState(NamedTuple):
    inode: int
    size: int


class AppendOnlyFile:
    """Reads and writes the file, and remembers how it has left it. Only one thread may write at a time."""

    def __init__(self, path: Path, mode: int | None = None) -> None:
        self._path, self._mode = path, mode
        self._expected: _FileState | None = None

    def open_for_reading(self) -> BinaryIO:
        """Open the file, and accept its current content as the owner's."""
        self._expected = self._read_state()
        return os.fdopen(open_regular_file(self._path, os.O_RDONLY), "rb")

    def is_changed(self) -> bool:
        """Return whether the file is not as the last read or write has left it."""
        return self._read_state() != self._expected

    def append(self, lines: Iterable[str], *, durably: bool) -> None:
        """Add lines, each with its line break."""
        descriptor = open_regular_file(self._path, os.O_RDWR | os.O_CREAT | os.O_APPEND, self._mode or MODE)
        with os.fdopen(descriptor, "ab") as file:
            size, written = file.tell(), 0
            if size > 0 and os.pread(descriptor, 1, size - 1) != b"\n":
                written += file.write(b"\n")  # otherwise a torn line would also corrupt the first new one
            written += sum(file.write(line.encode()) for line in lines)
            file.flush()
            if durably:
                os.fsync(descriptor)
            before = self._expected or _FileState(os.fstat(descriptor).st_ino, 0)
        # The size is computed, since the actual one would hide a truncation during this write.
        self._expected = before._replace(size=before.size + written)

    def rewrite(self, lines: Iterable[str]) -> int:
        """Replace the content atomically and durably with these ASCII lines, and return its size."""
        size = 0

        def count(line: str) -> str:
            nonlocal size
            size += len(line)
            return line

        replace(self._path, map(count, lines), durably=True, mode=self._mode)
        self._expected = _FileState(self._path.lstat().st_ino, size)
        return size

    def _read_state(self) -> _FileState | None:
        try:
            status = self._path.lstat()
        except FileNotFoundError:
            return None
        return _FileState(status.st_ino, status.st_size)
