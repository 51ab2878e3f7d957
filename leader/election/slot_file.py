"""Atomic in-place updates of a small file that contains two versions of its text.

Each write overwrites the older slot. Renaming a new file would cost a journalling file system two commits
of several milliseconds; overwriting costs at most one flush and works on a full disk. Each slot has a
sequence number and a checksum, so a torn write leaves the other one valid. Source: fdatasync(2).
"""

import errno
import os
import zlib
from pathlib import Path

from leader.base.files import MAX_STATE_FILE_BYTES, open_regular_file, read_limited, replace
from leader.base.immutable import immutable

BLOCK_BYTES = 4096
"""The file system block size. A slot is one or more blocks."""

SLOTS = 2


@immutable
class _DoubleBufferedFileState:
    """The write state of a file that contains two alternating copies (slots) of its content.

    It consists of the file's identity, the size of one slot and the sequence number of the latest write.
    """

    device: int
    inode: int
    slot_bytes: int
    newest: int
    """The sequence number of the current text. Its slot is this number modulo two."""


class DoubleBufferedFile:
    """A single-writer file updated atomically by alternating between two checksummed slots.

    With `durably`, writes survive a machine crash.
    """

    def __init__(self, path: Path, *, durably: bool) -> None:
        self._path = path
        self._durably = durably
        self._state: _DoubleBufferedFileState | None = None

    def read(self) -> str:
        """Return the newest valid copy of the text, of which the file contains two.

        If no valid copy is found, as in a plain text file, return the file's whole content.

        Raises:
            OSError: the file is missing, unreadable or too large.
            UnicodeDecodeError: the file is not text.
        """
        content = read_limited(self._path, MAX_STATE_FILE_BYTES)
        slot_bytes = len(content) // SLOTS
        slots = [content[index * slot_bytes : (index + 1) * slot_bytes] for index in range(SLOTS)]
        texts = dict(filter(None, map(_parse_slot, slots)))
        if not texts or slot_bytes % BLOCK_BYTES:
            return content.decode()
        newest = max(texts)
        self._state = self._stat(slot_bytes, newest)
        return texts[newest]

    def write(self, text: str) -> None:
        """Replace the stored text atomically.

        Raises:
            OSError: the write failed; the previous text remains valid.
        """
        state = self._state
        if state is None or not self._try_overwrite(state, text):
            self._state = None
            self._state = self._recreate(text)

    def _try_overwrite(self, state: _DoubleBufferedFileState, text: str) -> bool:
        """Write `text` over the older of the two copies in the file.

        Return False if the text does not fit, or if the file was deleted or replaced. After a partial write,
        the next write targets the same copy, so that the other one stays valid.
        """
        number = state.newest + 1
        slot = _encode_slot(number, text, state.slot_bytes)
        if slot is None:
            return False
        try:
            descriptor = open_regular_file(self._path, os.O_WRONLY)
        except FileNotFoundError:
            return False
        try:
            status = os.fstat(descriptor)
            is_same_file = (status.st_dev, status.st_ino) == (state.device, state.inode)
            if not is_same_file or status.st_size != SLOTS * state.slot_bytes:
                return False
            if os.pwrite(descriptor, slot, number % SLOTS * state.slot_bytes) < len(slot):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(self._path))
            if self._durably:
                os.fdatasync(descriptor)
        finally:
            os.close(descriptor)
        self._state = _DoubleBufferedFileState(state.device, state.inode, state.slot_bytes, number)
        return True

    def _recreate(self, text: str) -> _DoubleBufferedFileState:
        """Replace the file with one that has room for two copies of `text`, and return its state.

        The second slot is blank, so the sequence numbers can start from 0 again.
        """
        slot_bytes = BLOCK_BYTES
        while (slot := _encode_slot(0, text, slot_bytes)) is None:
            slot_bytes += BLOCK_BYTES
        blank = b" " * (slot_bytes - 1) + b"\n"
        replace(self._path, (slot + blank).decode(), durably=self._durably)
        return self._stat(slot_bytes, 0)

    def _stat(self, slot_bytes: int, newest: int) -> _DoubleBufferedFileState:
        status = self._path.stat()
        return _DoubleBufferedFileState(status.st_dev, status.st_ino, slot_bytes, newest)


def _encode_slot(number: int, text: str, slot_bytes: int) -> bytes | None:
    """Encode `text` with its sequence number and a checksum, padded with spaces to `slot_bytes`.

    Return None if it does not fit.
    """
    line = f"{number} {_checksum(number, text):08x} {text}".encode()
    return line.ljust(slot_bytes - 1) + b"\n" if len(line) < slot_bytes else None


def _parse_slot(slot: bytes) -> tuple[int, str] | None:
    """Parse one of the two copies in a double-buffered file.

    Return its sequence number and text, or None if it is corrupt.
    """
    try:
        number, checksum, text = slot.decode().rstrip().split(" ", 2)
        is_valid = int(checksum, 16) == _checksum(int(number), text)
    except ValueError:
        return None
    return (int(number), text) if is_valid else None


def _checksum(number: int, text: str) -> int:
    return zlib.crc32(f"{number} {text}".encode())
