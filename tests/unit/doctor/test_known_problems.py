"""The doctor's report says each fault once, whether the agent or the doctor has found it."""

from dataclasses import replace

import pytest

from leader.cli.doctor import format_report
from leader.doctor import DoctorFinding, FindingSeverity
from leader.doctor.known_problems import RESTATEMENTS
from leader.manual.findings import finding_codes
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from tests.unit.display.health_examples import verdict_of
from tests.unit.display.problem_faults import transmitted
from tests.unit.display.rendering import render

STOPPED = Problem(ProblemKind.SERVER_DOWN, "r1 refuses connections", advice="start r1", subject="r1")
NO_MAJORITY = Problem(ProblemKind.NO_MAJORITY, "no majority", own_remedy="start r1")


def finding(code: str, subject: str = "", remedy: str = "the doctor's fix") -> DoctorFinding:
    """Return a warning."""
    return DoctorFinding(
        FindingSeverity.WARNING, code, "the doctor's words", "its cost", remedy, subject=subject
    )


def report(problems: list[Problem], *found: DoctorFinding) -> str:
    """Return the piped report."""
    verdict = verdict_of()
    verdict = transmitted(replace(verdict, report=replace(verdict.report, problems=tuple(problems))))
    return render(*format_report(found, ["the agent"], verdict), width=None)


@pytest.mark.parametrize("code", ["instance-refused", "instance-unreachable", "instance-timeout"])
def test_finding_about_a_listed_server_only_adds_its_impact_and_code(code: str) -> None:
    """It is counted neither in the first line nor in the last."""
    assert report([STOPPED], finding(code, "r1")) == (
        "WARNING: cluster prod has 1 problem\n"
        "- r1 refuses connections\n"
        f"      why: its cost ({code})\n"
        "      do:  start r1\n\n"
        "Found: 1 problem of the cluster. Checked: the agent.\n"
    )


@pytest.mark.parametrize(
    "other",
    [
        finding("instance-refused", "r2"),
        finding("instance-wrong-password", "r1"),
        finding("instance-slow", "r1"),
    ],
)
def test_finding_about_another_server_or_fault_stays(other: DoctorFinding) -> None:
    """The agent may have an earlier configuration than the file that the doctor reads."""
    text = report([STOPPED], other)
    assert text.startswith("WARNING: cluster prod has 1 problem, and the doctor found 1 fault\n- r1 refuses")
    assert f"{other.code}: the doctor's words" in text


def test_lost_majority_absorbs_the_findings_about_its_causes_and_consequences() -> None:
    """Without a majority, every other node looks cut off or gone."""
    found = finding("instance-refused", "r1"), finding("node-minority", "b"), finding("node-gone", "c")
    text = report([NO_MAJORITY, STOPPED], *found)
    assert (text.count("start r1"), text.count("r1 refuses"), text.count("doctor")) == (1, 1, 0)


@pytest.mark.parametrize(
    ("problem", "code", "subject"),
    [
        (Problem(ProblemKind.CRONTAB, "a fault", subject="crontab-percent /x"), "crontab-percent", "/x"),
        (Problem(ProblemKind.NO_LEADER, "a fault", election="reports"), "agent-leaderless", "reports"),
        (replace(STOPPED, fault="a fault"), "instance-rights", "r1"),
    ],
)
def test_more_exact_finding_replaces_its_problem(problem: Problem, code: str, subject: str) -> None:
    """The problem still counts as one of the cluster."""
    text = report([problem], finding(code, subject))
    assert text.partition("\n")[0].endswith(": cluster prod has 1 problem")
    assert ("a fault" in text, "the doctor's fix" in text) == (False, True)
    assert "a fault" in report([problem], finding(code, "another"))


def test_every_restated_code_is_reported_by_a_rule() -> None:
    """A misspelt or renamed code would match nothing."""
    assert set(RESTATEMENTS) <= finding_codes()


def test_move_of_this_node_absorbs_the_findings_about_its_effects() -> None:
    """Another node's move does not explain why this one is alone, or why nobody leads."""
    found = finding("node-other-cluster"), finding("agent-leaderless", "default")
    moved = Problem(ProblemKind.MOVED, "it has moved", node=verdict_of().view.node)
    assert "the doctor's words" not in report([moved], *found)
    assert report([replace(moved, node="another")], *found).count("the doctor's words") == 2
