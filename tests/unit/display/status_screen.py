"""The output of `leader status` as lines of text."""

from dataclasses import replace

from leader.base.snapshot import ClusterStatusView
from leader.display.job_list import summarize_jobs
from leader.display.status_screen import terminal_status
from leader.problems.model import Problem, ProblemReport
from leader.problems.verdict import Verdict
from tests.unit.display.job_examples import JOBS, WALL_MS
from tests.unit.display.rendering import render
from tests.unit.problems.safeguard_examples import healthy_state, report_of

STATE = healthy_state("abc")


def status_lines(
    view: ClusterStatusView = STATE.view, *, jobs: int = 0, failing: int = 0, size: tuple[int, int] = (80, 24)
) -> list[str]:
    """Render the status on a terminal. The failing jobs are the last ones by name."""
    statuses = tuple(replace(JOBS.jobs[0], job=f"job-{number:03}", disabled=None) for number in range(jobs))
    problems = tuple(
        Problem(
            "failed",
            f"{status.job} failed on a-node-with-a-long-name with exit code 3",
            election=status.election,
            job=status.job,
            location="/etc/cron.d/application:17",
        )
        for status in statuses[jobs - failing :]
    )
    presenters = summarize_jobs(replace(JOBS, jobs=statuses), problems)
    verdict = Verdict(view, ProblemReport("a", WALL_MS, problems))
    return render(
        *terminal_status(verdict, presenters, report_of(STATE), size=size), width=size[0]
    ).splitlines()


def words(lines: list[str]) -> list[str]:
    """Return the lines that are not blank, with single spaces."""
    return [" ".join(line.split()) for line in lines if line]
