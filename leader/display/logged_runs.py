"""The tables of logged runs, and the notes on runs that may be missing from them.

Scripts read the piped table by position, so new columns are only appended, and no cell has spaces.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, replace

from leader.base.clock import utc_iso
from leader.base.sanitize import name_argument, printable
from leader.base.sentence import Sentence
from leader.display.formatting import DEFAULT_ELECTION, cell, short_duration
from leader.display.job_list import (
    NARROW_NODE_CHARS,
    SKIPPED_STATES,
    command_column,
    describe_state,
    node_cell,
    state_cell,
)
from leader.display.local_time import brief_local_time, local_time
from leader.display.short_names import ShortNames
from leader.display.table import EMPTY_VALUE, StyledText, TableColumn, TableData, TableRow
from leader.model.annotations import AnnotationReport
from leader.model.gap import late_delay_ms
from leader.model.job_status import JobRunNotes, JobRunSummary, JobStatus
from leader.model.run_log import ListedRun, RunListing, short_run_id
from leader.model.runs import ENDED, MAX_STORED_RUNS, JobKey, RunState

MAX_NAMED_GAPS = 3
RESULT_VERBS: dict[str, str] = {
    RunState.DONE: "succeeded",
    ENDED: "ended",
    RunState.FAILED: "failed",
    RunState.RUNNING: "is running",
}
LOGGED_RUN_COLUMNS = (
    TableColumn("RUN"),
    TableColumn("STARTED", has_narrow_form=True),
    TableColumn("RESULT", piped_title="STATE"),
    TableColumn("NODE", rank=1, min_width=NARROW_NODE_CHARS),
    TableColumn("TOOK", rank=2, is_duration=True),
    TableColumn("CODE", rank=3),
    TableColumn("ATTEMPTS", rank=6),
    TableColumn("MANUAL", rank=7),
    TableColumn("LATE", rank=7, is_duration=True),
    TableColumn("CAUSE", rank=4),
    TableColumn("ELECTION", rank=8, implied_value=DEFAULT_ELECTION),
)


def logged_run_table(
    listing: RunListing,
    annotations: AnnotationReport | None = None,
    node_names: ShortNames | None = None,
    commands: Mapping[JobKey, str] | None = None,
) -> TableData:
    """Build the table of runs. A pipe gets exact names, and must get no `commands`: they add a column."""
    annotations, node_names = annotations or AnnotationReport(), node_names or ShortNames()
    waiting_for = {run_id: job for each in annotations.waits for run_id, job in each.waiting_for.items()}
    # JOB and COMMAND go after the first two columns, RUN and STARTED, in the titles and in each row.
    job_columns = [TableColumn("JOB", min_width=20), *([command_column(rank=4)] if commands else [])]
    table = TableData(*LOGGED_RUN_COLUMNS[:2], *job_columns, *LOGGED_RUN_COLUMNS[2:])
    for run in listing.runs:
        run_id, started, *others = run_row(run, listing.now_ms, waiting_for, node_names)
        name = cell(annotations.shown_name(run.job))._replace(piped_text=printable(run.job))
        command = [cell(commands.get((run.job, run.election), ""), "dim")] if commands else []
        table.add_row(run_id, started, name, *command, *others)
    return table


def run_row(run: ListedRun, now_ms: int, waiting_for: Mapping[str, str], node_names: ShortNames) -> TableRow:
    """Return the cells of `LOGGED_RUN_COLUMNS`. A plus sign marks the elapsed time of an active run."""
    late_ms = run.started_ms - run.tick_ms  # the tick is the time at which the run was due
    elapsed = short_duration(max(0, now_ms - run.started_ms))
    running_for = StyledText(f"{elapsed}+", piped_text=elapsed)
    run_id, brief_time = cell(short_run_id(run.id)), brief_local_time(run.started_ms, now_ms)
    return (
        # Each job numbers its skips from 1, and they have no output to ask for.
        StyledText(EMPTY_VALUE, piped_text=run_id.text) if run.state in SKIPPED_STATES else run_id,
        StyledText(local_time(run.started_ms), piped_text=utc_iso(run.started_ms), narrow_text=brief_time),
        state_cell(run, waiting_for),
        node_cell(node_names, "" if run.state == RunState.MISSED else run.node),  # no node has started it
        running_for if run.state == RunState.RUNNING else cell(short_duration(run.duration_ms)),
        cell("" if run.code is None else str(run.code)),
        cell(str(run.attempts) if run.attempts > 1 else ""),
        cell("yes" if run.manual else ""),
        cell(short_duration(late_ms) if late_ms else ""),
        cell(run.stop_cause),
        cell(run.election),
    )


def describe_run(name: str, run: JobRunSummary) -> str:
    """Describe a run's result, node and time."""
    verb = RESULT_VERBS.get(run.state, f"was {describe_state(run, {})}")
    code = f" with exit code {run.code}" if run.state == RunState.FAILED else ""
    duration = "" if run.duration_ms is None else f" after {short_duration(run.duration_ms)}"
    started = utc_iso(run.started_ms)
    return Sentence(t"{name} {verb} on {run.node:node}{code}{duration} (started {started:time})")


def runs_of_job(job: JobStatus, notes: JobRunNotes, logged: Iterable[ListedRun]) -> list[ListedRun]:
    """Return the runs for a screen about one job, newest first, and without its name and election.

    The history adds the last success and failure however old they are, and stands in for a log that is down.
    """
    runs = {
        (run.started_ms, run.id): replace(run, job="", election="")
        for run in logged
        if run.election == job.election
    }
    for run in job.runs:
        runs[run.started_ms, run.id] = ListedRun(
            **asdict(run),
            job="",
            election="",
            tick_ms=run.started_ms - (late_delay_ms(run.id) or 0),
            attempts=notes.attempts.get(run.id, 1),
            stop_cause=notes.stop_causes.get(run.id, ""),
        )
    return sorted(runs.values(), key=lambda run: -run.started_ms)


def job_listing_note(job: str, listing: RunListing | None) -> str:
    """Say which runs a screen about one job lacks. `listing` is None if the log cannot be read."""
    if listing is None:
        return "the run log is not available, so only recent runs are listed"
    older = [f"older runs: leader job runs --limit 0 {name_argument(job)}"] if listing.next_cursor else []
    return printable("; ".join([*listing_notes(listing), *older]))


def log_start_ms(listing: RunListing) -> int | None:
    """Return when the log begins, or None if the listing does not reach back that far."""
    return next((gap.until_ms for gap in listing.gaps if not gap.since_ms), None)


def listing_notes(listing: RunListing, *, may_predate_log: bool = False) -> Iterator[str]:
    """Yield the reasons why a listing may lack runs.

    Every log has a beginning, but a new cluster has no runs before it. A new log takes over each job's recent
    history, so a run from before the beginning shows that the job is older than the log. A filter can hide
    such runs: its caller then passes `may_predate_log`.
    """
    gaps = [gap for gap in listing.gaps if gap.since_ms]  # the gap from 0 is the time before the log begins
    for gap in gaps[-MAX_NAMED_GAPS:]:
        period = f"from {local_time(gap.since_ms)} to {local_time(gap.until_ms)}"
        yield f"the log has a gap: runs {period} may be missing"
    if len(gaps) > MAX_NAMED_GAPS:
        yield "the log has earlier gaps too: --json lists them"
    start_ms = log_start_ms(listing)
    if start_ms and (may_predate_log or any(run.tick_ms < start_ms for run in listing.runs)):
        yield f"the log begins at {local_time(start_ms)}: earlier runs may be missing"
    if _may_lack_misses(listing.runs):
        yield f"more runs may have been missed: after an outage, each job's last {MAX_STORED_RUNS} are logged"
    if listing.trimmed_ms:
        yield f"some runs up to {local_time(listing.trimmed_ms)} were trimmed"
    if listing.is_copying:
        yield "runs are still being copied from the other nodes"
    if listing.storage_problem:
        yield listing.storage_problem


def _may_lack_misses(runs: Iterable[ListedRun]) -> bool:
    """Return whether a job has as many misses in a row as are recorded after an outage."""
    in_a_row = Counter[JobKey]()
    for run in runs:
        key = run.job, run.election
        if run.state == RunState.MISSED:
            in_a_row[key] += 1
        elif not run.manual:  # a forced run does not show that the outage was over
            in_a_row[key] = 0
        if in_a_row[key] >= MAX_STORED_RUNS - 1:  # a late start may have replaced the last miss
            return True
    return False
