"""The log's SQLite file under faults."""

import asyncio
import sys
import threading
from pathlib import Path

import pytest

from leader.jobs.run_log import database
from leader.jobs.run_log.database import SCHEMA_VERSION, LogBusyError, LogDatabase, LogUnavailableError
from tests.support.polling import WAIT_TIMEOUT_S, eventually

SCHEMA, MIB = "CREATE TABLE rows(value);", 2**20


def insert(db) -> None:
    """Add a row."""
    db.execute("INSERT INTO rows VALUES(1)")


def count(db) -> int:
    """Return the number of rows."""
    return db.execute("SELECT count(*) FROM rows").fetchone()[0]


@pytest.fixture
async def file(tmp_path):
    """Provide an open file with one row."""
    file = LogDatabase(tmp_path / "log.db", SCHEMA)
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


def pragma(name: str):
    """Return a transaction that reads a setting."""
    return lambda db: db.execute(f"PRAGMA {name}").fetchone()[0]


async def test_new_file_is_private_locked_and_migrated(tmp_path):
    """It may contain secrets that jobs have printed."""
    file = LogDatabase(tmp_path / "log.db", SCHEMA, insert)
    assert [await file.call(count), await file.call(pragma("locking_mode"))] == [1, "exclusive"]
    assert file.path.stat().st_mode & 0o777 == 0o600
    file._disconnect()


async def test_file_of_a_newer_version_is_left_alone_with_one_warning(file, caplog):
    """An upgrade can use it again."""
    await file.call(lambda db: db.execute(f"PRAGMA user_version = {SCHEMA_VERSION + 1}"))
    file._disconnect()
    for _ in range(2):
        with pytest.raises(LogUnavailableError, match="from a newer version"):
            await file.call(insert)
    assert (list(file.path.parent.iterdir()), len(caplog.records)) == ([file.path], 1)


async def test_locked_file_is_not_set_aside_and_is_usable_once_its_owner_closes_it(file):
    """That happens when the feature restarts."""
    successor = LogDatabase(file.path, SCHEMA)
    with pytest.raises(LogUnavailableError, match="cannot be used: database is locked"):
        await successor.call(count)
    file.close()
    with pytest.raises(LogBusyError, match="the run log restarts"):
        await file.call(count)
    await eventually(lambda: not file._connection and not file._connection_lock.locked())
    assert await successor.call(count) == 1
    successor._disconnect()


async def test_failure_of_an_abandoned_transaction_reaches_the_next_caller(file):
    """That caller would otherwise rely on rows that were never written."""

    def fail(_db):
        raise OSError(5, "Input/output error")

    abandoned = asyncio.create_task(file.call(fail))
    await asyncio.sleep(0)
    abandoned.cancel()
    with pytest.raises(LogUnavailableError, match="cannot be used: Input/output error"):
        await file.call(count)


async def test_python_without_sqlite_only_lacks_the_log(tmp_path, monkeypatch):
    """The agent must still run."""
    monkeypatch.setitem(sys.modules, "sqlite3", None)
    with pytest.raises(LogUnavailableError, match="Python lacks its module sqlite3"):
        await LogDatabase(tmp_path / "log.db", SCHEMA).call(count)


@pytest.mark.parametrize(
    ("total_mib", "min_free_mib", "wal_mib", "checkpoint_pages"),
    [(16, 4, 1, 256), (256, 64, 4, 1000), (257, 256, 4, 1000)],
)
async def test_limits_are_fractions_of_a_small_disk(
    tmp_path, disk, total_mib, min_free_mib, wal_mib, checkpoint_pages
):
    """Below the minimum, not even a read creates the file. SQLite's default checkpoint is at 1000 pages."""
    file = LogDatabase(tmp_path / "log.db", SCHEMA)
    disk.total, disk.free = total_mib * MIB, min_free_mib * MIB - 1
    with pytest.raises(LogUnavailableError, match=f"less than {min_free_mib} MiB free"):
        await file.call(count)
    disk.free += 1
    limits = [await file.call(pragma(name)) for name in ("journal_size_limit", "wal_autocheckpoint")]
    assert limits == [wal_mib * MIB, checkpoint_pages]
    file._disconnect()


async def test_last_write_is_skipped_on_a_low_disk(file, disk):
    """The term file needs the space."""
    disk.free = 0
    file.write_before_exit(insert)
    assert await file.call(count) == 1
