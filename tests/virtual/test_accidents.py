"""Everyday accidents break no promise, and routine work goes unnoticed.

`accidents/checker.py` states the promise, and `accidents/tables.py` lists what is played.
"""

import random

import pytest

from tests.support.processes import PROJECT
from tests.virtual.accidents.checker import Limit, Rule
from tests.virtual.accidents.play import TIMINGS, play_accidents, play_routine
from tests.virtual.accidents.summaries import misleading_summaries
from tests.virtual.accidents.tables import ACCIDENTS, ROUTINES, Target
from tests.virtual.harness.mutants import mutated

pytestmark = pytest.mark.timeout(900)

PAIR_COUNT = 8


def case(strikes: dict[str, Target], timing: str, *, is_slow: bool):
    """Return the parameters for playing accidents together."""
    name = "+".join(f"{accident}:{target}" for accident, target in strikes.items()) + f":{timing}"
    return pytest.param(strikes, timing, id=name, marks=[pytest.mark.slow] * is_slow)


def single_cases():
    """Yield each accident on its usual target, and as slow tests on every target and at both timings."""
    for name, accident in ACCIDENTS.items():
        for target in dict.fromkeys((accident.target, Target.LEADER, Target.FOLLOWER, Target.ALL)):
            for timing in TIMINGS:
                is_usual = (target, timing) == (accident.target, accident.timing)
                yield case({name: target}, timing, is_slow=not is_usual)


def pair_cases():
    """Yield two accidents at a time, on different machines, so that neither undoes the other."""
    for seed in range(PAIR_COUNT):
        chance = random.Random(seed)
        # Ranking each name by itself keeps most pairs as they are when the table grows.
        first, second, *_ = sorted(ACCIDENTS, key=lambda name: random.Random(f"{seed} {name}").random())
        strikes = {first: Target.LEADER, second: chance.choice((Target.FOLLOWER, Target.FOLLOWERS))}
        yield case(strikes, chance.choice(list(TIMINGS)), is_slow=True)


@pytest.mark.parametrize(("strikes", "timing"), [*single_cases(), *pair_cases()])
def test_accident_breaks_no_promise(cluster, strikes, timing):
    """Its notifications can also be understood from their first words."""
    assert play_accidents(cluster, strikes, TIMINGS[timing]) == []
    assert list(misleading_summaries(cluster.alerts.received)) == []


@pytest.mark.parametrize("timing", ["short", pytest.param("long", marks=pytest.mark.slow)])
@pytest.mark.parametrize("routine", ROUTINES)
def test_routine_work_loses_and_repeats_no_run_and_sends_nothing(cluster, routine, timing):
    """It begins just before the jobs are due, or while one is running."""
    assert play_routine(cluster, ROUTINES[routine], TIMINGS[timing]) == []


UNALERTED_JOBS = (
    "leader/alerts/engine.py",
    "and problem.kind not in consequences:",
    "and problem.kind not in consequences and not problem.job:",
)
MUTANTS = {
    Rule.REPEATED: (
        "stopped_cron:follower:short",
        "leader/fastpath.py",
        "message)\n    return code",
        "message)\n    return code if arguments else 0",
    ),
    Rule.UNREPORTED: ("stopped_cron:all:short", *UNALERTED_JOBS),
    Rule.OK_WITHOUT_JOBS: (
        "stopped_cron:all:long",
        "leader/problems/problem_rules.py",
        "return [\n        *_leadership(",
        "return [] and [*_leadership(",
    ),
    Rule.JOB_SHOWN_FINE: (
        "crontab_typo:all:short",
        "leader/cron/file_scan.py",
        "return _as_ignored(scan, [*lines, *unguarded], malformed)",
        "return scan",
    ),
    Rule.OK_WITHOUT_ALERTS: ("stopped_cron:follower:long", *UNALERTED_JOBS),
    Rule.OK_WITHOUT_SPARE: (
        "stopped_agent:followers:long",
        "leader/problems/spare_leader.py",
        "if not last or",
        "if last or not last or",
    ),
    Rule.NO_RECOVERY: (
        "stopped_cron:follower:long",
        "leader/alerts/notification_policy.py",
        "return None if last.is_final else",
        "return None if last else",
    ),
    Rule.EXTRA_RECOVERY: (
        "stopped_cron:follower:long",
        "leader/alerts/notification_policy.py",
        "return Notification(alert, reports_problem=True, is_final=is_over)",
        "return Notification(alert, reports_problem=False, is_final=True) if is_over else None",
    ),
}
"""By rule, an accident and a bug that breaks the rule in it."""


@pytest.mark.slow
@pytest.mark.parametrize("rule", MUTANTS, ids=lambda rule: rule.name)
def test_checker_detects_a_mutant(cluster, rule):
    """A rule that never fires would prove nothing."""
    case_name, *mutant = MUTANTS[rule]
    accident, target, timing = case_name.split(":")
    with mutated(*mutant):
        violations = play_accidents(cluster, {accident: Target(target)}, TIMINGS[timing])
    assert rule in {violation.rule for violation in violations}


@pytest.mark.parametrize("limit", Limit, ids=lambda limit: limit.name)
def test_each_exception_quotes_the_manual(limit):
    """A limit that is removed there must not go on excusing failures here."""
    assert limit in " ".join((PROJECT / "leader/manual/guide/promises.md").read_text().split())
