"""Each job's daily totals, in `runs-CLUSTER.db`. They outlast the trimmed runs. Each function blocks.

A job's day has up to two rows, and the one with more runs is shown:

- The *counted* row follows the rows of this log.
- The *copied* row comes from a peer, or from the file in which 0.10 and older releases kept the totals.

Adding the two would count runs twice. Suppose that a job ran 1,440 times on Monday, and web1 has trimmed all
but 400 of those runs. A new node copies web1's total of 1,440, and then also counts the 400 rows.
"""

import json
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Annotated, NamedTuple

from msgspec import Meta

from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.codec import Count, JobKeyText, decode_row
from leader.base.durations import DAY_MS
from leader.base.files import open_regular_file
from leader.base.logs import log
from leader.base.validators import MAX_EXACT_INTEGER
from leader.jobs.history.records import decode_run
from leader.jobs.run_log.database import Connection
from leader.jobs.run_log.logged_run import SHOWN_STATE
from leader.model.job_status import TREND_DAYS, JobDayView
from leader.model.runs import ENDED

MAX_STORED_DAYS = TREND_DAYS + 5
"""The spare days take the runs that a wrong clock has dated, which would otherwise evict real days."""
MAX_FILE_LINES, MAX_LINE_CHARS = 2 * MAX_JOBS, 16_000
type DayKey = tuple[Count, Annotated[str, Meta(pattern=r"\A[!-~]*\Z")]]
"""A row's day and job. The table is sorted by it, so the job "" comes before all others."""


class DayTotals(NamedTuple):
    """A job's runs that were due on one day. Rows are stored and sent by field position."""

    day: Count
    """The UTC day, counted from 1970."""
    job: JobKeyText
    done: Count = 0
    failed: Count = 0
    missed: Count = 0
    total_ms: Count = 0
    """The durations are those of the done and the ended runs."""
    max_ms: Count = 0
    ended: Count = 0

    def view(self) -> JobDayView:
        """Return the day for display."""
        timed = self.done + self.ended
        mean_ms, max_ms = (self.total_ms // timed, self.max_ms) if timed else (None, None)
        return JobDayView(self.day * DAY_MS, self.done, self.failed, self.missed, mean_ms, max_ms, self.ended)


_COLUMNS = ", ".join(DayTotals._fields)
_RUN_COUNT = "(done + failed + missed + ended)"
# With the day first, a flush writes only the last pages.
SCHEMA = f"CREATE TABLE days({_COLUMNS}, is_copied, PRIMARY KEY(day, job, is_copied)) WITHOUT ROWID;"


def count(db: Connection, sign: int, condition: str, *values: object) -> None:
    """Add the logged runs that meet an SQL condition to their days, or subtract them if `sign` is -1."""
    duration_ms = "iif(state = 'done', duration_ms, 0)"
    db.execute(
        f"""
        INSERT INTO days SELECT
            tick_ms / {DAY_MS}, job, {sign} * ({SHOWN_STATE} = 'done'),
            {sign} * (is_failure AND state != 'missed'), {sign} * (state = 'missed'),
            {sign} * {duration_ms}, {duration_ms}, {sign} * ({SHOWN_STATE} = 'ended'), FALSE
        FROM runs WHERE (state = 'done' OR is_failure) AND {condition}
        ON CONFLICT DO UPDATE SET
            done = done + excluded.done, failed = failed + excluded.failed, missed = missed + excluded.missed,
            total_ms = min(total_ms + excluded.total_ms, {MAX_EXACT_INTEGER}),
            max_ms = max(max_ms, excluded.max_ms), ended = ended + excluded.ended
        """,
        values,
    )


def add_copied(db: Connection, days: Iterable[DayTotals]) -> None:
    """Store those totals that have more runs than this log knows of. Repeating this changes nothing."""
    known = f"SELECT ifnull(max({_RUN_COUNT}), 0) FROM days WHERE day = ? AND job = ?"
    for day in days:
        if day.done + day.failed + day.missed + day.ended > db.execute(known, day[:2]).fetchone()[0]:
            db.execute(f"REPLACE INTO days VALUES({'?, ' * len(day)}TRUE)", day)


def drop_old_days(db: Connection) -> None:
    """Keep the last days that have runs. They are limited by number, so a clock step cannot erase them."""
    oldest = "SELECT DISTINCT day FROM days WHERE day <= ? ORDER BY day DESC LIMIT 1 OFFSET ?"
    db.execute(f"DELETE FROM days WHERE day < ({oldest})", (clock.wall_ms() // DAY_MS, MAX_STORED_DAYS - 1))


def drop_unlogged_jobs(db: Connection) -> None:
    """Forget the jobs of which no run is left, or ever new job names would fill the file."""
    db.execute("DELETE FROM days WHERE job NOT IN (SELECT job FROM shares)")


def trend(db: Connection, job: str, now_ms: int) -> tuple[JobDayView, ...]:
    """Return those of the last `TREND_DAYS` days on which `job:election` has runs, oldest first."""
    today = now_ms // DAY_MS
    days = _select(db, "job = ? AND day > ? AND day <= ?", job, today - TREND_DAYS, today)
    return tuple(day.view() for day in days)


def export(db: Connection, after: DayKey, until_day: int, limit: int) -> list[DayTotals]:
    """Return the next totals of all jobs for a peer, oldest first and without `until_day`."""
    return list(islice(_select(db, "(day, job) > (?, ?) AND day < ?", *after, until_day), limit))


def _select(db: Connection, condition: str, *values: object) -> Iterator[DayTotals]:
    # SQLite takes the other columns from the row that has the maximum. The counted row wins a tie: it knows
    # if a late run has replaced a miss since the copy was made.
    query = f"""
        SELECT {_COLUMNS}, max(2 * {_RUN_COUNT} - is_copied) FROM days
        WHERE {condition} AND {_RUN_COUNT} > 0 GROUP BY day, job ORDER BY day, job
    """
    for day, job, *numbers in db.execute(query, values):
        # A number is negative after subtracting a run that was never added, such as one that 0.10 logged.
        yield decode_row(DayTotals, (day, job, *(max(0, number) for number in numbers)))


def import_trend_file(db: Connection, path: Path) -> None:
    """Move the totals of `trends-CLUSTER.tsv` into the log. After a crash, this is simply repeated."""
    try:
        with db, os.fdopen(open_regular_file(path, os.O_RDONLY), encoding="ascii", errors="replace") as file:
            for line in islice(iter(partial(file.readline, MAX_LINE_CHARS), ""), MAX_FILE_LINES):
                with suppress(ValueError, TypeError, LookupError, RecursionError):  # a damaged line
                    add_copied(db, _decode_line(line))
        db.execute("PRAGMA wal_checkpoint").fetchall()  # a commit alone does not sync the disk
        path.unlink()
    except FileNotFoundError:
        pass
    except OSError as error:
        log.warning("the job trends in %s cannot be imported: %s", path, error.strerror)


def _decode_line(line: str) -> list[DayTotals]:
    """Decode `job:election`, a tab, and a JSON array that begins with the job's days and its last runs."""
    job, _, text = line.partition("\t")
    rows, runs, *_ = json.loads(text)
    days = [decode_row(DayTotals, (day, job, *numbers)) for day, *numbers in rows]
    # The file has the runs of an `is-leader` line as done, although any of them may have failed.
    if any(decode_run(run).shown_state == ENDED for run in runs):
        return [day._replace(done=0, ended=day.done) for day in days]
    return days
