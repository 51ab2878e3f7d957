"""A job's status, as derived from its history and its crontab lines."""

import pytest

from leader.jobs.history.status_builder import ClusterCrontabLines, job_status, run_status
from leader.model.gap import LINE_NONCE_PREFIX, MANUAL_NONCE_PREFIX
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_status import JobStatus
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus

KEY = "backup", "default"


def run(nonce, state, tick_ms, duration_ms=0):
    """Build a run on node a."""
    return JobHistoryEntry(nonce, state, "a", 1, tick_ms, tick_ms, duration_ms)


@pytest.mark.parametrize(
    ("nonce", "state", "shown"),
    [
        ("n", "done", ("done", 7, 0)),
        ("n", "running", ("running", None, None)),
        (f"{LINE_NONCE_PREFIX}1", "done", ("ended", 7, None)),
    ],
)
def test_run_shows_only_the_results_that_are_known(nonce, state, shown):
    """The stored code 0 of an `is-leader` line may hide a failure."""
    summary = run_status(run(nonce, state, 100, 7))
    assert (summary.state, summary.duration_ms, summary.code) == shown


def test_job_without_runs_has_no_times():
    """A zero would be displayed as 1970, or as an instant success."""
    assert job_status(JobHistory(KEY), None, with_runs=True) == JobStatus(*KEY)


@pytest.mark.parametrize("with_runs", [True, False])
def test_status_takes_each_field_from_the_latest_run_of_its_kind(with_runs):
    """A running run has no result, a manual one is no call, and an ended one is no success."""
    runs = (
        run(f"{MANUAL_NONCE_PREFIX}1", "running", 300),
        ended := run(f"{LINE_NONCE_PREFIX}1", "done", 200, 5),
        run("success", "done", 100, 7),
    )
    status = job_status(
        JobHistory(KEY, runs, longest_success_ms=9, cleared_ms=50), {"a"}, with_runs=with_runs
    )
    assert (status.last_result, status.last_call_ms, status.cleared_ms) == (run_status(ended), 200, 50)
    assert (status.last_success_ms, status.longest_success_ms) == (107, 9)
    assert status.runs == (tuple(map(run_status, runs)) if with_runs else ())


@pytest.mark.parametrize("digests", [("x", "x", "y"), ("", "", "")])
def test_line_is_listed_once_with_all_nodes_that_have_it(digests):
    """Inventories without a digest are still told apart. Node d has not scanned yet."""
    nodes = [
        NodeCronSnapshot(
            node, NodeCronStatus(digest), CrontabInventory((GuardedCrontabLine("backup", number=n),))
        )
        for node, digest, n in zip("bac", digests, (1, 1, 2), strict=True)
    ]
    views = ClusterCrontabLines([*nodes, NodeCronSnapshot("d")]).views(KEY, 0)
    assert [(view.nodes, view.next_run_ms) for view in views] == [(("a", "b"), 60_000), (("c",), 60_000)]
