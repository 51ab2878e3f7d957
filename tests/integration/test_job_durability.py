"""No failure is forgotten at the job limit, on a full disk or beside older agents."""

import shlex
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from leader.api.run_reporting import JobRunLivenessConnection
from leader.base.capacity import MAX_JOBS
from leader.errors import Refused
from leader.jobs.claims.runs import CLAIM_TABLE_LIMIT
from tests.e2e.released import install_release
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.job_api import claim, operate, request, run_job, status_of
from tests.support.polling import until
from tests.support.schemas import check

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


@pytest.mark.slow
@pytest.mark.saturating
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


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.needs("git")
@pytest.mark.timeout(180)
def test_released_agents_and_clients_work_with_the_job_history(cluster: Cluster, tmp_path: Path) -> None:
    """An old client honours a disabled job, and an old agent's runs enter the history."""
    new, old = cluster.nodes["a"], cluster.add("b", Settings(cluster.quorum.urls, "4s"))
    old.program = install_release(tmp_path, "c08ba84").command
    create_jobs(new)
    run_job(new, "by-hand", manual=True)
    for job, code in (("disabled", 9), ("other", 0)):
        options = "--socket", str(new.socket), "--gap", "1ms", "--skipped-exit", "9"
        assert old.run("once", job, *options, "--", "true").code == code
    assert old.run("jobs", "--socket", str(new.socket)).code == 0
    check(request(new, "/v1/jobs")[1], "jobs")
    cluster.settle()
    assert request(new, "/v1/jobs/daily/disable", {})[0] == 409
    with pytest.raises(Refused, match="older version of leader on b"):
        run_job(new, "daily", manual=True)
    assert new.run("step-down", "--to", "b").code == 0
    until(old.leads, "the released agent leads")
    assert run_job(old, "daily", gap_ms=DAY_MS) == "taken"
    assert run_job(old, "legacy", 6, b"ignored") == "yours"
    until(lambda: "legacy" in (new.state / "records-test.log").read_text(), "its run is saved")
    assert status_of(new, "legacy")["failure"]["code"] == 6
    assert not any(old.problems().values())
