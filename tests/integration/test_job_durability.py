"""No failure is forgotten at the job limit or on a full disk."""

import shlex
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from leader.api.run_reporting import JobRunLivenessConnection
from leader.base.capacity import MAX_JOBS
from leader.jobs.claims.runs import CLAIM_TABLE_LIMIT
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.job_api import claim, operate, request, run_job, status_of
from tests.support.polling import until

pytestmark = pytest.mark.stage("timing")

DAY_MS = 86_400_000


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Run one agent on three new servers."""
    with quorum_of(3) as quorum, short_directory() as directory:
        settings = Settings(quorum.urls, "4s", more="[jobs]\nkeep_output = true")
        with Cluster(directory, settings, "a", quorum) as cluster:
            cluster.settle()
            yield cluster


def create_jobs(node: Node) -> None:
    """Leave a failed job, one within its gap and a disabled one."""
    run_job(node, "failed", 3, b"no such table")
    run_job(node, "daily", gap_ms=DAY_MS)
    run_job(node, "disabled")
    operate(node, "disabled", "disable")


def assert_jobs_remain(node: Node) -> None:
    """Check on the leader that the effects of `create_jobs` have lasted."""
    assert status_of(node, "failed")["failure"]["code"] == 3
    assert request(node, "/v1/jobs/failed")[1]["in_trouble"]
    assert operate(node, "failed", "logs")["text"] == "no such table"
    assert run_job(node, "daily", gap_ms=DAY_MS) == run_job(node, "disabled") == "taken"


@pytest.mark.stage("load")
@pytest.mark.timeout(300)
def test_job_limit_evicts_only_unimportant_jobs_and_warns(cluster: Cluster) -> None:
    """Gap and overlap hold although the servers have evicted those runs."""
    node = cluster.nodes["a"]
    create_jobs(node)
    with closing(JobRunLivenessConnection(claim(node, "long")[1])) as connection:
        connection.maintain()
        count = CLAIM_TABLE_LIMIT.max_jobs + 100
        for number in range(count):
            # The last jobs fail, and fill the history almost completely.
            run_job(node, f"job-{number}", code=int(count - number < MAX_JOBS - 80))
        assert_jobs_remain(node)
        assert run_job(node, "long", overlap="skip") == "overlaps"
    until(lambda: len(request(node, "/v1/job-status")[1]["jobs"]) == MAX_JOBS, "the limit holds")
    assert request(node, "/v1/job-status")[1]["limit_warning"]


@pytest.mark.stage("cron")
@pytest.mark.needs("root", "unshare")
def test_full_disk_stops_no_job_and_is_reported(cluster: Cluster) -> None:
    """Saving resumes when there is space again."""
    node = cluster.nodes["a"]
    node.stop()
    mount = f'mount -t tmpfs -o size=256k,mode=700 none {shlex.quote(str(node.state))} && exec "$@"'
    node.command_prefix = ("unshare", "--mount", "sh", "-c", mount, "sh")
    cluster.settle()
    state = Path(f"/proc/{node.pid}/root{node.state}")
    with suppress(OSError):
        (state / "filler").write_bytes(bytes(300_000))
    create_jobs(node)
    assert_jobs_remain(node)
    assert "No space" in request(node, "/v1/job-status")[1]["storage_problem"]
    (state / "filler").unlink()
    until(lambda: not request(node, "/v1/job-status")[1]["storage_problem"], "the history is saved")
    assert "disabled/disabled" in (state / "records-test.log").read_text()
