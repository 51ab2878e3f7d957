"""Mutants of cron failover and of the wait for a due line. A test file lists those that its stories kill."""

from collections.abc import Callable
from typing import NamedTuple

import pytest

from tests.support.processes import PROJECT
from tests.virtual.harness.mutants import mutated

POLICY, DETECTOR = "leader/jobs/cron_failover/policy.py", "leader/jobs/cron_failover/detector.py"
PATTERN, CALL_RULE = "leader/jobs/cron_failover/call_pattern.py", "leader/jobs/cron_failover/waiting_calls.py"
EXTERNAL, SUCCESSORS = "leader/jobs/cron_failover/external_jobs.py", "leader/election/rules/successors.py"
BLACKOUTS, PERSONAL = (
    "leader/jobs/cron_failover/blackout_monitor.py",
    "leader/jobs/cron_failover/personal_lines.py",
)
LINE_CLAIMS = "leader/jobs/line_claims/service.py"


class Mutant(NamedTuple):
    """A text of the product, and what replaces it."""

    file: str
    old: str
    new: str = "False"


type MutantsByStory = dict[Callable, list[Mutant]]


def for_each_mutant(table: MutantsByStory) -> pytest.MarkDecorator:
    """Parametrize a test with each `mutant`, and the `story` that must kill it."""
    cases = [pytest.param(story, mutant, id=mutant.old) for story in table for mutant in table[story]]
    return pytest.mark.parametrize(("story", "mutant"), cases)


def stale_mutants(table: MutantsByStory) -> list[Mutant]:
    """Return the mutants whose text does not occur exactly once in their file."""
    mutants = [*mutants for mutants in table.values()]
    return [mutant for mutant in mutants if (PROJECT / mutant.file).read_text().count(mutant.old) != 1]


def assert_story_kills(cluster, story: Callable, mutant: Mutant) -> None:
    """Check that an assertion of the story fails. An exception in an agent does not count."""
    with mutated(*mutant), pytest.raises(AssertionError):
        story(cluster)
    assert "Traceback" not in cluster.describe()
