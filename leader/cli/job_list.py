"""`leader jobs`, and the jobs in `leader status`."""

import sys
from collections.abc import Iterator, Mapping, Sequence

from leader.api.job_control import (
    OutdatedAgentError,
    UnknownJobError,
    fetch_annotations,
    fetch_job_status,
    fetch_job_trends,
    fetch_run_notes,
    fetch_scanned_leaders,
)
from leader.api.queries import ReadOnlyAgentClient
from leader.base.clock import wall_ms
from leader.base.sanitize import MAX_NAME_LENGTH, name_argument, printable
from leader.base.snapshot import ClusterStatusView
from leader.cli.output import show, show_json
from leader.cli.problems import fetch_problems
from leader.cron.command_labels import job_labels
from leader.cron.job_lines import read_commands, read_labels
from leader.errors import AgentUnreachable, Refused
from leader.model.job_status import JobRunNotes, JobStatusReport, JobTrend
from leader.model.mutes import describe_mutes
from leader.problems.model import Problem
from leader.tui.decode import read_job
from leader.tui.formatting import NOTE_STYLE, cell
from leader.tui.job_list import JobStatusPresenter, report_from_views, summarize_jobs, with_labels
from leader.tui.job_trend import displayed_days, trend_lines
from leader.tui.jobs import (
    BLANK,
    CrontabCommands,
    cluster_warnings,
    job_details,
    job_notes,
    job_table,
    piped_job_table,
    piped_run_table,
    run_table,
)
from leader.tui.status import section
from leader.tui.table import OutputPart


def show_jobs(agent: ReadOnlyAgentClient, name: str, *, as_json: bool) -> None:
    """Print the list of all jobs or, if `name` is given, that job and its runs.

    Raises:
        Refused: there is no such job. With `as_json`, a job without a recorded run also counts as unknown.
    """
    if as_json:
        found = agent.jobs(name)
        if name and not found:
            raise _no_runs_error(name)
        show_json(found[0] if name else {"jobs": found})
        return
    report = _fetch_report(agent, name)
    problems = fetch_problems(agent).problems
    annotations = fetch_annotations(agent, name)
    jobs = summarize_jobs(report, problems, fetch_scanned_leaders(agent), annotations, with_hidden=bool(name))
    notes = fetch_run_notes(agent, name) if name else JobRunNotes()
    if not sys.stdout.isatty():
        show(piped_run_table(jobs, notes) if name else piped_job_table(jobs))
        return
    warnings = list(cluster_warnings(report, problems))
    mutes = [mute for mute in annotations.mutes if not name or mute.job in ("", name)]
    if mutes:
        warnings.append(cell(describe_mutes(mutes, annotations.now_ms), NOTE_STYLE))
    commands = read_commands(report)
    jobs = with_labels(jobs, job_labels(report, commands))
    parts = (
        _details(jobs, commands, notes, fetch_job_trends(agent, name)) if name else _listing(jobs, commands)
    )
    show(*warnings, *([BLANK] if warnings else []), *parts)


def fetch_jobs_for_status(
    agent: ReadOnlyAgentClient, view: ClusterStatusView, problems: Sequence[Problem]
) -> list[JobStatusPresenter]:
    """Fetch the jobs for `leader status`, the most urgent first.

    If the request for the job status fails, use the runs in `view`, the cluster status fetched earlier.
    """
    leaders: Mapping[str, str] = {}
    annotations = None
    try:
        report = _fetch_report(agent)
        leaders, annotations = fetch_scanned_leaders(agent), fetch_annotations(agent)
    except AgentUnreachable:
        report = report_from_views(view.node, view.jobs, wall_ms())
    jobs = summarize_jobs(report, problems, leaders, annotations)
    return with_labels(jobs, read_labels(report)) if sys.stdout.isatty() else jobs


def _fetch_report(agent: ReadOnlyAgentClient, name: str = "") -> JobStatusReport:
    """Fetch the status of all jobs, or of the job `name`, with a fallback for older agent versions.

    Raises:
        Refused: there is no such job.
        AgentUnreachable: the agent did not respond in time, or its response is invalid.
    """
    try:
        return fetch_job_status(agent, name[: MAX_NAME_LENGTH + 1])
    except UnknownJobError as error:
        raise Refused(printable(str(error))) from None
    except OutdatedAgentError:
        report = report_from_views("", map(read_job, agent.jobs(name)), wall_ms())
    if name and not report.jobs:
        raise _no_runs_error(name)
    return report


def _no_runs_error(name: str) -> Refused:
    return Refused(f"no run of job {name!r} is known: `leader jobs` lists the known ones")


def _listing(jobs: Sequence[JobStatusPresenter], commands: CrontabCommands) -> Iterator[OutputPart]:
    if not jobs:
        yield cell("no jobs yet: guard a crontab line with leader-once, leader once or leader is-leader")
        return
    yield job_table(jobs, commands)
    if notes := list(job_notes(jobs)):
        yield from (BLANK, *notes)


def _details(
    jobs: Sequence[JobStatusPresenter],
    commands: CrontabCommands,
    notes: JobRunNotes,
    trends: Sequence[JobTrend],
) -> Iterator[OutputPart]:
    for index, job in enumerate(jobs):
        if index:
            yield BLANK
        yield from job_details(job, commands)
        yield from section(run_table(job, notes=notes))
        if lines := trend_lines(displayed_days(trends, job.status.election), job.now_ms):
            yield from (BLANK, *lines)
        if job.status.has_output:
            command = f"leader job logs {name_argument(job.status.job)}"
            yield from (BLANK, cell(f"output of the last failure: {command}"))
