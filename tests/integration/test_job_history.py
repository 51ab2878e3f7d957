"""The job history on real agents: expiry, late results, and that it suppresses no due run."""

import time
from collections.abc import Iterator
from contextlib import closing

import pytest

from leader.api.claims import JobClaimRetryState, JobInvocation, claim_tick
from leader.api.run_reporting import JobRunLivenessConnection, JobRunReportBuilder, report_end
from leader.base import clock
from leader.model.job_history import JOB_EXPIRY_MS
from leader.model.schedule import DAY_MS
from tests.integration.long_leases import seeded_quorum
from tests.support.agents import Cluster, Node, Settings, short_directory
from tests.support.inventories import CrontabTree
from tests.support.job_api import claim, operate, request, run_job, status_of
from tests.support.polling import until

with_longer_lease = pytest.mark.parametrize("lease", ["6s"])
"""A call with a short gap has one attempt, which times out after a tenth of the lease."""


@pytest.fixture
def lease() -> str:
    """Return a lease that is short, because the election after a reboot waits for it."""
    return "3s"


@pytest.fixture
def cluster(lease: str) -> Iterator[Cluster]:
    """Provide a cluster with one node, which is not started yet."""
    with (
        seeded_quorum() as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, lease), "", quorum) as cluster,
    ):
        cluster.add("a")
        yield cluster


def fail_at(node: Node, job: str, tick_ms: int, gap_ms: int = 1000) -> str:
    """Call a failing job whose clock shows `tick_ms`, and return the decision."""
    call = JobInvocation(str(node.socket), job, "default")
    call.tick_ms = tick_ms
    response = claim_tick(JobClaimRetryState(call, {}, gap_ms, None))
    if response["leader-claim"] == "yours":
        report_end(JobRunReportBuilder(call, int(response["leader-term"])), "failed", 1)
    return response["leader-claim"]


def reboot(cluster: Cluster, job: str) -> None:
    """Once a job is saved, restart the agent on empty servers."""
    node = cluster.nodes["a"]
    saved = node.state / "records-test.log"
    until(lambda: saved.exists() and f"history/{job}:" in saved.read_text(), "the job is saved")
    node.kill()
    for index in range(3):
        cluster.quorum.restart(index, keep_data=False)
    node.start()


@with_longer_lease
def test_only_jobs_outside_the_crontabs_expire_or_count_as_removed(cluster: Cluster) -> None:
    """An incomplete inventory is no evidence that a line is gone."""
    node, tree = cluster.nodes["a"], CrontabTree(cluster.directory / "root")
    header, line = f"LEADER_SOCKET={node.socket}\n", "@yearly root leader once {} -- true\n"
    tree.write(header + line.format("rare") + line.format("retired"))
    node.environment["LEADER_CRON_ROOT"] = str(tree.root)
    cluster.settle()
    until(lambda: status_of(node, "rare"), "the crontab is scanned")
    cutoff_ms = clock.wall_ms() - JOB_EXPIRY_MS
    for job, days in (("rare", -1), ("expired", -1), ("recent", 1), ("retired", 1)):
        assert fail_at(node, job, cutoff_ms + days * DAY_MS) == "yours"

    def removed_flags() -> dict[str, bool]:
        jobs = request(node, "/v1/job-status")[1]["jobs"]
        return {job["job"]: job["removed"] for job in jobs if job["failure"]}

    assert removed_flags() == {"rare": False, "recent": False, "retired": False}
    tree.write(header + line.format("$UNKNOWN"))
    until(lambda: not status_of(node, "retired")["lines"], "the incomplete crontab is scanned")
    assert removed_flags() == {"rare": False, "recent": False, "retired": False}
    tree.write("")
    until(lambda: removed_flags() == {"recent": False, "retired": True}, "the lines are known to be gone")


@with_longer_lease
def test_followers_record_a_skip_once_if_the_leader_gets_no_call(cluster: Cluster) -> None:
    """Otherwise the run would be reported as missed."""
    cluster.add("b")
    cluster.add("c")
    leader = cluster.settle()
    fail_at(leader, "job", clock.wall_ms() - DAY_MS)
    operate(leader, "job", "disable")
    for node in cluster.others(leader):
        until(lambda node=node: status_of(node, "job").get("disabled"), "the follower knows")
        assert run_job(node, "job", gap_ms=45_000) == "taken"
    for node in cluster.nodes.values():
        until(lambda node=node: status_of(node, "job")["recent"] == ["disabled", "failed"], "it is recorded")
        assert status_of(node, "job")["skipped_total"] == 1


def test_run_before_clock_was_set_back_suppresses_runs_only_for_its_gap(cluster: Cluster) -> None:
    """The corrected clock shows the start's time again, when only the history remembers it."""
    node, tick_ms = cluster.settle(), clock.wall_ms() + DAY_MS
    assert fail_at(node, "job", tick_ms) == "yours"
    reboot(cluster, "job")
    time.sleep(1)  # the gap
    cluster.settle()
    assert fail_at(node, "job", tick_ms, gap_ms=DAY_MS) == "taken"
    assert fail_at(node, "job", tick_ms) == "yours"


@pytest.mark.slow
@pytest.mark.parametrize(("survives", "decision"), [(False, "yours"), (True, "overlaps")])
def test_restored_run_blocks_the_next_only_if_it_still_runs(
    cluster: Cluster, decision: str, *, survives: bool
) -> None:
    """The call arrives before the restarted agent can know."""
    node = cluster.settle()
    with closing(JobRunLivenessConnection(claim(node, "job")[1])) as connection:
        reboot(cluster, "job")
        if survives:
            connection.maintain()
        call = JobInvocation(str(node.socket), "job", "default")
        call.tick_ms += DAY_MS
        response = claim_tick(JobClaimRetryState(call, {"overlap": "skip"}, 45_000, 20_000))
        assert response["leader-claim"] == decision


@pytest.mark.slow
def test_rerun_does_not_overlap_a_manual_run(cluster: Cluster) -> None:
    """An operator has already restarted the interrupted job."""
    node = cluster.settle()
    claim(node, "job")
    with closing(JobRunLivenessConnection(claim(node, "job", manual=True)[1])) as connection:
        connection.maintain()
        until(lambda: "interrupted" in status_of(node, "job")["recent"], "the scheduled run is interrupted")
        with node.client(10).once("job", gap=3600, overlap="skip", rerun_interrupted=True) as tick:
            assert tick is None


@pytest.mark.slow
def test_library_reports_its_result_after_the_agent_restarts(cluster: Cluster) -> None:
    """The block has long returned by then."""
    node = cluster.settle()
    with node.client(10).once("job") as tick:
        assert tick is not None
        node.kill()
    node.start()
    until(lambda: status_of(node, "job").get("recent") == ["done"], "the result arrives")
