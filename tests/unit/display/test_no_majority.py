"""Without a majority, the screens name the consequence and the remedy once, and promise no run."""

from dataclasses import replace

import pytest

from leader.cli.doctor import format_report
from leader.display.job_list import summarize_jobs
from leader.display.jobs import CUT_OFF_NOTE, cluster_warnings, job_notes, job_state_lines, piped_job_table
from leader.display.short_names import ShortNames
from leader.display.status import quorum_line
from leader.display.verdict import verdict_messages
from leader.doctor import DoctorFinding, FindingSeverity, ProblemKey
from leader.problems.model import Problem
from tests.unit.display.examples import NO_MAJORITY
from tests.unit.display.health_examples import ALL_HEALTHY, verdict_of
from tests.unit.display.job_examples import JOBS, SCHEDULED
from tests.unit.display.problem_faults import screens, transmitted
from tests.unit.display.rendering import render


@pytest.mark.parametrize("tolerates", [-1, 0])
def test_screens_say_that_no_job_can_start_only_without_a_majority(tolerates):
    """The line about the Redis servers is also in the details of one election."""
    verdict = verdict_of(replace(ALL_HEALTHY, tolerates=tolerates))
    for text in (*screens(verdict).values(), quorum_line(verdict.view).text):
        assert ("no job can start here" in text) == (tolerates < 0)


def test_lost_majority_is_one_problem_with_its_remedy():
    """An unrelated problem stays, and so does each server's diagnosis."""
    verdict = transmitted(verdict_of(replace(NO_MAJORITY, unfit="the disk is full")))
    outage, unfit = verdict_messages(verdict)
    assert outage.text == "no majority, so no job can start here"
    assert outage.remedy == "restore access to Redis servers c, d, e"
    assert outage.details == tuple(server.problem for server in NO_MAJORITY.instances if not server.votes)
    assert "the disk is full" in unfit.text
    assert outage.remedy in render(*cluster_warnings(JOBS, verdict.problems, ShortNames()), width=200)
    texts = screens(verdict)
    for name in ("status", "doctor"):
        assert f"has 2 problems - {outage.text} {outage.details[0]}" in texts[name]
        assert texts[name].count("majority") == 1
    assert f"{outage.text}; {outage.remedy}; {unfit.text}" in texts["health"]


@pytest.mark.parametrize(
    ("kind", "election", "is_in_doubt"),
    [
        ("no-majority", "", True),
        ("no-leader", "default", True),
        ("no-leader", "reports", False),
        ("server-down", "", False),
    ],
)
def test_next_time_stays_during_an_outage_without_promising_a_start(kind, election, is_in_doubt):
    """Only a node without a majority may lack newer results. The piped table does not change."""
    report = replace(JOBS, jobs=(SCHEDULED,))
    (job,) = summarize_jobs(report, [Problem(kind, "a fault", election=election)])
    assert job.next_run()[:2] == ("in 1h", "dim" if is_in_doubt else "")
    assert ("if a node leads by then" in render(*job_state_lines(job), width=200)) == is_in_doubt
    assert [note.text for note in job_notes([job])] == [CUT_OFF_NOTE] * (kind == "no-majority")
    assert render(piped_job_table([job]), width=None) == render(
        piped_job_table(summarize_jobs(report)), width=None
    )


def test_doctor_does_not_repeat_its_diagnosis_of_a_server_in_the_verdict():
    """The verdict already lists the server."""
    fault = NO_MAJORITY.instances[-1].problem
    keys = [ProblemKey("server-down", subject="e")]
    finding = DoctorFinding(
        FindingSeverity.CRITICAL, "instance-refused", fault, "", "start it", restates=keys
    )
    assert render(*format_report([finding], [], verdict_of(NO_MAJORITY)), width=200).count(fault) == 1
