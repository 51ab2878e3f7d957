"""The summary that `leader status` shows on a terminal."""

import re
from dataclasses import replace

import pytest

from leader.base.snapshot import StoppedNodeView
from leader.display.job_list import summarize_jobs
from leader.display.status_screen import terminal_status
from tests.unit.display.examples import AWS, NO_MAJORITY, instance, large, three_machines
from tests.unit.display.health_examples import verdict_of
from tests.unit.display.job_examples import JOBS
from tests.unit.display.rendering import render
from tests.unit.display.status_screen import STATE, status_lines, words
from tests.unit.problems.safeguard_examples import with_node

LINES_ABOVE_PROMPT = 23


def test_healthy_status_begins_with_the_election_and_has_no_term_or_build_number() -> None:
    """Each machine has one row, with the short names of its node and its Redis server."""
    lines = words(status_lines(replace(AWS, version="0.1.0.post20300131235959"), jobs=1))
    assert lines[:7] == [
        "OK: cluster prod has no problems",
        "ip-10-0-1-23 leads",
        "NODE STATE REDIS SERVER STATE LATENCY",
        "ip-10-0-1-23 leads ip-10-0-1-23 responds 0.4 ms",
        "ip-10-0-2-23 (this node) ready ip-10-0-2-23 responds 0.4 ms",
        "ip-10-0-3-23 ready ip-10-0-3-23 responds 0.4 ms",
        "3 nodes are ready; 3 of 3 Redis servers respond; 1 to spare",
    ]
    assert [line.split()[0] for line in lines[7:-1]] == ["JOB", "job-000"]
    assert lines[-1] == "5 safeguards against lost runs are on; lease 10s; leader 0.1.0"


@pytest.mark.parametrize("size", [(80, 24), (140, 60)])
def test_healthy_status_fits_24_lines_on_any_terminal(size: tuple[int, int]) -> None:
    """It lists all jobs, or else only counts them."""
    for count in range(1, 30):
        lines = status_lines(AWS, jobs=count, size=size)
        listed = sum(line.startswith("job-") for line in lines)
        assert len(lines) <= LINES_ABOVE_PROMPT
        assert (listed, f"{count} jobs ({count} never run): leader jobs" in lines) in (
            (count, False),
            (0, True),
        )


def test_higher_terminal_lists_more_failing_jobs() -> None:
    """They get the lines that are left above the prompt."""
    assert len(status_lines(AWS, jobs=200, failing=99)) == LINES_ABOVE_PROMPT
    assert len(status_lines(AWS, jobs=200, failing=99, size=(140, 40))) == 39


@pytest.mark.parametrize("width", [44, 60, 80, 140])
def test_long_names_stay_distinct_at_any_width(width: int) -> None:
    """These have no domain to lose. A narrow terminal gets the two tables one below the other."""
    names = [f"production-application-{number}-in-frankfurt-am-main" for number in ("one", "two", "six")]
    lines = status_lines(three_machines(names), size=(width, 24))
    assert max(map(len, lines)) <= width
    rows = [line for line in lines if re.search(r"  (leads|ready|responds)\b", line)]
    for number in ("one", "two", "six"):
        assert " ".join(rows).count(number) == 2, "\n".join(lines)


def test_status_of_a_large_cluster_fits_one_screen_with_the_faulty_node_first() -> None:
    """It has 200 nodes, 7 Redis servers and 50 elections, and 1,000 replicas have stopped."""
    view = replace(large(50, 200), instances=tuple(map(instance, "abcdefg")))
    view = replace(
        view, nodes=(*view.nodes[:-1], replace(view.nodes[-1], fit=False, reason="its load is high"))
    )
    stopped = tuple(StoppedNodeView(f"old-{number}", 1000) for number in range(20))
    lines = status_lines(replace(view, stopped=stopped, stopped_count=1000), jobs=200)
    assert len(lines) <= LINES_ABOVE_PROMPT
    assert words(lines)[3].startswith("node-199 ")
    assert {"193 more, all fine; 1000 stopped: leader top", "node-199: its load is high"} <= set(lines)


def test_status_of_many_jobs_fits_one_screen_with_the_failing_ones_first() -> None:
    """Otherwise the verdict would scroll away."""
    for failing in (1, 2, 3, 50):
        lines = status_lines(jobs=200, failing=failing)
        assert len(lines) <= LINES_ABOVE_PROMPT, "\n".join(lines)
        rows = [line.split()[0] for line in lines if line.startswith("job-")]
        assert rows[0] == f"job-{(200 - failing) % 200:03}"
        hidden, rest = failing - len(rows), 200 - len(rows)
        others = f", {hidden} of them with a problem" if hidden else f" ({rest} never run)"
        assert f"and {rest} more{others}: leader jobs" in lines


def test_status_says_why_a_node_is_not_ready_and_names_other_versions() -> None:
    """A silent node's version may be out of date."""
    state = with_node(STATE, "b", paused=True, reason="by root: patching", version="0.0.9.post20300131235959")
    text = "\n".join(words(status_lines(with_node(state, "c", seen_ms_ago=60_000, version="0.0.8").view)))
    for expected in ("\nb paused ", "\nc silent for 1m ", "\n1 node is ready, 2 are not; "):
        assert expected in text
    assert "\nb is paused by root: patching\nother versions: 0.0.9 on b\n" in text


def test_status_names_a_paused_node_before_the_silent_ones() -> None:
    """Their names come first in the alphabet."""
    view = with_node(STATE, "b", paused=True, reason="by root").view
    dead = (replace(view.nodes[0], name=f"a{number}", seen_ms_ago=60_000) for number in range(9))
    assert "b is paused by root" in status_lines(replace(view, nodes=(*dead, *view.nodes)))


def test_status_shows_a_build_number_only_if_nothing_else_tells_two_versions_apart() -> None:
    """Both nodes run the same release."""
    view = replace(with_node(STATE, "b", version="0.1.0.post2").view, version="0.1.0.post1")
    assert "other versions: 0.1.0.post2 on b" in status_lines(view)


def test_status_does_not_list_a_build_of_its_own_release_as_another_version() -> None:
    """This node was installed from a source without a commit time."""
    state = with_node(STATE, "b", version=f"{STATE.view.version}.post20300131235959")
    assert not [line for line in status_lines(state.view) if "other versions" in line]


def test_status_counts_no_results_during_an_outage() -> None:
    """They would suggest that the jobs still run."""
    statuses = tuple(replace(JOBS.jobs[0], job=f"job-{number}") for number in range(30))
    verdict = verdict_of(NO_MAJORITY)
    jobs = summarize_jobs(replace(JOBS, jobs=statuses), verdict.problems)
    assert "30 jobs: leader jobs" in render(*terminal_status(verdict, jobs, None), width=80).splitlines()
