"""`leader job logs`: choosing a run, printing its output, and saying why there is none."""

import json
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, fields
from functools import partial
from itertools import groupby
from typing import NamedTuple

from leader.api.job_control import (
    UnknownJobError,
    fetch_job_output,
    fetch_job_status,
    fetch_output_page,
    fetch_runs,
)
from leader.api.queries import AgentClientBase
from leader.base.sanitize import is_valid_name
from leader.cli.job_argument import NamedJob, name_job
from leader.cli.job_log.reader import POLL_INTERVAL_S, OutputPiece, OutputUnavailableError, RunOutputReader
from leader.cli.output import print_note
from leader.display.logged_runs import describe_run
from leader.errors import LeaderError, Refused, UsageError
from leader.jobs.crontab.job_lines import output_redirections
from leader.model.gap import MAX_OUTPUT_BYTES
from leader.model.job_status import JobOutputView, JobRunSummary, JobStatus
from leader.model.output_chunks import UnloggedOutput
from leader.model.run_log import OutputPage, OutputState, matches_run_id, short_run_id
from leader.model.runs import DISABLED, SKIPPED, RunState

LAST_RUN = "last"
RESULT_POLLS = 4
REPLICATED_NOTE = f"this is at most the last {MAX_OUTPUT_BYTES // 1024} KiB of the last attempt"
NOT_STARTED_STATES = (RunState.MISSED, SKIPPED, DISABLED)


class SelectedRun(NamedTuple):
    """A run, and the job to which it belongs."""

    job: str
    election: str
    run: JobRunSummary


def show_last_failure(agent: AgentClientBase, name: str, election: str | None, *, as_json: bool) -> None:
    """Print the end of the last failure's output, which every node has.

    If there is none, a terminal gets the last run. A pipe gets nothing, because an alert command would
    present a successful run's output as that of the failure.
    """
    try:
        output = fetch_job_output(agent, name, election)
    except Refused:
        if as_json or not sys.stdout.isatty() or not _has_run_without_stored_failure(agent, name, election):
            raise
        show_run_output(agent, name, election, LAST_RUN, follow=False, as_json=False)
        return
    if as_json:
        print(json.dumps(asdict(output)))
        return
    jobs: Sequence[JobStatus] = ()
    with suppress(LeaderError):
        jobs = _fetch_jobs(agent, output.job, output.election)
    named = name_job(agent, name, jobs)
    last = next((it.run for it in _recent_runs(jobs) if it.run.state not in NOT_STARTED_STATES), output.run)
    command = f"`leader job logs --run last {named.argument}`"
    if not output.is_last_failure:
        print_note(f"a later run failed and left no output here: see {command}")
    elif last.id != output.run.id:
        print_note(f"there is a later run: see {command}")
    extent = f"the last {MAX_OUTPUT_BYTES // 1024} KiB of its output:" if output.truncated else "its output:"
    # The record does not say whether the guard has left out standard output.
    page, silence = OutputPage(OutputState.COMPLETE), "it printed nothing to standard error"
    summary = extent if output.text else _explain_silence(jobs, output.run.node, page, silence)
    print_note(describe_run(named.shown, output.run) + f"; {summary}")
    if output.text:
        print(output.text.removesuffix("\n"))


def show_run_output(
    agent: AgentClientBase,
    name: str,
    election: str | None,
    run_id: str | None,
    *,
    follow: bool,
    as_json: bool,
) -> None:
    """Print a run's output from the log of its node. Without `run_id`, a running run is preferred.

    Raises:
        LeaderError: the job or run is unknown, or its output cannot be read.
    """
    if follow and as_json:
        raise UsageError("--json prints one document, so it cannot follow a run: leave out one of them")
    jobs = _fetch_jobs(agent, name, election)
    named = name_job(agent, name, jobs)
    selected = _select_run(agent, named, election, jobs, run_id)
    is_running = selected.run.state == RunState.RUNNING
    # A run on a node that is restarting is displayed as interrupted, so `follow` applies to any run.
    has_ended = selected.run.duration_ms is not None
    reader = RunOutputReader(partial(fetch_output_page, agent, *selected), follow=follow and not has_ended)
    jobs = [job for job in jobs if job.election == selected.election]
    explain = partial(_explain_silence, jobs, selected.run.node)
    prefix = "nothing is running: " if run_id is None and not is_running else ""
    try:
        if as_json:
            _print_logged_json(selected, reader, explain)
        else:
            _print_text(reader, prefix + describe_run(named.shown, selected.run), explain)
    except OutputUnavailableError as error:
        _show_replicated_end(agent, named, selected, str(error), as_json=as_json)
        return
    if follow and is_running:
        _print_result(agent, named, selected)


def follow_run_output(agent: AgentClientBase, job: JobStatus, run: JobRunSummary) -> Iterator[OutputPiece]:
    """Yield a run's output until it ends, for `leader top`. Errors and the reasons for silence are notes."""
    if run.state in NOT_STARTED_STATES:
        yield OutputPiece(0, note=f"this run did not start ({run.state}), so it has no output")
        return
    selected = SelectedRun(job.job, job.election, run)
    reader = RunOutputReader(
        partial(fetch_output_page, agent, *selected), follow=run.state == RunState.RUNNING
    )
    silence, has_text = "", False
    try:
        for piece in reader.pieces():
            has_text |= bool(piece.text)
            yield piece
            if reader.is_silent and not silence:
                silence = _explain_silence([job], run.node, reader.last_page)
                yield OutputPiece(0, note=silence)
    except LeaderError as error:
        if has_text:
            yield OutputPiece(0, note=f"the rest of the output cannot be read: {error}")
        elif output := _fetch_replicated_end(agent, selected):
            yield from (OutputPiece(0, output.text), OutputPiece(0, note=f"{REPLICATED_NOTE}: {error}"))
        else:
            yield OutputPiece(0, note=f"the output is not available: {error}")
        return
    if has_text and reader.last_page.unlogged:
        reason = _explain_silence([job], run.node, reader.last_page)
        yield OutputPiece(0, note=f"not all output is logged: {reason}")


def _print_text(reader: RunOutputReader, heading: str, explain: Callable[[OutputPage], str]) -> None:
    """Print a heading and the output as it arrives. Notes go to standard error, and each begins a line."""
    summary, is_line_open = "", False
    try:
        for _, text, note in reader.pieces():
            if not summary and (text or note or reader.is_silent):
                summary = explain(reader.last_page) if reader.is_silent else "its output:"
                print_note(heading + f"; {summary}")
            if text or note:
                print("\n" if note and is_line_open else text, end="", flush=True)
                is_line_open = not (note or text.endswith("\n"))
            if note:
                print_note(note)
    except OutputUnavailableError as error:
        if summary:
            raise Refused(f"the rest of the output cannot be read: {error}") from None
        raise
    finally:
        if is_line_open:
            print(flush=True)
    if reader.last_page.unlogged and (reason := explain(reader.last_page)) != summary:
        print_note(f"not all output is logged: {reason}")


def _print_logged_json(
    selected: SelectedRun, reader: RunOutputReader, explain: Callable[[OutputPage], str]
) -> None:
    pieces = list(reader.pieces())
    if reader.is_silent or reader.last_page.unlogged:
        pieces.append(OutputPiece(pieces[-1].attempt, note=explain(reader.last_page)))
    is_complete = reader.last_page.state == OutputState.COMPLETE and not reader.is_incomplete
    _print_json(selected, pieces, truncated=reader.is_truncated, is_complete=is_complete)


def _print_json(
    selected: SelectedRun, pieces: Iterable[OutputPiece], *, truncated: bool, is_complete: bool
) -> None:
    groups = groupby((it for it in pieces if it.text or it.note), lambda piece: (piece.attempt, piece.note))
    parts = [
        OutputPiece(attempt, "".join(it.text for it in group), note) for (attempt, note), group in groups
    ]
    document = {
        "job": selected.job,
        "election": selected.election,
        "run": {field.name: getattr(selected.run, field.name) for field in fields(JobRunSummary)},
        "truncated": truncated,
        "is_complete": is_complete,
        "text": "".join(part.text for part in parts),
        "parts": [part._asdict() for part in parts],
    }
    print(json.dumps(document))


def _fetch_replicated_end(agent: AgentClientBase, selected: SelectedRun) -> JobOutputView | None:
    with suppress(LeaderError):
        output = fetch_job_output(agent, selected.job, selected.election)
        if output.run.id == selected.run.id and output.text:
            return output
    return None


def _show_replicated_end(
    agent: AgentClientBase, named: NamedJob, selected: SelectedRun, reason: str, *, as_json: bool
) -> None:
    """Print the copy that every node has of a job's last failure, or else raise `Refused` with `reason`."""
    output = _fetch_replicated_end(agent, selected)
    if output is None:
        raise Refused(f"the output of run {short_run_id(selected.run.id)} is not available: {reason}")
    note = f"{REPLICATED_NOTE}: {reason}"
    if as_json:
        pieces = OutputPiece(0, note=note), OutputPiece(0, output.text)
        _print_json(selected, pieces, truncated=output.truncated, is_complete=False)
    else:
        print_note(describe_run(named.shown, selected.run) + f"; {note}")
        print(output.text.removesuffix("\n"))


def _print_result(agent: AgentClientBase, named: NamedJob, selected: SelectedRun) -> None:
    """Say how a followed run has ended. Its result may arrive a moment after its output."""
    with suppress(LeaderError):
        for _ in range(RESULT_POLLS):
            runs = _recent_runs(_fetch_jobs(agent, selected.job, selected.election))
            run = next((it.run for it in runs if it.run.id == selected.run.id), selected.run)
            if run.state != RunState.RUNNING:
                print_note(describe_run(named.shown, run))
                return
            time.sleep(POLL_INTERVAL_S)
    print_note(f"the output has ended; for the result, see `leader job runs {named.argument}`")


def _explain_silence(
    jobs: Sequence[JobStatus], node: str, page: OutputPage, silence: str = "it printed nothing"
) -> str:
    """Return why a run on `node` left no output. Only a user who can read its line sees a file's name."""
    if page.unlogged == UnloggedOutput.TERMINAL:
        return "it wrote to a terminal, which is not stored"
    redirections = [output_redirections(job) for job in jobs]
    if targets := [*(found or ()) for found in redirections]:
        return f"its crontab line redirects output to {' and '.join(targets)} on {node}"
    if page.unlogged:
        return f"it is redirected to a file or pipe on {node}, which is not stored"
    if page.state == OutputState.RUNNING:
        silence = "it has printed nothing yet"
    return silence if redirections == [[]] else f"{silence}, or its command redirects the output"


def _fetch_jobs(agent: AgentClientBase, name: str, election: str | None) -> list[JobStatus]:
    try:
        jobs = fetch_job_status(agent, name).jobs
    except UnknownJobError:
        fetch_runs(agent, name, limit=1)  # this raises it again, unless the log still knows the job
        return []
    if election not in (None, *(elections := [job.election for job in jobs])):
        raise UsageError(f"election {election} has no job {name}: it is in {', '.join(elections)}")
    return [job for job in jobs if election in (None, job.election)]


def _has_run_without_stored_failure(agent: AgentClientBase, name: str, election: str | None) -> bool:
    jobs = _fetch_jobs(agent, name, election)
    has_run = any(run.state not in NOT_STARTED_STATES for job in jobs for run in job.runs)
    return has_run and not any(job.has_output for job in jobs)


def _recent_runs(jobs: Sequence[JobStatus]) -> list[SelectedRun]:
    """Return the runs in the histories. Those are in the order of their starts even after a wrong clock."""
    by_last_run = sorted((job for job in jobs if job.runs), key=lambda job: -job.runs[0].started_ms)
    return [SelectedRun(job.job, job.election, run) for job in by_last_run for run in job.runs]


def _select_run(
    agent: AgentClientBase,
    named: NamedJob,
    election: str | None,
    jobs: Sequence[JobStatus],
    run_id: str | None,
) -> SelectedRun:
    listing = f"`leader job runs {named.argument}`"

    def logged_runs(**filters: object) -> list[SelectedRun]:
        runs = fetch_runs(agent, named.exact, election=election, **filters).runs
        return [SelectedRun(named.exact, run.election, run) for run in runs]

    recent = _recent_runs(jobs)
    if run_id is None or run_id == LAST_RUN:
        started = [it for it in recent or logged_runs() if it.run.state not in NOT_STARTED_STATES]
        running = [it for it in started if it.run.state == RunState.RUNNING and run_id is None]
        if not started:
            raise Refused(f"no start of {named.shown} is recorded: see {listing}")
        return (running or started)[0]
    found = [it for it in recent if matches_run_id(it.run.id, run_id)]
    found = found or (logged_runs(id=run_id) if is_valid_name(run_id) else [])
    if not found:
        raise UsageError(f"{named.shown} has no run {run_id!r}: use last, or an ID from {listing}")
    if len({it.run.id for it in found}) > 1:
        raise UsageError(
            f"{run_id} fits several runs of {named.shown}, such as {found[0].run.id}: give more of the ID"
        )
    if (state := found[0].run.state) in NOT_STARTED_STATES:
        raise Refused(f"run {run_id} of {named.shown} did not start ({state}), so it has no output")
    return found[0]
