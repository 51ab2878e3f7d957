"""A user in `[jobs] users` controls their own jobs, with real commands, users and agents."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.integration.long_leases import unstarted_cluster
from tests.integration.other_users import GUEST, JOB_USER, READS, post, run_as_nobody
from tests.support.agents import Node
from tests.support.gated_jobs import stored_records
from tests.support.inventories import CrontabTree, inventory_of
from tests.support.job_api import request, run_job, status_of
from tests.support.polling import until
from tests.support.processes import running

pytestmark = [pytest.mark.needs("root", "curl", "setpriv"), pytest.mark.xdist_group("job-owners")]

OWN_JOBS = "mine", "held", "switched", "long", "borrowed", "shared", "purge"
CHANGES = "/v1/jobs/{}/disable", "/v1/jobs/{}/enable", "/v1/mute", "/v1/unmute"


@pytest.fixture(scope="module")
def nodes() -> Iterator[tuple[Node, Node]]:
    """Run a leader and a follower. Only the follower also has a line of root for the job `shared`."""
    with unstarted_cluster("ab", more='[jobs]\nusers = ["nobody"]') as cluster:
        cluster.directory.chmod(0o755)
        leader, follower = cluster.nodes.values()
        for node, job_of_root in ((leader, "payroll"), (follower, "shared")):
            node.directory.chmod(0o755)
            tree = CrontabTree(node.directory / "root")
            jobs = [("root", job_of_root), *(("nobody", job) for job in OWN_JOBS)]
            lines = "".join(f"0 0 29 2 * {user} leader once {job} -- true\n" for user, job in jobs)
            tree.write(f"LEADER_SOCKET={node.socket}\n{lines}")
            node.environment["LEADER_CRON_ROOT"] = str(tree.root)
            node.start()
            until(leader.leads, "the first node leads")
        inventory_of(follower, seen_by=leader)
        inventory_of(leader, seen_by=follower)
        yield leader, follower


def statuses(node: Node, job: str, *paths: str, uid: int = JOB_USER) -> set[int]:
    """Request these changes to a job, and return the statuses of the responses."""
    return {post(node, uid, path.format(job), {"job": job, "for_ms": 600_000})[0] for path in paths}


def muted_by(node: Node, job: str) -> list[str]:
    """Return the user of a job's mute, if it has one."""
    return [mute["user"] for mute in request(node, "/v1/annotations")[1]["mutes"] if mute["job"] == job]


@contextmanager
def running_job(node: Node, job: str, uid: int, *options: str) -> Iterator[subprocess.Popen]:
    """Run a job as this user. Its command ends when its input is closed."""
    user = (
        f"--reuid={uid}",
        f"--regid={uid}",
        "--clear-groups",
        f"--inh-caps={READS}",
        f"--ambient-caps={READS}",
    )
    command = ["setpriv", *user, *node.command("once", job, *options, "-c", "echo started; cat")]
    with running(
        command, env=node.base_environment(), stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as guard:
        assert guard.stdout.readline() == "started\n"
        yield guard


def test_owner_disables_enables_clears_and_mutes_their_job(nodes) -> None:
    """This works on any node."""
    leader, follower = nodes

    def change(command: str) -> None:
        result = run_as_nobody(follower, *command.split())
        assert result.code == 0, result.stderr

    run_job(leader, "mine", 1)
    until(lambda: status_of(follower, "mine")["failure"], "the follower knows the failure")
    for command in ("job disable mine", "mute mine --for 1h", "job clear mine"):
        change(command)
    status = status_of(follower, "mine")
    assert (status["disabled"]["user"], status["failure"]) == ("nobody", None)
    assert muted_by(follower, "mine") == ["nobody"]
    for command in ("job enable mine", "mute mine --off"):
        change(command)
    assert (status_of(follower, "mine")["disabled"], muted_by(follower, "mine")) == (None, [])


def test_job_with_another_users_line_or_without_a_line_is_refused(nodes) -> None:
    """The other line may be on another node."""
    leader, _ = nodes
    run_job(leader, "scripted")
    paths = *CHANGES, "/v1/jobs/{}/clear", "/v1/jobs/{}/stop"
    for job in ("payroll", "shared", "scripted"):
        assert statuses(leader, job, *paths) == {403}, job
    assert statuses(leader, "unknown", "/v1/mute") == statuses(leader, "mine", *paths, uid=GUEST) == {403}


def test_owner_cannot_end_or_replace_another_users_disable_or_mute(nodes) -> None:
    """Root replaces the owner's, on another node."""
    leader, follower = nodes
    for uid in (JOB_USER, 0):
        assert statuses(leader, "held", "/v1/jobs/{}/disable", "/v1/mute", uid=uid) == {200}
    until(lambda: muted_by(follower, "held") == ["root"], "the follower knows the mute")
    assert statuses(follower, "held", *CHANGES) == {403}
    assert (status_of(follower, "held")["disabled"]["user"], muted_by(follower, "held")) == ("root", ["root"])


def test_owner_cannot_exempt_their_job_from_disable_all(nodes) -> None:
    """That holds even for a job that they had disabled themselves."""
    leader, _ = nodes
    assert statuses(leader, "switched", "/v1/jobs/{}/disable") == {200}
    assert request(leader, "/v1/all-jobs/disable", {})[0] == 200
    try:
        for job in ("mine", "switched"):
            assert statuses(leader, job, *CHANGES[:2], "/v1/all-jobs/enable") == {403}
    finally:
        request(leader, "/v1/all-jobs/enable", {})
    assert statuses(leader, "switched", "/v1/jobs/{}/enable") == {200}


def test_owner_stops_their_run_only_on_its_node(nodes) -> None:
    """The refusal elsewhere names that node, and the stop is no failure."""
    leader, follower = nodes
    with running_job(leader, "long", JOB_USER):
        until(lambda: status_of(follower, "long")["running"], "the follower knows the run")
        refused = run_as_nobody(follower, "job", "stop", "long")
        assert (refused.code, f"long runs on {leader.name}," in refused.stderr) == (1, True)
        assert run_as_nobody(leader, "job", "stop", "long").output == "long is stopped\n"
    status = status_of(leader, "long")
    assert (status["recent"], status["failure"]) == (["stopped"], None)


def test_owner_is_told_to_cancel_a_rerun_with_clear(nodes) -> None:
    """Afterwards there is nothing left to stop."""
    leader, _ = nodes
    with running_job(leader, "purge", JOB_USER, "--rerun=1h") as guard:
        until(lambda: "purge:default:a" in stored_records(leader, "run-tickets"), "the setting is shared")
        guard.terminate()
        until(lambda: status_of(leader, "purge")["recent"] == ["interrupted"], "the run is interrupted")
    refused = run_as_nobody(leader, "job", "stop", "purge")
    assert (refused.code, "use `leader job clear purge`" in refused.stderr) == (1, True)
    assert run_as_nobody(leader, "job", "clear", "purge").code == 0
    assert run_as_nobody(leader, "job", "stop", "purge").output == "purge is not running\n"


def test_owner_of_the_lines_cannot_stop_another_users_run(nodes) -> None:
    """Repeating that run's claim does not help."""
    leader, _ = nodes
    with running_job(leader, "borrowed", 0) as guard:
        (run,) = status_of(leader, "borrowed")["running"]
        assert statuses(leader, "borrowed", "/v1/jobs/{}/stop") == {403}
        post(leader, JOB_USER, "/v1/jobs/borrowed/claim", {"nonce": run["id"]})
        assert statuses(leader, "borrowed", "/v1/jobs/{}/stop") == {403}
        guard.stdin.close()
        assert guard.wait() == 0
