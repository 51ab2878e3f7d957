"""What is said of jobs that went wrong: one line for a pager, a line for each job."""

import subprocess
from dataclasses import replace

import pytest

from leader.agent.notifications import format_line, format_summary, format_text
from leader.protocol.notification_policy import JobNotification
from leader.protocol.runs import MAX_JOBS, RunRecord, RunState
from leader.sanitize import MAX_NAME_LENGTH

FAILED = RunRecord("report", "n", RunState.FAILED, "web-1", "default", 7, 0, 0, 5, 3)
AT = "called at 1970-01-01T00:00:00Z"


@pytest.mark.parametrize(
    ("news", "said"),
    [
        (JobNotification(FAILED, 0, 1, 1, False), f"failed on web-1 with exit code 3, {AT}"),
        (
            JobNotification(FAILED, 0, 4, 10, True),
            (
                f"failed on web-1 with exit code 3, {AT}, and has recovered "
                "(4 of its last 10 runs did not succeed)"
            ),
        ),
        (
            JobNotification(replace(FAILED, state=RunState.MISSED, code=0), 0, 1, 1, False),
            f"was missed, {AT}",
        ),
        (
            JobNotification(replace(FAILED, state=RunState.DONE, code=0), 0, 1, 2, True),
            f"has recovered on web-1, {AT} (1 of its last 2 runs did not succeed)",
        ),
    ],
)
def test_a_line_says_what_happened_and_where_to_look(news: JobNotification, said: str) -> None:
    """When, on which node, with which exit code, how often; the summary of one job says what happened."""
    assert format_line(news) == f"report {said}: leader jobs report"
    assert said.startswith(format_summary([news]).removeprefix("report "))


def test_a_summary_of_many_jobs_stays_short() -> None:
    """It names the first few of each kind."""
    wrong = [JobNotification(replace(FAILED, job=f"j{number}"), 0, 1, 1, False) for number in range(5)]
    well = JobNotification(replace(FAILED, job="ok", state=RunState.DONE), 0, 1, 2, True)
    assert format_summary([*wrong, well]) == "jobs failing: j0, j1, j2 and 2 more; jobs recovered: ok"


def test_jobs_with_the_longest_names_fit_into_a_variable() -> None:
    """With too many of them the command could not be started, at any try."""
    name = "x" * MAX_NAME_LENGTH
    run = replace(FAILED, job=name, node=name, state=RunState.INTERRUPTED)
    news = [JobNotification(run, 0, 10, 10, True)] * MAX_JOBS
    subprocess.run(["true"], env={"LEADER_TEXT": format_text(news)}, check=True)
    *lines, last = format_text(news).splitlines()
    assert set(lines) == {format_line(news[0])}
    assert last == "and more: leader jobs"
