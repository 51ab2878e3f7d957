"""Notes are quiet and say how they end, while faults are loud."""

from dataclasses import replace

import pytest

from leader.display.job_list import summarize_jobs
from leader.display.jobs import job_notes, job_state_lines
from leader.display.status_screen import terminal_status
from leader.display.table import StyledText
from leader.model.job_status import JobDisableRecord
from leader.problems.model import Problem
from leader.problems.verdict import Verdict
from tests.unit.display.examples import HEALTHY
from tests.unit.display.job_examples import JOBS, PROBLEMS, SCHEDULED, WALL_MS


@pytest.mark.parametrize(
    ("words", "style"),
    [
        ("send-mails failed", "bold yellow"),
        ("froze", "yellow"),
        ("are muted", "dim"),
        ("is draining", "dim"),
        ("is disabled", "dim"),
        ("only asks", "dim"),
    ],
)
def test_status_shows_current_faults_in_bold_and_dims_notes(words: str, style: str) -> None:
    """A fault that is over lies between the two."""
    report = replace(PROBLEMS, problems=(*PROBLEMS.problems, Problem("incident", "the machine froze")))
    verdict = Verdict(HEALTHY, report, reminders="all alerts are muted for 2h", drain="this node is draining")
    parts = terminal_status(verdict, summarize_jobs(JOBS, report.problems), None, size=(80, 50))
    assert [part.style for part in parts if isinstance(part, StyledText) and words in part.text] == [style]


@pytest.mark.parametrize(("name", "argument"), [("pay", "pay"), ("-pay", "-- -pay")])
def test_disable_without_an_end_names_the_command_that_ends_it(name: str, argument: str) -> None:
    """Both the list and the job's own screen do."""
    status = replace(SCHEDULED, job=name, disabled=JobDisableRecord(WALL_MS, None, "", "root", "web-1"))
    (job,) = summarize_jobs(replace(JOBS, jobs=(status,)))
    for note in (next(job_notes([job])), job_state_lines(job)[0]):
        assert note.text.endswith(f"until `leader job enable {argument}`")
        assert note.style == job.next_run().style == "dim"


def test_failed_job_precedes_a_slow_one() -> None:
    """The agent lists them by name."""
    report = replace(
        PROBLEMS, problems=(Problem("slow", "archive is slow", job="archive"), *PROBLEMS.problems)
    )
    assert [problem.kind for problem in Verdict(HEALTHY, report).folded_problems] == ["failed", "slow"]
