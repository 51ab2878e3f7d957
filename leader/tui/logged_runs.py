"""The table of `leader job runs`, and the notes on runs that may be missing from it.

Scripts read the piped table by position, so new columns are only appended, and no cell has spaces.
"""

import time
from collections.abc import Iterator

from leader.base.clock import MAX_WALL_MS, utc_iso
from leader.base.durations import SECOND_MS
from leader.model.run_log import RunListing, short_run_id
from leader.model.runs import RunState
from leader.tui.formatting import cell, short_duration
from leader.tui.job_list import STATE_STYLES
from leader.tui.table import TableColumn, TableData

MAX_NAMED_GAPS = 3


def logged_run_table(listing: RunListing, *, is_terminal: bool) -> TableData:
    """Build the table of runs. A terminal gets local times, and no column that says nothing."""
    table = TableData(
        TableColumn("RUN"),
        TableColumn("STARTED"),
        TableColumn("JOB", min_width=12),
        TableColumn("STATE"),
        TableColumn("NODE", rank=4, min_width=8),
        TableColumn("TOOK", rank=2),
        TableColumn("CODE", rank=1),
        TableColumn("ATTEMPTS", rank=5),
        TableColumn("MANUAL", rank=6),
        TableColumn("LATE", rank=6),
        TableColumn("CAUSE", rank=3),
        TableColumn("ELECTION", rank=7),
    )
    shows_elections = not is_terminal or any(run.election != "default" for run in listing.runs)
    for run in listing.runs:
        is_running, late_ms = run.state == RunState.RUNNING, run.started_ms - run.tick_ms
        duration_ms = max(0, listing.now_ms - run.started_ms) if is_running else run.duration_ms
        table.add_row(
            cell(short_run_id(run.id)),
            cell(local_time(run.started_ms) if is_terminal else utc_iso(run.started_ms)),
            cell(run.job),
            cell(run.state, STATE_STYLES.get(run.state, "")),
            cell("" if run.state == RunState.MISSED else run.node),
            cell(short_duration(duration_ms)),
            cell("" if run.code is None else str(run.code)),
            cell(str(run.attempts) if run.attempts > 1 else ""),
            cell("yes" if run.manual else ""),
            cell(short_duration(late_ms) if late_ms else ""),
            cell(run.stop_cause),
            cell(run.election if shows_elections else ""),
        )
    return table


def listing_notes(listing: RunListing) -> Iterator[str]:
    """Yield the reasons why a listing may lack runs."""
    gaps = [gap for gap in listing.gaps if gap.since_ms]
    for gap in gaps[-MAX_NAMED_GAPS:]:
        period = f"from {local_time(gap.since_ms)} to {local_time(gap.until_ms)}"
        yield f"the log has a gap: runs {period} may be missing"
    if len(gaps) > MAX_NAMED_GAPS:
        yield "the log has earlier gaps too: --json lists them"
    if len(gaps) < len(listing.gaps):
        yield f"the log begins at {local_time(listing.gaps[0].until_ms)}"
    if listing.trimmed_ms:
        yield f"some runs up to {local_time(listing.trimmed_ms)} were trimmed"
    if listing.is_copying:
        yield "runs are still being copied from the other nodes"
    if listing.storage_problem:
        yield listing.storage_problem


def local_time(wall_ms: int) -> str:
    """Format Unix milliseconds in the local time zone: `2026-01-31 13:00:00 CET`."""
    return time.strftime("%Y-%m-%d %H:%M:%S %Z", time.localtime(min(wall_ms, MAX_WALL_MS) // SECOND_MS))
