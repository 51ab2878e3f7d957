"""A short text is written in place, over the older of a file's two slots."""

import errno
import os
from pathlib import Path

import pytest

from leader.election.slot_file import BLOCK_BYTES, DoubleBufferedFile


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """Return the path of the file."""
    return tmp_path / "file"


def file_with(path: Path, *texts: str) -> DoubleBufferedFile:
    """Write these texts in order, and return the file object."""
    slots = DoubleBufferedFile(path, durably=True)
    for text in texts:
        slots.write(text)
    return slots


def corrupt(path: Path, text: str) -> None:
    """Overwrite this text in the file with zeros, as a torn write would."""
    content = path.read_bytes()
    at = content.index(text.encode())
    path.write_bytes(content[:at] + b"\0" * len(text) + content[at + len(text) :])


def raise_io_error(*_: object) -> int:
    """Fail like a broken disk."""
    raise OSError(errno.EIO, os.strerror(errno.EIO))


@pytest.mark.parametrize("count", [1, 2, 3, 4])
def test_double_buffered_file_reads_last_written_text(path: Path, count: int) -> None:
    """This holds in the writing process and in the next one, which continues from there."""
    texts = [f"text {number}" for number in range(count)]
    assert file_with(path, *texts).read() == texts[-1]
    slots = DoubleBufferedFile(path, durably=True)
    assert slots.read() == texts[-1]
    slots.write("next")
    assert DoubleBufferedFile(path, durably=True).read() == "next"


def test_double_buffered_file_is_written_in_place(path: Path) -> None:
    """So no new file or directory entry has to be synced."""
    slots = file_with(path, "first")
    before = path.stat()
    for number in range(5):
        slots.write(f"text {number}")
    after = path.stat()
    assert (after.st_ino, after.st_size) == (before.st_ino, before.st_size)
    assert [one.name for one in path.parent.iterdir()] == ["file"]


def test_torn_write_leaves_previous_text_readable(path: Path) -> None:
    """The newer slot is corrupt, so the older one is read. The next write overwrites the corrupt slot."""
    file_with(path, "one", "two", "three")
    corrupt(path, "three")
    slots = DoubleBufferedFile(path, durably=True)
    assert slots.read() == "two"
    slots.write("four")
    corrupt(path, "two")
    assert DoubleBufferedFile(path, durably=True).read() == "four"


def test_write_after_failed_write_reuses_the_same_slot(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Both writes go to the older slot, so the newer one is never touched."""
    slots = file_with(path, "one", "two")
    with monkeypatch.context() as patched, pytest.raises(OSError, match="Input/output error"):
        patched.setattr(os, "fdatasync", raise_io_error)
        slots.write("three")
    slots.write("four")
    corrupt(path, "four")
    assert DoubleBufferedFile(path, durably=True).read() == "two"


def test_partial_write_raises_and_keeps_previous_text(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """This happens when the disk is full."""
    slots = file_with(path, "one")
    with monkeypatch.context() as patched, pytest.raises(OSError, match="No space left"):
        patched.setattr(os, "pwrite", lambda *_: 5)
        slots.write("two")
    assert DoubleBufferedFile(path, durably=True).read() == "one"


def test_non_durable_write_does_not_sync(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The next reader still sees the text, as with a durable write."""
    for sync in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, sync, raise_io_error)
    slots = DoubleBufferedFile(path, durably=False)
    for number in range(3):
        slots.write(f"text {number}")
        assert DoubleBufferedFile(path, durably=False).read() == f"text {number}"


@pytest.mark.parametrize("other", ["", "something else", " " * 2 * BLOCK_BYTES])
def test_write_replaces_file_in_foreign_format(path: Path, other: str) -> None:
    """A file in another format is never written in place, whatever its size."""
    slots = file_with(path, "one", "two")
    path.unlink()
    path.write_text(other)
    slots.write("three")
    assert DoubleBufferedFile(path, durably=True).read() == "three"


def test_write_recreates_deleted_file(path: Path) -> None:
    """The new file contains the latest text."""
    slots = file_with(path, "one")
    path.unlink()
    slots.write("two")
    assert DoubleBufferedFile(path, durably=True).read() == "two"


def test_text_larger_than_its_slot_grows_the_file(path: Path) -> None:
    """Later writes are in place again."""
    long = "x" * 2 * BLOCK_BYTES
    slots = file_with(path, "one", long)
    assert DoubleBufferedFile(path, durably=True).read() == long
    inode = path.stat().st_ino
    slots.write(long + "y")
    assert DoubleBufferedFile(path, durably=True).read() == long + "y"
    assert path.stat().st_ino == inode


@pytest.mark.parametrize("content", ["", "{}", '{"c": {"e": 7}}', "x" * 2 * BLOCK_BYTES])
def test_file_in_foreign_format_is_read_verbatim(path: Path, content: str) -> None:
    """The caller decides whether the content is valid."""
    path.write_text(content)
    assert DoubleBufferedFile(path, durably=True).read() == content


def test_write_replaces_a_file_that_another_writer_has_put_there(path: Path) -> None:
    """That file has the same size, and higher sequence numbers that would hide a write in place."""
    slots, other = file_with(path, "one"), path.with_name("backup")
    file_with(other, "a", "b", "c")
    other.rename(path)
    slots.write("two")
    assert DoubleBufferedFile(path, durably=True).read() == "two"


def test_truncated_file_is_not_read_as_an_older_text_and_is_replaced_by_the_next_write(path: Path) -> None:
    """The first slot is intact, but the newer text is lost. An old term must not pass for the highest."""
    slots = file_with(path, "one", "two")
    os.truncate(path, BLOCK_BYTES)
    assert DoubleBufferedFile(path, durably=True).read() == path.read_text()
    slots.write("three")
    assert DoubleBufferedFile(path, durably=True).read() == "three"


@pytest.mark.parametrize(("spare_bytes", "blocks"), [(1, 2), (0, 4)])
def test_slot_has_room_for_its_header_text_and_newline(path: Path, spare_bytes: int, blocks: int) -> None:
    """The header is the sequence number and the checksum."""
    text = "x" * (BLOCK_BYTES - len("0 01234567 ") - spare_bytes)
    assert file_with(path, text).read() == text
    assert path.stat().st_size == blocks * BLOCK_BYTES


def test_write_in_place_closes_the_file(path: Path) -> None:
    """An agent writes it at every change of leader."""
    file_with(path, "one", "two")
    assert path not in {descriptor.resolve() for descriptor in Path("/proc/self/fd").iterdir()}
