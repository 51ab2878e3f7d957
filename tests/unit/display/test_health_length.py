"""The text of `leader health` has at most 200 characters, and counts what it leaves out."""

import re
from dataclasses import replace

import pytest

from leader.display.health import evaluate_health, format_plugin_output
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from leader.problems.verdict import NagiosCheckSeverity, Verdict
from tests.unit.display.test_health import UNANIMOUS, verdict_of

MUTE = "alerts are muted for 2h"
LONG_NAME = "ip-10-0-1-{}.eu-west-1.compute.internal"


def text_of(verdict: Verdict, *, is_terminal: bool = False) -> str:
    """Return what precedes the performance data."""
    text, bar, _ = evaluate_health(verdict, is_terminal=is_terminal)[1].partition("|")
    assert bar
    assert len(text) <= 200
    return text.rstrip()


def with_problems(*problems: Problem, reminders: str = "") -> Verdict:
    """Return the verdict on a cluster with these problems."""
    verdict = verdict_of()
    return replace(verdict, report=replace(verdict.report, problems=problems), reminders=reminders)


def failure(number: int, name_length: int = 10) -> Problem:
    """Return the problem of a failed job."""
    name = f"{number:0{name_length}}"
    return Problem(ProblemKind.FAILED, f"{name} failed with exit code 3", job=name)


@pytest.mark.parametrize("is_terminal", [False, True])
@pytest.mark.parametrize("name_length", [4, 30, 64, 300])
@pytest.mark.parametrize("count", [1, 2, 3, 4, 2000])
def test_every_problem_is_named_or_counted(count: int, name_length: int, *, is_terminal: bool) -> None:
    """The critical one comes first, although the agent lists it last."""
    outage = Problem(ProblemKind.NO_LEADER, "nobody leads reports", election="reports")
    verdict = with_problems(*(failure(number, name_length) for number in range(count)), outage)
    text = text_of(verdict, is_terminal=is_terminal)
    assert text.startswith("LEADER CRITICAL - nobody leads reports")
    assert text.count("exit code 3") + sum(map(int, re.findall(r"and (\d+) more", text))) == count


def test_overlong_worst_problem_is_cut_before_the_count() -> None:
    """The count and the hint at the reminders survive."""
    text = text_of(with_problems(failure(1, 300), failure(2), reminders=MUTE))
    assert text.endswith("0...; and 1 more problem; reminders: leader status")


def test_advice_goes_before_a_problem_does() -> None:
    """The worst problem keeps its own."""
    problems = [Problem(ProblemKind.NODE_TWIN, f"{n} is twice", advice=n * 90, node=n) for n in "ab"]
    assert text_of(with_problems(*problems)) == f"LEADER WARNING - a is twice; {'a' * 90}; b is twice"


def test_healthy_line_keeps_its_reminder_beside_many_long_names() -> None:
    """Names are exact as long as they fit."""
    elections = [replace(UNANIMOUS, election=f"reports-{n}", leader=LONG_NAME.format(n)) for n in range(50)]
    assert LONG_NAME.format(0) in text_of(verdict_of(elections=tuple(elections[:1])))
    text = text_of(replace(verdict_of(elections=tuple(elections)), reminders=MUTE))
    assert "ip-10-0-1-0 leads" in text
    assert text.endswith(MUTE)
    unshortened = tuple(replace(each, election=each.election * 6) for each in elections)
    assert text_of(verdict_of(elections=unshortened)).startswith("LEADER OK - 50 elections with a leader; ")


def test_error_of_the_command_is_cut_too() -> None:
    """It has no performance data."""
    assert len(format_plugin_output(NagiosCheckSeverity.UNKNOWN, "x" * 500)) <= 200


@pytest.mark.parametrize("is_terminal", [False, True])
@pytest.mark.parametrize(("advice", "has_advice"), [("promote it", True), ("promote it " * 15, False)])
def test_fault_of_the_only_server_is_kept_before_its_remedy(advice, has_advice, is_terminal) -> None:
    """With one managed Redis, "no majority" alone would hide the cause."""
    outage = Problem(ProblemKind.NO_MAJORITY, f"no majority {'x' * 150}", own_remedy=advice)
    server = Problem(ProblemKind.SERVER_DOWN, "Redis server db is a replica", advice=advice, subject="db")
    text = text_of(with_problems(outage, server), is_terminal=is_terminal)
    assert "no job can start here: Redis server db is a replica" in text
    assert ("promote it" in text) == has_advice
