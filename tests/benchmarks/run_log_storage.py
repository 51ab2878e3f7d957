"""Fill the run log's two files with 30 days of runs, and report their sizes and what they keep.

The agent's own code writes and trims them, in one transaction for each minute. There are minutely jobs, of
whose runs 1 % fail, and an hourly and a daily job. To save time, minutely successes are generated only for
the end of the period.
"""

import asyncio
import random
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

from leader.base.clock import wall_ms
from leader.base.durations import DAY_MS, MINUTE_MS
from leader.jobs.run_log import output_table, run_table
from leader.jobs.run_log.coverage import Period
from leader.jobs.run_log.database import Connection, LogDatabase
from leader.jobs.run_log.logged_run import LoggedRun
from leader.jobs.run_log.output_table import OutputChunk, OutputClaim, OutputKey
from leader.model.gap import DEFAULT_GAP_MS
from leader.model.output_chunks import OutputEnd
from tests.benchmarks.rows import OWN, Figure, report_row

MINUTES = 30 * 24 * 60
MAX_FILE_MIB = 64
OUTPUT = b"x" * 999 + b"\n"
MINUTELY_SUCCESSES = "job GLOB 'report-*' AND NOT is_failure"
GENERATED_OUTPUTS, GENERATED_RUNS = 60_000, run_table.MAX_RUNS * 11 // 10
"""The number of minutely successes for each file. Both are more than the file holds."""
RANDOM = random.Random(1)


def create_run(job: str, minute_ms: int, *, fails: bool = False) -> LoggedRun:
    """Return a row with values of realistic sizes."""
    tick_ms, duration_ms = minute_ms + RANDOM.randrange(3000), RANDOM.randrange(9000)
    run = LoggedRun(
        tick_ms, f"{job}:default", RANDOM.randbytes(16).hex(), "failed" if fails else "done", "web1"
    )
    return run._replace(
        term=4610,
        duration_ms=duration_ms,
        code=int(fails),
        gap_ms=DEFAULT_GAP_MS,
        changed_ms=tick_ms + duration_ms,
    )


def runs_by_minute(jobs: int, max_successes: int, end_ms: int) -> Iterator[list[LoggedRun]]:
    """Generate each minute's runs, oldest first."""
    for age in range(MINUTES, 0, -1):
        minute_ms, failing = end_ms - age * MINUTE_MS, range(age % 100, jobs, 100)
        numbers = range(jobs) if age * jobs <= max_successes else failing
        runs = [create_run(f"report-{number:06}", minute_ms, fails=number in failing) for number in numbers]
        yield runs + [
            create_run(job, minute_ms) for job, every in (("hourly", 60), ("daily", 1440)) if age % every == 0
        ]


def add_outputs(db: Connection, runs: list[LoggedRun]) -> None:
    """Store the claim and the output of each run."""
    for run in runs:
        key = OutputKey(run.job, run.id)
        output_table.add_runs(db, [OutputClaim(key, "deploy", run.tick_ms)], [key] if run.code else [])
        output_table.add_chunk(db, key, "deploy", OutputChunk(1, 0, OUTPUT, OutputEnd.RUN), run.tick_ms)


def size_mib(path: Path, *suffixes: str) -> float:
    """Return the size of a file, together with those that have these suffixes."""
    files = (Path(f"{path}{suffix}") for suffix in ("", *suffixes))
    return sum(file.stat().st_size for file in files if file.exists()) / 2**20


def count_rows(path: Path, table: str) -> int:
    """Return the number of rows in a file that no agent has open."""
    with closing(sqlite3.connect(path)) as db:
        return db.execute(f"SELECT count(*) FROM {table}").fetchone()[0]  # noqa: S608 - a constant


def kept_days(db: Connection, end_ms: int) -> float:
    """Return the days for which the successes of every minutely job are complete."""
    query = f"SELECT max(trimmed_ms) FROM shares WHERE {MINUTELY_SUCCESSES}"  # noqa: S608 - a constant
    return min(end_ms - db.execute(query).fetchone()[0], MINUTES * MINUTE_MS) / DAY_MS


def fill(database: LogDatabase, table: str, add: Callable[..., None], jobs: int, max_successes: int) -> None:
    """Write all runs, and report the file's size and what it keeps."""
    end_ms = wall_ms()
    # The connection has the agent's settings. A thread for each transaction would only add time.
    with closing(asyncio.run(database.call(lambda db: db))) as db:
        for runs in filter(None, runs_by_minute(jobs, max_successes, end_ms)):
            with db:
                add(db, runs)
        days = kept_days(db, end_ms)
    figures = (
        Figure("file", size_mib(database.path), "MiB", most=MAX_FILE_MIB),
        Figure("minutely", days, "days"),
    )
    report_row(
        f"{table} of {jobs} minutely jobs", OWN, figures, f"the last {max_successes:,} minutely successes"
    )


def create_full_logs(directory: Path, jobs: int) -> None:
    """Create and measure the files `runs` and `output` in a new directory."""
    directory.mkdir()
    runs, outputs = (
        LogDatabase(directory / "runs", run_table.SCHEMA),
        LogDatabase(directory / "output", output_table.SCHEMA),
    )
    fill(outputs, "outputs", add_outputs, jobs, GENERATED_OUTPUTS)
    fill(runs, "runs", run_table.add, jobs, GENERATED_RUNS)


def top_up(path: Path) -> None:
    """Fill a run log to its last row, so that the next run causes a trim, and mark it as complete."""
    now_ms, missing = wall_ms(), run_table.MAX_RUNS - count_rows(path, "runs")
    with closing(sqlite3.connect(path)) as db, db:
        run_table.add(db, (create_run("filler", now_ms - MINUTE_MS) for _ in range(missing)))
        run_table.write_coverage(db, [Period(now_ms - MINUTES * MINUTE_MS, now_ms)])
