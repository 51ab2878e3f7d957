"""A state file ends up with the newest state, despite a slow or failing disk."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from leader.base import state_file
from leader.base.state_file import StateFile
from tests.support.polling import eventually, until
from tests.support.slow_disk import BlockedReplace

MAX_BYTES = 10_000


class SavedCounter:
    """A number and its file, which exists only while the number is not 0."""

    def __init__(self, path: Path) -> None:
        self.path, self.count = path, 0
        self.file = StateFile(path, self._encode, self._decode, max_bytes=MAX_BYTES, durably=False)

    def _encode(self) -> str:
        return f'{{"count": {self.count}}}' if self.count else ""

    def _decode(self, saved: dict[str, int]) -> int:
        return int(saved["count"])

    def saved_count(self) -> int | None:
        """Return the number that a restarted agent would load."""
        return SavedCounter(self.path).file.load()


@pytest.fixture
async def counter(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[SavedCounter]:
    """A counter whose file is saved in the background."""
    monkeypatch.setattr(state_file, "SAVE_INTERVAL_S", 0.01)
    counter = SavedCounter(tmp_path / "counter.json")
    saving = asyncio.create_task(counter.file.run())
    yield counter
    saving.cancel()


async def test_file_follows_the_state_and_is_removed_when_empty(counter, caplog):
    """A missing file is normal, and is not logged."""
    for count, saved in ((1, 1), (2, 2), (0, None)):
        counter.count = count
        counter.file.flush()
        assert counter.saved_count() == saved
    assert (counter.path.exists(), caplog.messages) == (False, [])


async def test_unchanged_state_is_not_written_again(counter):
    """Some callers flush at every heartbeat."""
    counter.path.write_text('{"count": 1}')
    inode = counter.path.stat().st_ino
    counter.count = counter.file.load()
    counter.file.flush()
    assert counter.path.stat().st_ino == inode


@pytest.mark.parametrize(
    "content",
    [b"", b"\xff", b"[]", b"{}", b'{"count": 1e999}', b"[" * MAX_BYTES, b'{"count": 1}' + b" " * MAX_BYTES],
    ids=["empty", "not UTF-8", "wrong type", "missing key", "overflow", "too deep", "too large"],
)
async def test_damaged_file_is_ignored_with_a_warning(counter, caplog, content):
    """The agent must start regardless."""
    counter.path.write_bytes(content)
    assert counter.file.load() is None
    assert str(counter.path) in caplog.text


async def test_failed_write_is_retried_without_another_change(counter, caplog):
    """A directory is in the way of the temporary file. The series of failures is logged once."""
    obstacle = counter.path.with_suffix(".new")
    obstacle.mkdir()
    counter.count = 1
    counter.file.save_soon()
    await eventually(lambda: caplog.messages)
    counter.file.flush()
    obstacle.rmdir()
    await eventually(lambda: counter.saved_count() == 1)
    assert len(caplog.messages) == 1


async def test_slow_background_write_does_not_replace_the_flushed_state(counter, monkeypatch):
    """The flush gives up waiting, so the background thread must write the newer state."""
    monkeypatch.setattr(state_file, "replace", disk := BlockedReplace())
    monkeypatch.setattr(state_file, "FLUSH_TIMEOUT_S", 0.01)
    counter.count = 1
    counter.file.save_soon()
    await eventually(disk.started.is_set)
    counter.count = 2
    counter.file.flush()
    disk.released.set()
    # The event loop stays blocked, as in an agent that is exiting.
    until(lambda: disk.finished.is_set() and counter.saved_count() == 2, "the newer state is saved")
