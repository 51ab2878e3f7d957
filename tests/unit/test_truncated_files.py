"""A truncated state file gets one warning that names it, and its complete lines are kept."""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from leader.node.history_file import LeadershipHistoryFile
from leader.records.file import ReplicatedRecordDiskCopy
from tests.support.polling import eventually
from tests.unit.records.record_examples import as_lines, record

RECORDS = record("first"), record("second")


def load_history(path: Path) -> int:
    """Return the number of intact entries."""
    return len(LeadershipHistoryFile(path.parent).read())


def load_records(path: Path) -> int:
    """Return the number of intact records."""
    return len(list(filter(None, ReplicatedRecordDiskCopy(path, list).load())))


@pytest.mark.parametrize(
    ("name", "content", "load"),
    [
        ("history.jsonl", '{"term":1}\n{"term":2}\n', load_history),
        ("records-prod.log", as_lines(*RECORDS), load_records),
    ],
    ids=["history", "records"],
)
def test_truncated_file_gets_one_warning_and_keeps_its_complete_lines(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, name: str, content: str, load: Callable[[Path], int]
) -> None:
    """A missing, empty or intact file gets none."""
    path = tmp_path / name
    assert load(path) == 0
    path.touch()
    assert load(path) == 0
    path.write_text(content)
    assert (load(path), caplog.messages) == (2, [])

    os.truncate(path, len(content) - 4)
    assert load(path) == 1
    (message,) = caplog.messages
    assert str(path) in message
    assert "truncated" in message


async def test_truncated_records_file_is_rewritten(tmp_path: Path) -> None:
    """Otherwise each start of an idle agent would repeat the warning."""
    path = tmp_path / "records-prod.log"
    path.write_text(as_lines(*RECORDS)[:-4])
    file = ReplicatedRecordDiskCopy(path, lambda: RECORDS[:1])
    list(file.load())
    writer = asyncio.create_task(file.run())
    try:
        await eventually(lambda: path.read_text() == as_lines(RECORDS[0]))
    finally:
        writer.cancel()
