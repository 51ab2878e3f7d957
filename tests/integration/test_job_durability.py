"""No failure is forgotten: reboots, replaced machines, the job limit, a full disk and older agents."""

import shlex
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from leader.api.run_reporting import JobRunLivenessConnection
from leader.base.capacity import MAX_JOBS
from leader.claims.runs import CLAIM_TABLE_LIMIT
from leader.errors import Refused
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


def wait_for_states(node: Node, job: str, *states: str) -> None:
    """Wait until a node shows exactly these runs."""
    until(lambda: status_of(node, job).get("recent") == list(states), f"{job} shows {states}", 40)


def test_job_history_survives_full_reboot_and_node_replacement(cluster: Cluster) -> None:
    """The state directory restores the servers, and they restore the new machine."""
    old = cluster.nodes["a"]
    claim(old, "cut-off")
    create_jobs(old)
    old.kill()
    for index in range(3):
        cluster.quorum.restart(index, keep_data=False)
    assert_jobs_remain(cluster.settle())
    wait_for_states(old, "cut-off", "interrupted")
    old.stop()
    cluster.remove(old)
    cluster.add("b")
    assert_jobs_remain(cluster.settle())


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_job_history_survives_replacing_each_node_and_server(cluster: Cluster) -> None:
    """In the end no original copy is left."""
    create_jobs(cluster.nodes["a"])
    for index, (old, new) in enumerate(("ab", "bc", "cd")):
        cluster.remove(cluster.nodes[old])
        cluster.quorum.restart(index, keep_data=False)
        cluster.add(new)
        assert_jobs_remain(cluster.settle())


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
@pytest.mark.timeout(180)
def test_jobs_that_outlive_their_agent_are_recorded_correctly(cluster: Cluster, tmp_path: Path) -> None:
    """One ends during a long outage, and the other is still running after it."""
    node, other = cluster.nodes["a"], cluster.add("b")
    other.start()
    wait_for_end = f"until [ -e {tmp_path}/end ]; do sleep 0.1; done"
    ending = node.begin("once", "ends", "-c", f"touch {tmp_path}/ends; {wait_for_end}; exit 5")
    node.begin("once", "continues", "-c", f"touch {tmp_path}/continues; exec sleep 170")
    for job in ("ends", "continues"):
        # Other nodes show a claimed run as running even before its agent has told the caller.
        until((tmp_path / job).exists, f"{job} has started")
        wait_for_states(other, job, "running")
    node.kill()
    (tmp_path / "end").touch()
    assert ending.wait(30) == 5
    saved = other.state / "records-test.log"
    until(lambda: saved.read_text().count("interrupted") >= 2, "the new leader records both", 40)
    node.start()
    wait_for_states(other, "ends", "failed")
    wait_for_states(other, "continues", "running")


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
