"""`leader status` as a whole: a summary that fits one screen on a terminal, and all tables in a pipe."""

from collections import Counter
from collections.abc import Iterator, Sequence
from textwrap import TextWrapper

from leader.base.durations import format_duration
from leader.base.plurals import format_count
from leader.base.snapshot import LeadershipPeriodView
from leader.display.cluster_summary import cluster_summary
from leader.display.formatting import NOTE_STYLE, cell, short_version
from leader.display.job_list import ENDED_NOTE, JobGroup, JobStatusPresenter
from leader.display.jobs import BLANK, job_notes, job_table, piped_job_table
from leader.display.safeguards import brief_safeguard_lines, safeguard_lines
from leader.display.services import service_lines
from leader.display.short_names import ShortNames
from leader.display.status import status_report
from leader.display.table import OutputPart, StyledText, TableData
from leader.display.verdict import describe_problem, verdict_lines, verdict_messages
from leader.model.services import ServiceStatus
from leader.problems.kinds import ProblemKind
from leader.problems.safeguards import SafeguardReport
from leader.problems.verdict import Verdict

MIN_JOB_ROWS = 2
PROMPT_LINES = 1
USUAL_HEIGHT = 24


def terminal_status(
    verdict: Verdict,
    jobs: Sequence[JobStatusPresenter],
    safeguards: SafeguardReport | None,
    services: Sequence[ServiceStatus] = (),
    leaderships: Sequence[LeadershipPeriodView] = (),
    *,
    size: tuple[int, int] = (80, 24),
) -> list[OutputPart]:
    """Summarize the verdict, the election, the services, the jobs and the safeguards, in that order.

    All jobs are listed only if that takes at most 24 lines, without the problems. Otherwise those in trouble
    get the lines that are left on a terminal of this `size`, so the verdict does not scroll away.
    """
    view, (width, height) = verdict.view, size
    if verdict.is_pending:  # the agent has only just started
        return [*verdict_lines(verdict), *_footer(verdict, None, width)]
    heading: list[OutputPart] = [*verdict_lines(verdict), *_drain_lines(verdict), BLANK]
    heading += cluster_summary(verdict, leaderships, width)
    heading += service_lines(services, ShortNames.of(view), with_election=len(view.elections) > 1)
    footer = _footer(verdict, safeguards, width)
    if not jobs:
        return [*heading, *footer]
    free_lines = height - PROMPT_LINES - _count_lines([*heading, BLANK, *footer], width)
    # A tall terminal gets no longer list of healthy jobs than a usual one would without the problems.
    problem_lines = _count_lines(list(verdict_lines(verdict)), width) - 1  # all but the headline
    usual_lines = free_lines - max(0, height - (USUAL_HEIGHT + problem_lines))
    # Try to list all jobs. A table that has more rows than there are lines is not even built.
    job_lines = list(_job_lines(verdict, jobs, len(jobs))) if len(jobs) <= usual_lines else []
    if not job_lines or _count_lines(job_lines, width) > usual_lines:
        row_count = min(sum(map(_is_in_trouble, jobs)), max(MIN_JOB_ROWS, free_lines))
        job_lines = list(_job_lines(verdict, jobs, row_count))
        # The header and the footnotes need lines too, and each row may bring a footnote of its own.
        while row_count > MIN_JOB_ROWS and _count_lines(job_lines, width) > free_lines:
            row_count -= 1
            job_lines = list(_job_lines(verdict, jobs, row_count))
    return [*heading, BLANK, *job_lines, *footer]


def _is_in_trouble(job: JobStatusPresenter) -> bool:
    return bool(job.problem) or job.group() is JobGroup.FAILING


def _count_lines(parts: Sequence[OutputPart], width: int) -> int:
    """Estimate the height of output whose tables have one line per row."""
    wrapper = TextWrapper(max(3, width), subsequent_indent="  ", break_on_hyphens=False)
    return sum(
        1 + len(part.rows) if isinstance(part, TableData) else len(wrapper.wrap(part.marker + part.text)) or 1
        for part in parts
    )


def _footer(verdict: Verdict, safeguards: SafeguardReport | None, width: int) -> list[StyledText]:
    """Return the safeguards that are off, followed by what nobody has to act on."""
    view = verdict.view
    summary, *off_lines = brief_safeguard_lines(safeguards, ShortNames.of(view)) if safeguards else [BLANK]
    lease = f"lease {format_duration(view.lease_ms)}" + (f" ({view.changes})" if view.changes else "")
    facts = list(filter(None, (summary.text, f"{lease}; leader {short_version(view.version, view.version)}")))
    lines = [joined] if len(joined := "; ".join(facts)) <= width else facts
    return [*off_lines, *(cell(line, NOTE_STYLE) for line in lines)]


def piped_status(
    verdict: Verdict, jobs: Sequence[JobStatusPresenter], safeguards: SafeguardReport | None
) -> list[OutputPart]:
    """Build the tables that scripts read, and between them the problems that no table shows."""
    lines = [
        StyledText(describe_problem(problem, verdict.report.now_ms))
        for problem in verdict.problems
        if not problem.job and not problem.properties.is_in_status_tables
    ]
    if verdict.is_pending:  # the agent has only just started, so the lack of problems proves nothing
        lines.append(cell(verdict.summary))
    if verdict.reminders:
        lines.append(cell(verdict.reminders, NOTE_STYLE))
    lines += _drain_lines(verdict)
    if safeguards is not None:
        lines += safeguard_lines(safeguards, ShortNames.of(verdict.view))
    return [
        *status_report(verdict.view),
        *((BLANK, *lines) if lines else ()),
        *((BLANK, piped_job_table(jobs)) if jobs else ()),
    ]


def _drain_lines(verdict: Verdict) -> list[StyledText]:
    return [cell(verdict.drain, NOTE_STYLE)] if verdict.drain else []


def _job_lines(verdict: Verdict, jobs: Sequence[JobStatusPresenter], row_count: int) -> Iterator[OutputPart]:
    """Yield a table of the most urgent jobs, a line that counts the others, and the table's footnotes."""
    jobs = sorted(jobs, key=lambda job: not _is_in_trouble(job))
    shown = jobs[:row_count]
    if len(jobs) == len(shown) + 1:  # the last row is no longer than a line that counts it
        shown = jobs
    if shown:
        yield job_table(shown)
    if len(shown) < len(jobs):
        yield _describe_other_jobs(jobs[len(shown) :], is_all=not shown)
    # The footnotes do not repeat the verdict above, which also has one line for the lost runs of all jobs.
    described = [message.problem for message in verdict_messages(verdict) if message.problem]
    described += [problem for problem in verdict.problems if problem.kind == ProblemKind.LOST_RUNS]
    yield from job_notes(shown, {problem.key for problem in described})
    # `job_notes` explains the result "ended" only for the shown jobs, but the count of the others may use it.
    if not any(job.has_ended_runs for job in shown) and any(job.group() is JobGroup.ENDED for job in jobs):
        yield StyledText(ENDED_NOTE, NOTE_STYLE)


def _describe_other_jobs(jobs: Sequence[JobStatusPresenter], *, is_all: bool) -> StyledText:
    """Count the jobs that the table leaves out, and say whether they have worked.

    For example, "and 5 more (4 done, 1 disabled): leader jobs". `is_all` means that no job has a row.
    """
    if count := sum(map(_is_in_trouble, jobs)):
        share = "all" if count == len(jobs) else f"{count} of them"
        return StyledText(f"and {len(jobs)} more, {share} with a problem: leader jobs", "yellow")
    total = format_count(len(jobs), "job") if is_all else f"and {len(jobs)} more"
    counts = Counter("disabled" if job.status.disabled else job.result().text for job in jobs).most_common()
    results = ", ".join(f"{count} {result}" for result, count in counts)
    # During an outage, no job is fine.
    state = "" if any(job.is_in_outage for job in jobs) else f" ({results})"
    return StyledText(f"{total}{state}: leader jobs", "" if is_all else "dim")
