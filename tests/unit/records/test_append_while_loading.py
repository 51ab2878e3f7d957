"""Appending to the file of shared records while it is being loaded."""

import asyncio
from pathlib import Path

from leader.records.file import READ_CHUNK_BYTES, ReplicatedRecordDiskCopy
from tests.unit.records.test_file import as_lines, record


async def test_torn_last_line_is_no_damage_after_append_while_loading(tmp_path: Path) -> None:
    """The append puts the torn line in the middle of the file, before the reader gets there."""
    path = tmp_path / "records"
    saved = [record(str(number)) for number in range(READ_CHUNK_BYTES // 10)]
    path.write_text(as_lines(*saved) + "notes/torn 0001")
    file = ReplicatedRecordDiskCopy(path, list)
    loading = file.load()
    assert next(loading) is None  # the first chunk has been read

    writer = asyncio.create_task(file.run())
    file.add(record("new"))
    await file.flush()
    writer.cancel()
    assert path.read_text().endswith(as_lines(record("new")))

    loaded = list(filter(None, loading))
    assert file.problem == ""
    assert loaded == saved
