"""A problem keeps its job's short name on the way to a screen."""

from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from leader.problems.verdict import fold_lost_runs


def test_folded_lost_runs_show_short_names_and_link_exact_ones():
    """A personal job is called by user and line too, since a pager may get the line of `leader health`."""
    problems = (
        Problem(ProblemKind.LOST_RUNS, "", job="dump-aaaaaaaaaa", subject="missed", short_name="dump"),
        Problem(
            ProblemKind.LOST_RUNS, "", job="call-aaaaaaaaaa", subject="missed", job_alias="crontabs/guest:3"
        ),
    )
    (folded,) = fold_lost_runs([Problem.from_verdict_json(each.to_verdict_json()) for each in problems])
    assert folded.message.endswith("in the last hour: dump, crontabs/guest:3")
    assert folded.jobs == ("dump-aaaaaaaaaa", "call-aaaaaaaaaa")
