"""The run log beside the last two releases without one, and across an upgrade."""

import json
from collections.abc import Iterator

import pytest

from tests.e2e.released import Release, install_release
from tests.e2e.test_released_records import hand_over, output_of
from tests.integration.long_leases import seed_released_lease
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.job_api import request
from tests.support.polling import until
from tests.support.processes import ProcessResult

pytestmark = [pytest.mark.slow, pytest.mark.needs("git", "root"), pytest.mark.timeout(300)]
COMMITS = ("4214a6f6", "8675ac3c")
SECRET = "s3cret"


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(commit, marks=pytest.mark.xdist_group(f"released-log-{commit}")) for commit in COMMITS
    ],
)
def release(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Release:
    """Install each release."""
    return install_release(tmp_path_factory.mktemp("released"), request.param)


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


def test_old_nodes_runs_are_listed_and_their_missing_output_is_explained(cluster: Cluster) -> None:
    """The last failure's output is replicated, so it can be read."""
    old, new = cluster.nodes["old"], cluster.nodes["new"]
    output_of(old, "once", "report", "--", "echo", SECRET)
    output_of(old, "once", "backup", "-c", "echo no such table; exit 3", code=3)
    expected = {("report", "old", "done"), ("backup", "old", "failed")}
    until(lambda: listed_runs(new) == expected, "the new node lists both runs")
    assert_refused(last_output(new, "report"), "old runs an older version")
    until(lambda: last_output(new, "backup").output == "no such table\n", "the failure's output arrives")

    socket = f"--socket={old.socket}"
    assert output_of(new, "job", "logs", "backup", socket) == "no such table\n"
    for command in ("runs", "runs report", "logs report --run last", "logs report -f"):
        assert_refused(new.run("job", *command.split(), socket), "agent is too old")


def test_old_node_reads_a_logging_nodes_failure_and_sees_equal_settings(cluster: Cluster) -> None:
    """It cannot set `log_output`, so that difference must raise no alert."""
    old, new = cluster.nodes["old"], cluster.nodes["new"]
    hand_over(cluster, new)
    output_of(new, "once", "backup", "-c", "echo no such table >&2; exit 3", code=3)
    until(lambda: old.run("job", "logs", "backup").output == "no such table\n", "the output arrives")
    first, second = (node["settings_digest"] for node in request(old, "/v1/inventory")[1]["nodes"])
    assert first == second is not None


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
    output_of(node, "once", "after", "-c", f"echo {SECRET} >&2")
    expected = {("before", "old", "done"), ("after", "old", "done")}
    until(lambda: listed_runs(node) == listed_runs(new) == expected, "both nodes list both runs")
    assert_refused(last_output(new, "after"), "log_output")
    assert not list(node.state.glob("output-*"))
    for stopped in (node, new):
        stopped.stop()
        assert not any(
            SECRET.encode() in file.read_bytes() for file in stopped.state.rglob("*") if file.is_file()
        )
