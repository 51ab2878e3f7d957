"""The text of `leader health` has at most 200 characters, and counts what it leaves out."""

import re
from dataclasses import replace

import pytest

from leader.base.sentence import Sentence
from leader.display.health import evaluate_health, format_plugin_output
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from leader.problems.verdict import NagiosCheckSeverity, Verdict
from tests.unit.display.examples import UNANIMOUS
from tests.unit.display.health_examples import verdict_of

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


@pytest.mark.parametrize(("chars", "is_cut"), [(182, False), (183, True)])
def test_text_may_use_all_200_characters(chars: int, *, is_cut: bool) -> None:
    """They include the space before the bar."""
    text = text_of(with_problems(Problem(ProblemKind.NODE_TWIN, "x" * chars)))
    assert text == "LEADER WARNING - " + ("x" * 179 + "..." if is_cut else "x" * 182)


def twin(name: str, chars: int = 1, advice_chars: int = 0) -> Problem:
    """Return a problem whose message repeats the name, and whose advice repeats it in upper case."""
    return Problem(ProblemKind.NODE_TWIN, name * chars, node=name, advice=name.upper() * advice_chars)


@pytest.mark.parametrize("is_terminal", [False, True])
@pytest.mark.parametrize(
    ("problems", "reminders", "expected"),
    [
        ([twin("a", 1, 1), twin("b", 1, 174)], "", "a; A; b"),
        ([twin("a", 1, 1), twin("b", 1, 173)], "", f"a; A; b; {'B' * 173}"),
        ([twin("a", 1, 190), twin("b")], MUTE, f"a; b; {MUTE}"),
        ([twin("a", 1, 1), twin("b", 190)], MUTE, f"a; A; and 1 more problem; {MUTE}"),
        ([twin("a"), twin("b")], "m" * 190, "a; b; reminders: leader status"),
        ([twin("a", 1, 190), *map(twin, "bcde")], "", "a; b; c; and 2 more problems"),
        ([twin("a", 300), twin("b")], "", f"{'a' * 159}...; and 1 more problem"),
    ],
)
def test_summary_drops_advice_then_reminders_then_problems(
    problems, reminders, expected, is_terminal
) -> None:
    """The worst problem keeps its advice for as long as possible."""
    text = text_of(with_problems(*problems, reminders=reminders), is_terminal=is_terminal)
    assert text == f"LEADER WARNING - {expected}"


def test_pipe_gets_all_problems_of_a_kind_with_exact_names_while_they_fit() -> None:
    """A monitoring system may search for them. A terminal gets short names and local times."""
    host, at = LONG_NAME.format(1), "2026-11-25T07:00:00Z"
    outage = Problem(ProblemKind.NO_MAJORITY, "no majority", own_remedy="start it")
    twin = Problem(ProblemKind.NODE_TWIN, Sentence(t"{host:node} at {at:time}"))

    def texts(fault: str) -> list[str]:
        down = Problem(ProblemKind.SERVER_DOWN, fault, subject="db")
        verdict = with_problems(outage, down, twin)
        verdict = replace(verdict, view=replace(verdict.view, node=host))
        return [
            text_of(verdict, is_terminal=each).removeprefix("LEADER CRITICAL - ") for each in (False, True)
        ]

    start = "no majority, so no job can start here"
    assert texts("db is down") == [
        f"{start}; db is down; {host} at {at}",
        f"{start}: db is down; start it; ip-10-0-1-1 at 2026-11-25 07:00:00 UTC",
    ]


@pytest.mark.parametrize(
    ("leaders", "is_terminal", "start"),
    [
        ({"default": LONG_NAME.format(1)}, False, f"default: {LONG_NAME.format(1)} leads; 5 of 5"),
        ({"default": LONG_NAME.format(1)}, True, "ip-10-0-1-1 leads; 5 of 5"),
        (dict.fromkeys("abc", "x"), True, "a: x leads; b: x leads; c: x leads; 5 of 5"),
        (dict.fromkeys("abcde", "x"), True, "a: x leads; b: x leads; c: x leads; 2 more elections; 5 of 5"),
        ({"a": "", "b": "x"}, True, "b: x leads; 5 of 5"),
    ],
)
def test_healthy_line_names_up_to_three_leaders(leaders, is_terminal, start) -> None:
    """A terminal does not name the only election."""
    verdict = with_problems()
    elections = tuple(replace(UNANIMOUS, election=name, leader=leader) for name, leader in leaders.items())
    verdict = replace(verdict, view=replace(verdict.view, elections=elections))
    assert text_of(verdict, is_terminal=is_terminal).startswith(f"LEADER OK - {start}")


def test_long_reminder_replaces_the_healthy_summary() -> None:
    """It matters more than the leader's name."""
    assert text_of(with_problems(reminders="m" * 180)) == f"LEADER OK - {'m' * 180}"
