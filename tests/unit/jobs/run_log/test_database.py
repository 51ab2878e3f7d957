"""The log's SQLite file under faults."""

import threading
from pathlib import Path

import pytest

from leader.jobs.run_log import database
from leader.jobs.run_log.database import LogBusyError, LogDatabase, LogUnavailableError
from tests.support.polling import WAIT_TIMEOUT_S, eventually


def insert(db) -> None:
    """Add a row."""
    db.execute("INSERT INTO rows VALUES(1)")


def count(db) -> int:
    """Return the number of rows."""
    return db.execute("SELECT count(*) FROM rows").fetchone()[0]


@pytest.fixture
async def file(tmp_path):
    """Provide an open file with one row."""
    file = LogDatabase(tmp_path / "log.db", "CREATE TABLE rows(value);")
    await file.call(insert)
    yield file
    file._disconnect()


def replace_with_copy(path: Path) -> None:
    """Replace a database with one of the same size, which lacks the rows in the write-ahead log."""
    copy = path.with_name("copy")
    copy.write_bytes(path.read_bytes())
    copy.replace(path)


@pytest.mark.parametrize(
    ("change", "kept_rows"),
    [
        pytest.param(Path.unlink, 0, id="deleted"),
        pytest.param(replace_with_copy, 0, id="replaced"),
        pytest.param(lambda path: Path(f"{path}-wal").unlink(), 1, id="wal-deleted"),
        pytest.param(lambda path: Path(f"{path}-wal").write_bytes(b""), 0, id="wal-truncated"),
    ],
)
async def test_change_by_another_program_is_reported_once_and_later_rows_persist(file, change, kept_rows):
    """The error tells the caller that earlier rows may be gone."""
    change(file.path)
    with pytest.raises(LogBusyError, match="changed by another program"):
        await file.call(insert)
    await file.call(insert)
    file._disconnect()
    assert await file.call(count) == kept_rows + 1


async def test_deletion_during_a_transaction_is_reported_by_the_next(file):
    """The files do not change between the two."""
    await file.call(lambda _db: file.path.unlink())
    with pytest.raises(LogBusyError, match="was deleted"):
        await file.call(count)


async def test_damaged_file_is_set_aside(file):
    """An empty one takes its place."""
    file._disconnect()
    file.path.write_text("no database")
    with pytest.raises(LogBusyError, match="was damaged"):
        await file.call(count)
    assert await file.call(count) == 0
    assert file.path.with_suffix(".db.damaged").read_text() == "no database"


async def test_low_disk_space_stops_writes_but_not_reads(file, monkeypatch):
    """Only a successful write clears the problem."""
    with monkeypatch.context() as patch:
        patch.setattr(database, "MIN_FREE_MIB", 2**40)
        with pytest.raises(LogUnavailableError, match="logging has stopped"):
            await file.call(insert, needs_space=True)
        assert await file.call(count) == 1
        assert file.problem
    await file.call(insert, needs_space=True)
    assert not file.problem


async def test_hung_transaction_times_out_and_none_queues_behind_it(file, monkeypatch):
    """The refused write never happens."""
    released = threading.Event()
    with monkeypatch.context() as patch:
        patch.setattr(database, "TIMEOUT_S", 0)
        for function in (lambda _db: released.wait(WAIT_TIMEOUT_S), insert):
            with pytest.raises(LogBusyError, match="the disk does not respond"):
                await file.call(function)
    released.set()
    await eventually(file._transaction.done)
    assert await file.call(count) == 1


async def test_last_write_is_done_before_the_exit(file, monkeypatch):
    """The process ends right afterwards, and so would a thread that nobody waits for."""
    monkeypatch.setattr(database, "CLOSE_TIMEOUT_S", WAIT_TIMEOUT_S)
    done = []

    def insert_slowly(db):
        threading.Event().wait(0.02)
        done.append(insert(db))

    file.write_before_exit(insert_slowly)
    assert done
    assert await file.call(count) == 2
