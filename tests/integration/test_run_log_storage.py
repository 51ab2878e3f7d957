"""When the log cannot be stored, jobs and the term are unaffected, commands say why, and logging recovers."""

import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from leader.jobs.run_log.database import MIN_FREE_MIB, TIMEOUT_S
from tests.integration.long_leases import RESTART_LEASE_S, unstarted_cluster
from tests.support.agents import Cluster, Node, ProcessResult, term_of
from tests.support.logged_jobs import (
    LOG_OUTPUT,
    finish_job,
    guarded_job,
    listed_jobs,
    read_last_output,
    run_printing_job,
)
from tests.support.output_search import SECRET, files_with_secret
from tests.support.polling import always, until
from tests.support.state_disk import MOUNT_EXT4, MOUNT_TMPFS, start_on_own_disk

pytestmark = pytest.mark.stage("timing")

needs_own_disk = pytest.mark.needs("root", "unshare", "nsenter", "mount", "mkfs.ext4", "fsfreeze")
DAMAGES: dict[str, Callable[[Path], object]] = {
    "deleted": Path.unlink,
    "truncated": lambda file: file.write_bytes(b""),
    "overwritten": lambda file: file.write_bytes(b"x" * file.stat().st_size),
}


@pytest.fixture
def lease_s() -> int:
    """Return a lease that outlasts a slow restart of the agent."""
    return RESTART_LEASE_S


@pytest.fixture
def cluster(lease_s: int) -> Iterator[Cluster]:
    """Provide the stopped nodes a and b, and check that no feature of theirs has crashed."""
    with unstarted_cluster("ab", lease_s, more=LOG_OUTPUT) as cluster:
        yield cluster
        assert "Traceback" not in cluster.logs()


def start_follower(cluster: Cluster) -> int:
    """Start b once a leads, and return the term."""
    leader = cluster.wait_for_leader()
    cluster.nodes["b"].start()
    until(cluster.all_listen, "all nodes are subscribed to all servers")
    return term_of(leader)


def assert_job_is_logged(node: Node, job: str) -> None:
    """Run a job, and assert that the log has the run and its output."""
    run_printing_job(node, job)
    result = read_last_output(node, job)
    assert (result.code, result.output) == (0, f"{job}\n"), result
    assert job in listed_jobs(node)


def assert_commands_report(cluster: Cluster, job: str, problem: str) -> None:
    """Assert that a's list of runs names a problem, and so does the request for output on each node.

    The requests on a come first. It takes `TIMEOUT_S` to notice that a file hangs, which is longer than a
    peer waits for a reply. Until a has noticed it of both files, b may only see that a does not respond.
    """
    assert problem in cluster.nodes["a"].run("job", "runs").stderr
    for node in cluster.nodes.values():
        result = read_last_output(node, job)
        assert (result.code, result.output, result.stderr.count("\n")) == (1, "", 1), result
        assert problem in result.stderr


@needs_own_disk
@pytest.mark.parametrize("free_mib", [MIN_FREE_MIB - 1, 0], ids=["nearly-full", "full"])
def test_full_disk_stops_only_the_logging_until_space_is_freed(cluster: Cluster, free_mib: int) -> None:
    """The disk fills up while a job runs. Earlier output stays readable, also after a reload."""
    leader, follower = cluster.nodes.values()
    with start_on_own_disk(leader, MOUNT_TMPFS) as disk:
        term = start_follower(cluster)
        assert_job_is_logged(leader, "before")
        with guarded_job(leader, "running", "echo first; cat; exit 3") as guard:
            until(lambda: read_last_output(leader, "running", "running").output, "the first line is logged")
            with disk.filled(free_mib * 2**20):
                assert finish_job(guard, "last\n") == ProcessResult(3, "first\nlast\n")
                run_printing_job(leader, "during")
                assert_commands_report(cluster, "during", f"has less than {MIN_FREE_MIB} MiB free")
                leader.reload()
                assert read_last_output(leader, "before").output == "before\n"
        assert_job_is_logged(leader, "after")
        assert listed_jobs(leader) == ["before", "running", "during", "after"]
        assert "MiB free" not in leader.run("job", "runs").stderr
        assert "the output is incomplete" in read_last_output(follower, "running", "failed").stderr
        assert term_of(leader) == term


@needs_own_disk
@pytest.mark.parametrize("free_kib", [1024, 0], ids=["nearly-full", "full"])
def test_output_is_deleted_on_a_low_disk_and_a_full_one_is_named(cluster: Cluster, free_kib: int) -> None:
    """The node with the full disk erases its copy as soon as there is room."""
    leader, follower = cluster.nodes.values()
    with start_on_own_disk(leader, MOUNT_TMPFS) as disk:
        start_follower(cluster)
        assert_job_is_logged(leader, "other")
        with guarded_job(leader, "report", f"echo {SECRET}; exit 3") as guard:
            finish_job(guard)
        until(lambda: len(files_with_secret(disk.path)) == 2, "the log and the records have the output")
        with disk.filled(free_kib * 1024):
            result = follower.run("job", "logs", "report", "--delete")
            if free_kib:
                assert (result.code, files_with_secret(disk.path)) == (0, set()), result
            else:
                assert (result.code, "a has not confirmed" in result.stderr) == (1, True), result
        until(lambda: not files_with_secret(disk.path), "the output is gone")
        assert read_last_output(follower, "other").output == "other\n"
        assert_job_is_logged(leader, "after")


@needs_own_disk
@pytest.mark.parametrize("lease_s", [10])
def test_hung_disk_stops_only_the_logging_until_it_responds(cluster: Cluster, lease_s: int) -> None:
    """It hangs for longer than a lease."""
    leader = cluster.nodes["a"]
    with start_on_own_disk(leader, MOUNT_EXT4) as disk:
        term = start_follower(cluster)
        assert_job_is_logged(leader, "before")
        with disk.frozen():
            run_printing_job(leader, "during")
            assert_commands_report(cluster, "during", "the disk does not respond")
            always(leader.leads, "the node leads", lease_s - TIMEOUT_S)
            run_printing_job(leader, "failing", 3)
        assert_job_is_logged(leader, "after")
        assert listed_jobs(leader) == ["before", "during", "failing", "after"]
        assert term_of(leader) == term


@needs_own_disk
def test_hung_disk_delays_reload_pause_and_exit_but_not_the_handover() -> None:
    """A stop hands over at once. A reload, a pause and the exit complete when the disk responds.

    A pause must be saved, and the kernel neither replaces nor ends a process while one of its writes hangs.
    """
    with unstarted_cluster("ab", RESTART_LEASE_S, more=LOG_OUTPUT) as cluster:
        leader, follower = cluster.nodes.values()
        with start_on_own_disk(leader, MOUNT_EXT4) as disk:
            term = start_follower(cluster)
            with disk.frozen():
                run_printing_job(leader, "before-reload")
                leader.signal(signal.SIGHUP)
                leader.wait_for_log("agent re-executes")
            until(leader.leads, "the leadership is resumed")
            assert term_of(leader) == term

            with disk.frozen():
                run_printing_job(leader, "before-pause")
                assert "did not answer in time" in leader.run("pause", "--timeout", "2s").stderr
                run_printing_job(leader, "before-stop")
                leader.signal(signal.SIGTERM)
                until(follower.leads, "the follower takes over before the lease ends", RESTART_LEASE_S / 2)
                run_printing_job(follower, "after-stop")
            assert leader.wait() == 0


@pytest.mark.parametrize("is_running", [False, True], ids=["stopped", "running"])
@pytest.mark.parametrize("damage", DAMAGES)
def test_damaged_or_deleted_files_are_replaced(cluster: Cluster, damage: str, *, is_running: bool) -> None:
    """Later output outlasts a reload, so it has not gone into the old files."""
    node = cluster.nodes["a"]
    node.start()
    assert_job_is_logged(node, "before")
    term = term_of(node)
    if not is_running:
        node.kill()
    for file in list(node.state.glob("*.db*")):
        DAMAGES[damage](file)
    if not is_running:
        node.start()
    elif damage == "overwritten":
        # SQLite's cache hides this damage until the file is read again.
        run_printing_job(node, "unnoticed")
        node.reload()

    run_printing_job(node, "after")
    assert read_last_output(node, "after").output == "after\n"
    until(lambda: {"before", "after"} <= set(listed_jobs(node)), "the runs are restored from the histories")
    node.reload()
    assert read_last_output(node, "after").output == "after\n"
    assert "its log was replaced" in read_last_output(node, "before").stderr
    run_printing_job(node, "failing", 3)
    assert term_of(node) == term


def test_python_without_sqlite3_runs_jobs_and_says_that_nothing_is_logged(
    cluster: Cluster, tmp_path: Path
) -> None:
    """Such a Python has the package `sqlite3`, but not its extension module."""
    leader, follower = cluster.nodes.values()
    missing_module = tmp_path / "_sqlite3.py"
    missing_module.write_text("raise ModuleNotFoundError(\"No module named '_sqlite3'\")")
    leader.environment["PYTHONPATH"] = str(tmp_path)
    leader.start()
    term = start_follower(cluster)
    run_printing_job(leader, "failing", 3)
    run_printing_job(leader, "report")
    assert_commands_report(cluster, "report", "Python lacks its module sqlite3")
    assert read_last_output(leader, "failing", "failed").output == "failing\n"
    assert listed_jobs(follower) == ["failing", "report"]

    missing_module.unlink()
    leader.reload()
    assert_job_is_logged(leader, "after")
    assert term_of(leader) == term
