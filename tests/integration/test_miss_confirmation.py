"""Real agents report only the misses that the cluster confirms, and no failure of a removed job."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from leader.missed_runs.records import MISS_FILE
from leader.model.runs import MAX_STORED_RUNS
from tests.faults.proxy import Fault
from tests.faults.wall import ProxyGroup, wall
from tests.integration.long_leases import seeded_quorum
from tests.integration.test_alerts import expect, jobs_section, start
from tests.support.agents import Cluster, Node, Settings, short_directory
from tests.support.inventories import CrontabTree, inventory_document, inventory_of
from tests.support.job_api import request, run_job, status_of
from tests.support.polling import until
from tests.support.receivers import Receiver, receiver

pytestmark = [pytest.mark.slow, pytest.mark.needs("curl"), pytest.mark.timeout(300)]
UNDECIDED = 75


@pytest.fixture
def pager() -> Iterator[Receiver]:
    """Provide a receiver."""
    with receiver() as started:
        yield started


@pytest.fixture
def proxies() -> Iterator[ProxyGroup]:
    """Run three Redis servers behind proxies that can identify each agent."""
    with seeded_quorum() as quorum, short_directory() as directory, wall(quorum.urls, directory) as started:
        yield started


@pytest.fixture
def cluster(proxies: ProxyGroup, pager: Receiver) -> Iterator[Cluster]:
    """Provide a cluster without nodes."""
    # A claim without a gap has one attempt, which must pass the proxies within a tenth of the lease.
    settings = Settings(proxies.urls, "10s", more=jobs_section(pager))
    with short_directory() as directory, Cluster(directory, settings, "") as started:
        yield started


def call(node: Node, job: str, gap: str) -> int:
    """Call a job as cron would, without a wait; return the exit code."""
    return node.run("once", job, "--gap", gap, "--wait", "0s", "--", "true").code


def missed_counts(node: Node) -> dict[str, int]:
    """Return each job's number of missed runs in `leader jobs --json`."""
    return {job["job"]: job["missed"] for job in request(node, "/v1/jobs")[1]["jobs"]}


@pytest.mark.parametrize("is_killed", [False, True])
def test_cut_off_follower_reports_only_the_run_that_no_node_started(
    cluster: Cluster, proxies: ProxyGroup, pager: Receiver, *, is_killed: bool
) -> None:
    """One job's start is still in the history when the follower returns, and another's has been trimmed."""
    leader = start(cluster)
    (follower,) = cluster.others(leader)
    proxies.misbehave(Fault.SWALLOW_ALL, 0, 1, 2, pid=follower.pid)
    until(lambda: follower.status()["tolerates"] < 0, "the follower has no majority")
    assert run_job(leader, "daily", gap_ms=45_000) == "yours"
    for job, gap in (("daily", "45s"), ("frequent", "0s"), ("timer", "45s")):
        assert call(follower, job, gap) == UNDECIDED
    for _ in range(MAX_STORED_RUNS + 1):
        assert run_job(leader, "frequent") == "yours"
    outage, *others = request(follower, "/v1/problems")[1]["problems"]
    assert outage["detail"] == "this node saw no start of: daily, frequent, timer"
    assert not any(problem["job"] for problem in others)
    saved = follower.state / MISS_FILE
    until(lambda: saved.exists() and "timer" in saved.read_text(), "the misses are saved")
    if is_killed:
        follower.kill()
        start(cluster, follower.name)
    proxies.mend()
    expect(pager, "timer was missed")
    until(lambda: not saved.exists(), "all misses are decided")
    for node in (leader, follower):
        assert missed_counts(node) == {"daily": 0, "frequent": 0, "timer": 1}


def test_removed_job_stays_removed_while_a_node_has_no_inventory(
    cluster: Cluster, pager: Receiver, tmp_path: Path
) -> None:
    """The second node never scans its crontabs, like one that is still starting."""
    node, tree = cluster.add("a"), CrontabTree(tmp_path)
    node.environment["LEADER_CRON_ROOT"] = str(tmp_path)
    lines = [f"0 0 29 2 * root leader once {job} --socket {node.socket} -- true\n" for job in ("pay", "rare")]
    tree.write("".join(lines))
    start(cluster, "a", minute_s=2)
    inventory_of(node)
    run_job(node, "pay", 3)
    until(lambda: "pay failed" in str(pager.heard), "the failure is reported")
    tree.write(lines[1])
    until(lambda: "pay is no longer scheduled" in str(pager.heard), "the removal is reported")
    other = cluster.add("b")
    other.environment["LEADER_CRON_ROOT"] = "none"
    start(cluster, "b", minute_s=2)
    until(lambda: len(inventory_document(node)["nodes"]) == 2, "the first node knows the second")
    for each in (node, other):
        until(lambda each=each: status_of(each, "pay").get("removed"), f"{each} shows the job as removed")
        assert not any(problem["job"] for problem in request(each, "/v1/problems")[1]["problems"])
