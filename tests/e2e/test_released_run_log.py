"""The run log beside the previous release, and after an upgrade from it."""

import json
from collections.abc import Iterator

import pytest

from tests.e2e.mixed_cluster import hand_over, output_of
from tests.e2e.released import Release, shared_release
from tests.integration.long_leases import seed_released_lease
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.logged_jobs import finish_job, guarded_job
from tests.support.polling import until
from tests.support.processes import ProcessResult

pytestmark = [pytest.mark.stage("cron"), pytest.mark.needs("git", "root"), pytest.mark.timeout(300)]
SECRET = "s3cret"


@pytest.fixture
def release(tmp_path_factory: pytest.TempPathFactory) -> Release:
    """Install the previous release."""
    return shared_release(tmp_path_factory)


@pytest.fixture
def cluster(release: Release) -> Iterator[Cluster]:
    """Provide the node `old` as the leader, and the node `new`, which logs output."""
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        Cluster(
            directory, Settings(quorum.urls, "10s", more="[jobs]\nkeep_output = true"), "", quorum
        ) as cluster,
    ):
        seed_released_lease(quorum)
        new, old = cluster.add("new"), cluster.add("old")
        new.config.write_text(new.config.read_text() + "log_output = true\n")
        old.program = release.command
        hand_over(cluster, old)
        yield cluster


def print_secret(node: Node, job: str) -> None:
    """Run a job that prints to a pipe, as under cron. Output that goes to a file is not logged."""
    with guarded_job(node, job, f"echo {SECRET}") as guard:
        assert finish_job(guard) == ProcessResult(0, f"{SECRET}\n")


def listed_runs(node: Node) -> set[tuple[str, str, str]]:
    """Return the job, node and state of each run in the node's log."""
    runs = json.loads(output_of(node, "job", "runs", "--json"))["runs"]
    return {(run["job"], run["node"], run["state"]) for run in runs}


def last_output(node: Node, job: str) -> ProcessResult:
    """Ask for the output of a job's last run."""
    return node.run("job", "logs", job, "--run", "last")


def assert_refused(result: ProcessResult, reason: str) -> None:
    """Check that a command has printed only one line, which gives this reason."""
    assert (result.code, result.output, result.stderr.count("\n")) == (1, "", 1), result
    assert reason in result.stderr


@pytest.mark.parametrize("names", [("old", "new"), ("new", "old")], ids="-to-".join)
def test_other_version_lists_reads_and_deletes_a_runs_output(cluster: Cluster, names) -> None:
    """The output of a successful run is stored only on its own node."""
    writer, reader = (cluster.nodes[name] for name in names)
    cluster.nodes["old"].config.write_text(cluster.nodes["old"].config.read_text() + "log_output = true\n")
    cluster.nodes["old"].reload()
    hand_over(cluster, writer)
    until(cluster.all_listen, "both nodes are subscribed to all servers")
    print_secret(writer, "report")
    until(lambda: listed_runs(reader) == {("report", writer.name, "done")}, "the run is listed")
    until(lambda: last_output(reader, "report").output == f"{SECRET}\n", "its output can be read")
    output_of(reader, "job", "logs", "report", "--delete")
    assert_refused(last_output(writer, "report"), "deleted")


def test_upgrade_stores_no_output_of_a_successful_run(cluster: Cluster) -> None:
    """That holds although another node logs output. The runs before the upgrade are listed."""
    node, new = cluster.nodes["old"], cluster.nodes["new"]
    output_of(node, "once", "before", "--", "true")
    new.stop()
    node.stop()
    node.program = new.program
    node.start()
    until(node.leads, "the upgraded node leads")
    new.start()
    print_secret(node, "after")
    expected = {("before", "old", "done"), ("after", "old", "done")}
    until(lambda: listed_runs(node) == listed_runs(new) == expected, "both nodes list both runs")
    assert_refused(last_output(new, "after"), "log_output")
    assert not list(node.state.glob("output-*"))
    for stopped in (node, new):
        stopped.stop()
        assert not any(
            SECRET.encode() in file.read_bytes() for file in stopped.state.rglob("*") if file.is_file()
        )
