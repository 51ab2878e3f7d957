"""The summary that `leader status` shows on a terminal."""

from dataclasses import replace

from leader.base.snapshot import ClusterStatusView
from leader.display.job_list import summarize_jobs
from leader.display.status_screen import terminal_status
from leader.problems.model import Problem, ProblemReport
from leader.problems.verdict import Verdict
from tests.unit.display.job_examples import JOBS, WALL_MS
from tests.unit.display.rendering import render
from tests.unit.problems.safeguard_examples import healthy_state, report_of, with_node

STATE = healthy_state("abc")
LINES_ABOVE_PROMPT = 23


def status_lines(view: ClusterStatusView = STATE.view, *, jobs: int = 0, failing: int = 0) -> list[str]:
    """Render the status at 80 columns. The failing jobs are the last ones by name."""
    statuses = tuple(replace(JOBS.jobs[0], job=f"job-{number:03}", disabled=None) for number in range(jobs))
    problems = tuple(
        Problem(
            "failed",
            f"{status.job} failed on a-node-with-a-long-name with exit code 3",
            election=status.election,
            job=status.job,
            location="/etc/cron.d/application:17",
        )
        for status in statuses[jobs - failing :]
    )
    presenters = summarize_jobs(replace(JOBS, jobs=statuses), problems)
    verdict = Verdict(view, ProblemReport("a", WALL_MS, problems))
    return render(*terminal_status(verdict, presenters, report_of(STATE)), width=80).splitlines()


def test_healthy_status_shows_verdict_leader_jobs_nodes_and_servers_in_few_lines() -> None:
    """The safeguards that are on take a few words."""
    starts = ("OK: ", "a (this node) leads", "JOB ", "job-000 ", "3 nodes are ready", STATE.view.verdict)
    lines = list(filter(None, status_lines(jobs=1)))
    assert all(map(str.startswith, lines, starts)), lines
    assert lines[len(starts) : -1] == ["5 safeguards are on"]


def test_status_of_many_jobs_fits_one_screen_with_the_failing_ones_first() -> None:
    """Otherwise the verdict would scroll away."""
    for failing in (0, 1, 2, 3, 50):
        lines = status_lines(jobs=200, failing=failing)
        assert len(lines) <= LINES_ABOVE_PROMPT, "\n".join(lines)
        rows = [line.split()[0] for line in lines if line.startswith("job-")]
        assert rows[0] == f"job-{(200 - failing) % 200:03}"
        others = f"{failing - len(rows)} of them" if failing > len(rows) else "none"
        assert f"and {200 - len(rows)} more, {others} with a problem: leader jobs" in lines


def test_status_names_each_node_that_is_not_ready_or_has_another_version() -> None:
    """The ready ones share a line."""
    state = with_node(STATE, "b", paused=True, reason="patching", version="0.0.9")
    lines = status_lines(with_node(state, "c", seen_ms_ago=60_000).view)
    expected = {"1 node is ready: a (this node)", "b is paused: patching", "c is silent: last seen 1m ago"}
    assert set(lines) >= {*expected, "other versions: 0.0.9 on b"}


def test_status_names_a_paused_node_before_the_silent_ones() -> None:
    """Their names come first in the alphabet."""
    view = with_node(STATE, "b", paused=True, reason="patching").view
    dead = (replace(view.nodes[0], name=f"a{number}", seen_ms_ago=60_000) for number in range(9))
    assert "b is paused: patching" in status_lines(replace(view, nodes=(*dead, *view.nodes)))


def test_status_does_not_list_a_build_of_its_own_release_as_another_version() -> None:
    """This node was installed from a source without a commit time."""
    state = with_node(STATE, "b", version=f"{STATE.view.version}.post20300131235959")
    assert not [line for line in status_lines(state.view) if "other versions" in line]
