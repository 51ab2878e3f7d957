"""A problem keeps its job's short name on the way to a screen."""

import pytest

from leader.base.documents import internal_fields
from leader.display.decode import read_problem
from leader.display.health import evaluate_health
from leader.display.verdict import verdict_messages
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem, ProblemReport
from leader.problems.verdict import Verdict, fold_lost_runs
from tests.support.job_words import job_words
from tests.unit.display.examples import CLUSTER

DUMP = Problem(
    ProblemKind.LOST_RUNS, "dump was missed", job="dump-aaaaaaaaaa", subject="missed", short_name="dump"
)
PERSONAL = Problem(
    ProblemKind.LOST_RUNS,
    **job_words("crontabs/guest:3", "was missed"),
    job="call-555-aaaaaaaaaa",
    subject="missed",
    job_alias="crontabs/guest:3",
    short_name="call-555",
)


def received(*problems: Problem) -> list[Problem]:
    """Return the problems as a command decodes them from the verdict."""
    return [read_problem(internal_fields(each)) for each in problems]


def test_folded_lost_runs_show_short_names_and_link_exact_ones():
    """The page links each name to its job."""
    (folded,) = fold_lost_runs(received(DUMP, PERSONAL))
    assert folded.message.endswith("in the last 10 minutes: dump, call-555")
    assert folded.jobs == ("dump-aaaaaaaaaa", "call-555-aaaaaaaaaa")


@pytest.mark.parametrize("is_terminal", [False, True])
@pytest.mark.parametrize("problems", [[PERSONAL], [DUMP, PERSONAL]], ids=["alone", "folded"])
def test_personal_job_has_its_short_name_on_screens_and_its_alias_in_health(problems, is_terminal):
    """A pager may get the line of `leader health`, and any user can choose the name of a program."""
    verdict = Verdict(CLUSTER, ProblemReport(CLUSTER.node, 0, tuple(received(*problems))))
    (message,) = verdict_messages(verdict)
    assert ("call-555" in message.text, "guest" in message.text) == (True, False)
    _, line = evaluate_health(verdict, is_terminal=is_terminal)
    assert ("call-555" in line, "crontabs/guest:3" in line) == (False, True)
