"""`leader job logs`: choosing a run, printing its output, and saying why there is none."""

import json
from collections.abc import Iterable, Sequence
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
from leader.base.sanitize import is_valid_name, name_argument
from leader.cli.job_log.reader import OutputPiece, OutputUnavailableError, RunOutputReader
from leader.cli.job_run import describe_run, print_note
from leader.cron.job_lines import output_redirections
from leader.errors import LeaderError, Refused, UsageError
from leader.model.gap import MAX_OUTPUT_BYTES
from leader.model.job_status import JobOutputView, JobRunSummary, JobStatus
from leader.model.output_chunks import UnloggedOutput
from leader.model.run_log import OutputState, matches_run_id, short_run_id
from leader.model.runs import DISABLED, SKIPPED, RunState

LAST_RUN = "last"
NOT_STARTED_STATES = (RunState.MISSED, SKIPPED, DISABLED)


class SelectedRun(NamedTuple):
    """A run, and the job to which it belongs."""

    job: str
    election: str
    run: JobRunSummary


def show_last_failure(agent: AgentClientBase, name: str, election: str | None, *, as_json: bool) -> None:
    """Print the end of the last failure's output, which every node has."""
    output = fetch_job_output(agent, name, election)
    if as_json:
        print(json.dumps(asdict(output)))
        return
    jobs: Sequence[JobStatus] = ()
    with suppress(LeaderError):
        jobs = _fetch_jobs(agent, name, output.election)
    last = next(
        (it.run for it in _recent_runs(name, jobs) if it.run.state not in NOT_STARTED_STATES), output.run
    )
    command = f"`leader job logs --run last {name_argument(name)}`"
    if not output.is_last_failure:
        print_note(f"a later run failed and left no output here: see {command}")
    elif last.id != output.run.id:
        print_note(f"there is a later run: see {command}")
    extent = f"the last {MAX_OUTPUT_BYTES // 1024} KiB of its output:" if output.truncated else "its output:"
    summary = extent if output.text else _explain_silence(jobs, output.run.node, "")
    print_note(f"{describe_run(name, output.run)}; {summary}")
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
    selected = _select_run(agent, name, election, jobs, run_id)
    is_running = selected.run.state == RunState.RUNNING
    # A run on a node that is restarting is displayed as interrupted, so `follow` applies to any run.
    has_ended = selected.run.code is not None
    reader = RunOutputReader(partial(fetch_output_page, agent, *selected), follow=follow and not has_ended)
    heading = describe_run(name, selected.run)
    printer = _OutputPrinter(
        f"nothing is running: {heading}" if run_id is None and not is_running else heading
    )
    explain = partial(
        _explain_silence, [job for job in jobs if job.election == selected.election], selected.run.node
    )
    try:
        if as_json:
            pieces = list(reader.pieces())
            is_complete = reader.last_page.state == OutputState.COMPLETE and not reader.is_incomplete
            _print_json(selected, pieces, truncated=reader.is_truncated, is_complete=is_complete)
            return
        for piece in reader.pieces():
            printer.print(piece)
            if not printer.has_begun and reader.last_page.state in (
                OutputState.RUNNING,
                OutputState.COMPLETE,
            ):
                page = reader.last_page
                if not (page.data or page.has_next_attempt):
                    printer.begin(explain(page.unlogged, is_running=page.state == OutputState.RUNNING))
    except OutputUnavailableError as error:
        if printer.has_begun:
            raise Refused(f"the rest of the output cannot be read: {error}") from None
        _show_replicated_end(agent, selected, str(error), as_json=as_json)
        return
    finally:
        printer.end_line()
    if printer.has_text and reader.last_page.unlogged:
        print_note(f"this is only a part of the output: {explain(reader.last_page.unlogged)}")
    if follow and is_running:
        _print_result(agent, selected)


class _OutputPrinter:
    """Prints output, and notes on standard error. A heading comes first, and each note begins a line."""

    def __init__(self, heading: str) -> None:
        self.has_begun = False
        self.has_text = False
        self._heading = heading
        self._is_line_open = False

    def begin(self, summary: str) -> None:
        self.has_begun = True
        print_note(f"{self._heading}; {summary}")

    def print(self, piece: OutputPiece) -> None:
        if (piece.text or piece.note) and not self.has_begun:
            self.begin("its output:")
        if piece.note:
            self.end_line()
            print_note(piece.note)
        if piece.text:
            print(piece.text, end="", flush=True)
            self.has_text, self._is_line_open = True, not piece.text.endswith("\n")

    def end_line(self) -> None:
        if self._is_line_open:
            self._is_line_open = False
            print(flush=True)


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


def _show_replicated_end(
    agent: AgentClientBase, selected: SelectedRun, reason: str, *, as_json: bool
) -> None:
    """Print the copy that every node has of a job's last failure, or else raise `Refused` with `reason`."""
    output: JobOutputView | None = None
    with suppress(LeaderError):
        output = fetch_job_output(agent, selected.job, selected.election)
    if output is None or output.run.id != selected.run.id or not output.text:
        raise Refused(f"the output of run {short_run_id(selected.run.id)} is not available: {reason}")
    note = f"this is at most the last {MAX_OUTPUT_BYTES // 1024} KiB of the last attempt: {reason}"
    if as_json:
        pieces = OutputPiece(0, note=note), OutputPiece(0, output.text)
        _print_json(selected, pieces, truncated=output.truncated, is_complete=False)
    else:
        print_note(f"{describe_run(selected.job, selected.run)}; {note}")
        print(output.text.removesuffix("\n"))


def _print_result(agent: AgentClientBase, selected: SelectedRun) -> None:
    """Say how a followed run has ended. Its result may arrive a moment after its output."""
    with suppress(LeaderError):
        for _, _, run in _recent_runs(selected.job, _fetch_jobs(agent, selected.job, selected.election)):
            if run.id == selected.run.id and run.state != RunState.RUNNING:
                print_note(describe_run(selected.job, run))
                return
    print_note(f"the run has ended: see `leader job runs {name_argument(selected.job)}`")


def _explain_silence(jobs: Sequence[JobStatus], node: str, unlogged: str, *, is_running: bool = False) -> str:
    """Return why a run on `node` left no output. Only a user who can read its line sees a file's name."""
    if unlogged == UnloggedOutput.TERMINAL:
        return "it wrote to a terminal, which is not logged"
    redirections = [output_redirections(job) for job in jobs]
    if targets := [target for found in redirections for target in found or ()]:
        return f"its crontab line redirects output to {' and '.join(targets)} on {node}"
    if unlogged:
        return f"it is redirected to a file or pipe on {node}, which is not logged"
    silence = "it has printed nothing yet" if is_running else "it printed nothing"
    return silence if redirections == [[]] else f"{silence}, or its command redirects the output"


def _fetch_jobs(agent: AgentClientBase, name: str, election: str | None) -> list[JobStatus]:
    try:
        jobs = fetch_job_status(agent, name).jobs
    except UnknownJobError:
        fetch_runs(agent, name, limit=1)  # this raises it again, unless the log still knows the job
        return []
    if election not in (None, *(elections := [job.election for job in jobs])):
        raise UsageError(f"election {election} has no job {name}: it is in {', '.join(elections)}")
    return [job for job in jobs if job.job == name and election in (None, job.election)]


def _recent_runs(name: str, jobs: Sequence[JobStatus]) -> list[SelectedRun]:
    """Return the runs in the histories. Those are in the order of their starts even after a wrong clock."""
    by_last_run = sorted((job for job in jobs if job.runs), key=lambda job: -job.runs[0].started_ms)
    return [SelectedRun(name, job.election, run) for job in by_last_run for run in job.runs]


def _select_run(
    agent: AgentClientBase, name: str, election: str | None, jobs: Sequence[JobStatus], run_id: str | None
) -> SelectedRun:
    listing = f"`leader job runs {name_argument(name)}`"

    def logged_runs(**filters: object) -> list[SelectedRun]:
        runs = fetch_runs(agent, name, election=election, **filters).runs
        return [SelectedRun(name, run.election, run) for run in runs]

    recent = _recent_runs(name, jobs)
    if run_id is None or run_id == LAST_RUN:
        started = [it for it in recent or logged_runs() if it.run.state not in NOT_STARTED_STATES]
        running = [it for it in started if it.run.state == RunState.RUNNING and run_id is None]
        if not started:
            raise Refused(f"no start of {name} is recorded: see {listing}")
        return (running or started)[0]
    found = [it for it in recent if matches_run_id(it.run.id, run_id)]
    found = found or (logged_runs(id=run_id) if is_valid_name(run_id) else [])
    if not found:
        raise UsageError(f"{name} has no run {run_id!r}: use last, or an ID from {listing}")
    if len({it.run.id for it in found}) > 1:
        raise UsageError(
            f"{run_id} fits several runs of {name}, such as {found[0].run.id}: give more of the ID"
        )
    if (state := found[0].run.state) in NOT_STARTED_STATES:
        raise Refused(f"run {run_id} of {name} did not start ({state}), so it has no output")
    return found[0]
