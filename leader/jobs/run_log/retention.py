"""Trimming a table in fair shares.

The jobs that take most room lose their oldest rows first, so that frequent jobs cannot evict rare ones. 500
minutely jobs make 720,000 runs a day, more than the log stores. If the oldest rows of all jobs went first, a
nightly backup would be evicted within a day. A job's failures have a share of their own.
"""

import os
from bisect import bisect_right
from pathlib import Path

from leader.base.immutable import immutable
from leader.base.validators import require_timestamp_ms
from leader.jobs.run_log.database import Connection, small_disk_bytes

MAX_FILE_BYTES = 63 * 2**20
"""Trimming follows a write, so this leaves room below the documented 64 MiB."""
KEPT_FRACTION = 0.98
"""A table is trimmed to this part of its limit, since each trim scans it."""
ANY_JOB = ""
"""The share that remembers the trims of jobs of which no row is left."""
_TRIM_MARK = "SELECT ifnull(max(trimmed_ms), 0) FROM shares"


@immutable
class FairShareTable:
    """A table with the columns `job`, `is_failure`, `tick_ms` and `size`. `key` sorts it oldest first.

    Triggers keep each share's total size, because grouping all rows would write large temporary files.
    """

    name: str
    key: tuple[str, ...]

    @property
    def schema(self) -> str:
        """The statements that create the shares, after the table."""
        subtract = (
            "UPDATE shares SET size = size - old.size WHERE (job, is_failure) = (old.job, old.is_failure);"
        )
        add = """
            INSERT OR IGNORE INTO shares VALUES(new.job, new.is_failure, 0, 0);
            UPDATE shares SET size = size + new.size WHERE (job, is_failure) = (new.job, new.is_failure);
        """
        return f"""
            CREATE TABLE shares(job, is_failure, size, trimmed_ms, PRIMARY KEY(job, is_failure))
                WITHOUT ROWID;
            INSERT INTO shares VALUES('{ANY_JOB}', 1, 0, 0);
            CREATE TRIGGER count_insert AFTER INSERT ON {self.name} BEGIN {add} END;
            CREATE TRIGGER count_update AFTER UPDATE ON {self.name} BEGIN {subtract} {add} END;
            CREATE TRIGGER count_delete AFTER DELETE ON {self.name} BEGIN {subtract} END;
        """

    def trim(self, db: Connection, max_size: int | None = None) -> bool:
        """Delete rows if the file is full, or if the sizes add up to more than `max_size`.

        Return whether that was the case.
        """
        usage = max(_used_bytes(db) / _max_file_bytes(db), _total_size(db) / max_size if max_size else 0)
        if usage <= 1:
            return False
        total = _total_size(db)
        budget = int(total * KEPT_FRACTION / usage)
        share = bisect_right(range(1, budget), budget, key=lambda limit: _total_size(db, limit))
        surplus = total - budget
        # No job is trimmed below its share, so large rows may leave a surplus.
        while (surplus := self._delete_oldest(db, share, surplus)) > 0 and share:
            share //= 2
        drop_empty_shares(db)
        return True

    def _delete_oldest(self, db: Connection, share: int, surplus: int) -> int:
        """Delete the oldest rows without which a job still has `share`. Return what is left of `surplus`."""
        table, key, values = self.name, ", ".join(self.key), ", ".join("?" * len(self.key))
        is_spare = f"""
            (SELECT size FROM shares WHERE job = {table}.job AND is_failure = {table}.is_failure) - size >= ?
        """
        select = f"SELECT job, is_failure, tick_ms, size, {key} FROM {table} WHERE {is_spare} ORDER BY {key}"
        # The cursor reads one row ahead, so the condition must be checked again.
        delete = f"DELETE FROM {table} WHERE ({key}) = ({values}) AND {is_spare}"
        for job, is_failure, tick_ms, size, *row_key in db.execute(select, (share,)):
            if db.execute(delete, (*row_key, share)).rowcount:
                mark_trimmed(db, job, tick_ms, is_failure=is_failure)
                surplus -= size
            if surplus <= 0:
                break
        return surplus


def mark_trimmed(db: Connection, job: str, tick_ms: int, *, is_failure: bool) -> None:
    """Record that a share lacks rows up to this time."""
    db.execute(
        "UPDATE shares SET trimmed_ms = max(trimmed_ms, ?) WHERE job = ? AND is_failure = ?",
        (tick_ms, job, is_failure),
    )


def last_trimmed_ms(db: Connection, job_pattern: str, *, only_failures: bool = False) -> int:
    """Return the time of the newest row that was trimmed from the jobs that match a GLOB pattern, or 0."""
    query = f"{_TRIM_MARK} WHERE (job GLOB ? OR job = ?) AND is_failure >= ?"
    return require_timestamp_ms(db.execute(query, (job_pattern, ANY_JOB, only_failures)).fetchone()[0])


def drop_empty_shares(db: Connection) -> None:
    """Forget the jobs without rows, or ever new job names would fill the file."""
    (tick_ms,) = db.execute(f"{_TRIM_MARK} WHERE size = 0").fetchone()
    mark_trimmed(db, ANY_JOB, tick_ms, is_failure=True)
    db.execute("DELETE FROM shares WHERE size = 0 AND job != ?", (ANY_JOB,))


def _total_size(db: Connection, max_share: int = 2**62) -> int:
    return int(db.execute("SELECT total(min(size, ?)) FROM shares", (max_share,)).fetchone()[0])


def _max_file_bytes(db: Connection) -> int:
    # The name is read as bytes, because a path need not be valid UTF-8.
    (file,) = db.execute("SELECT CAST(file AS BLOB) FROM pragma_database_list").fetchone()
    return small_disk_bytes(Path(os.fsdecode(file)).parent) // 8 or MAX_FILE_BYTES


def _used_bytes(db: Connection) -> int:
    names = "page_count", "freelist_count", "page_size"
    pages, free_pages, page_bytes = (int(db.execute(f"PRAGMA {name}").fetchone()[0]) for name in names)
    return (pages - free_pages) * page_bytes
