"""The format and the queries of `output-CLUSTER.db`: chunks of output by position. Each function blocks."""

import zlib
from collections.abc import Iterable
from typing import NamedTuple

from leader.base.validators import require_int, require_string
from leader.jobs.run_log.database import Connection
from leader.jobs.run_log.retention import FairShareTable, drop_empty_shares
from leader.model.job_history import JOB_EXPIRY_MS
from leader.model.output_chunks import LOG_HEAD_BYTES, LOG_TAIL_BYTES, MAX_CHUNK_BYTES, OutputEnd
from leader.model.output_deletions import OutputDeletions, is_output_deleted

MAX_AGE_MS = JOB_EXPIRY_MS
_RUN_BYTES, _CHUNK_BYTES = 150, 40
"""The room that a row takes without its data, so that silent jobs count too."""
_TABLE = FairShareTable("outputs", ("number",))
SCHEMA = f"""
    CREATE TABLE outputs(
        number INTEGER PRIMARY KEY, job, id, owner, tick_ms,
        is_failure DEFAULT 0, size DEFAULT {_RUN_BYTES}, unlogged DEFAULT '', UNIQUE(id, job)
    );
    CREATE TABLE chunks(output INTEGER, attempt, position, stored_ms, ending, data);
    CREATE INDEX chunks_in_order ON chunks(output, attempt, position);
    CREATE TRIGGER delete_chunks AFTER DELETE ON outputs
        BEGIN DELETE FROM chunks WHERE output = old.number; END;
    {_TABLE.schema}
"""
_IN_ATTEMPT = "FROM chunks WHERE output = ? AND attempt = ?"


class OutputKey(NamedTuple):
    """A run's `job:election`, and its ID."""

    job: str
    id: str


class OutputClaim(NamedTuple):
    """A run whose output is logged, the user who claimed it, and the time of that."""

    key: OutputKey
    owner: str
    at_ms: int


class OutputChunk(NamedTuple):
    """What a guard posts; see `model/output_chunks.py`."""

    attempt: int
    position: int
    data: bytes
    end: str = ""
    unlogged: str = ""


class StoredOutput(NamedTuple):
    """Consecutive bytes of an attempt's output, and what else is known about the attempt."""

    owner: str
    unlogged: str
    position: int
    data: bytes
    has_more: bool
    end: str
    """An `OutputEnd`, once the attempt's last chunk is stored."""
    updated_ms: int
    next_attempt_ms: int | None
    """When the first chunk of a later attempt was stored."""

    @property
    def has_next_attempt(self) -> bool:
        """Whether the run was retried after this attempt."""
        return self.end == OutputEnd.ATTEMPT or self.next_attempt_ms is not None


def add_runs(db: Connection, claims: Iterable[OutputClaim], failures: Iterable[OutputKey] = ()) -> None:
    """Record who owns new runs, and which runs have failed. A repeated claim changes no owner."""
    db.executemany(
        "INSERT OR IGNORE INTO outputs(job, id, owner, tick_ms) VALUES(?, ?, ?, ?)",
        ((*key, owner, at_ms) for key, owner, at_ms in claims),
    )
    db.executemany("UPDATE outputs SET is_failure = 1 WHERE job = ? AND id = ? AND NOT is_failure", failures)
    _TABLE.trim(db)


def add_chunk(db: Connection, key: OutputKey, user: str, chunk: OutputChunk, now_ms: int) -> bool:
    """Append what is new in a chunk. Return False unless `user` owns the run."""
    found = db.execute(
        "SELECT number FROM outputs WHERE job = ? AND id = ? AND owner = ?", (*key, user)
    ).fetchone()
    if found is None:
        return False
    attempt = found[0], chunk.attempt
    stored_bytes, end, _ = _last_chunk(db, attempt)
    if end:
        return True
    position = max(chunk.position, stored_bytes)
    data = chunk.data[position - chunk.position :]
    # No row straddles the end of the head, so that the middle can be dropped exactly.
    head = data[: max(0, LOG_HEAD_BYTES - position)]
    rows = [(position, "", head), (position + len(head), chunk.end, data[len(head) :])]
    added = 0
    for start, ending, part in [(position, chunk.end, data)] if head in (b"", data) else rows:
        if part or ending:
            db.execute("INSERT INTO chunks VALUES(?, ?, ?, ?, ?, ?)", (*attempt, start, now_ms, ending, part))
            added += len(part) + _CHUNK_BYTES
    if added:
        added -= _drop_middle(db, attempt, position + len(data) - LOG_TAIL_BYTES)
    db.execute(
        "UPDATE outputs SET size = size + ?, unlogged = max(unlogged, ?) WHERE number = ?",
        (added, chunk.unlogged, *found),
    )
    _TABLE.trim(db)
    return True


def _drop_middle(db: Connection, attempt: tuple[int, int], tail_position: int) -> int:
    """Delete the bytes between the head and the tail, and return the room that they took."""
    query = f"SELECT rowid, position, data {_IN_ATTEMPT} AND position >= ? AND position < ?"
    freed = 0
    for row, position, data in db.execute(query, (*attempt, LOG_HEAD_BYTES, tail_position)).fetchall():
        if kept := data[tail_position - position :]:
            db.execute("UPDATE chunks SET position = ?, data = ? WHERE rowid = ?", (tail_position, kept, row))
            freed += len(data) - len(kept)
        else:
            db.execute("DELETE FROM chunks WHERE rowid = ?", (row,))
            freed += len(data) + _CHUNK_BYTES
    return freed


def _last_chunk(db: Connection, attempt: tuple[int, int]) -> tuple[int, str, int]:
    """Return where an attempt's stored output ends, its `OutputEnd` if any, and when it last grew."""
    query = f"SELECT position + length(data), ending, stored_ms {_IN_ATTEMPT} ORDER BY position DESC LIMIT 1"
    size, end, stored_ms = db.execute(query, attempt).fetchone() or (0, "", 0)
    return require_int(size), require_string(end), require_int(stored_ms)


def read(db: Connection, key: OutputKey, attempt: int, position: int, max_bytes: int) -> StoredOutput | None:
    """Return the next stored bytes from `position` on, or None if the run has no entry."""
    found = db.execute("SELECT number, owner, unlogged FROM outputs WHERE job = ? AND id = ?", key).fetchone()
    if found is None:
        return None
    number, owner, unlogged = found
    size, end, updated_ms = _last_chunk(db, (number, attempt))
    query = f"SELECT position, data {_IN_ATTEMPT} AND position > ? ORDER BY position"
    page = b""
    for start, data in db.execute(query, (number, attempt, position - MAX_CHUNK_BYTES)):
        if not page:
            position = max(position, require_int(start))
        if start > position + len(page) or len(page) == max_bytes:
            break
        page = (page + data[position + len(page) - start :])[:max_bytes]
    query = "SELECT stored_ms FROM chunks WHERE output = ? AND attempt > ? ORDER BY attempt, position LIMIT 1"
    later = db.execute(query, (number, attempt)).fetchone()
    return StoredOutput(
        owner=require_string(owner),
        unlogged=require_string(unlogged),
        position=position,
        data=page,
        has_more=position + len(page) < size,
        end=end,
        updated_ms=updated_ms,
        next_attempt_ms=require_int(later[0]) if later else None,
    )


def expire(db: Connection, before_ms: int) -> None:
    """Delete the output of the runs that were claimed before this time."""
    if db.execute("DELETE FROM outputs WHERE tick_ms < ?", (before_ms,)).rowcount:
        drop_empty_shares(db)
        db.commit()
        # On a quiet node, old copies of the deleted pages would stay in the write-ahead log for months.
        db.execute("PRAGMA wal_checkpoint(TRUNCATE)")


def erase(db: Connection, deletions: OutputDeletions, now_ms: int, *, in_place: bool) -> None:
    """Remove every byte of deleted output from the file and from its write-ahead log.

    Deleting the rows is not enough, even with `secure_delete`: when SQLite moves a row to another page, a
    copy can stay in the unused part of the old one. So the file is rebuilt, also if the rows were trimmed
    earlier. Its header then gets a checksum of the deletions, so that not every start rebuilds it again.

    With `in_place`, the rebuild has no journal. It then needs no free space, but a crash damages the file.
    """

    def is_deleted(job: object, run_id: str, claimed_ms: int) -> bool:
        # A date in the future is from a clock that was wrong, so the run may precede any deletion.
        return is_output_deleted(
            deletions, require_string(job), run_id, 0 if claimed_ms > now_ms else claimed_ms
        )

    rows = db.execute("SELECT number, job, id, tick_ms FROM outputs")
    numbers = [(number,) for number, *run in rows if is_deleted(*run)]
    times = sorted((key, deletion.at_ms) for key, deletion in deletions.items())
    checksum = zlib.crc32(repr(times).encode()) // 2  # the header has a signed 32-bit number
    if numbers or db.execute("PRAGMA application_id").fetchone() != (checksum,):
        if in_place:
            db.execute("PRAGMA journal_mode = OFF")
        db.execute("PRAGMA application_id = 0")
        db.executemany("DELETE FROM outputs WHERE number = ?", numbers)
        drop_empty_shares(db)
        db.executescript(f"VACUUM; PRAGMA application_id = {checksum}; PRAGMA journal_mode = WAL;")
        db.execute("PRAGMA shrink_memory")  # the cache would keep the memory of the rebuild allocated
    db.execute("PRAGMA wal_checkpoint(TRUNCATE)")
