"""Job status, skipped and manual runs, disable, clear and output, on real agents."""

import subprocess
from collections.abc import Iterator
from contextlib import closing

import pytest

from leader.api.run_reporting import JobRunLivenessConnection, report_end
from leader.demo.local_servers import LocalRedisServers
from leader.errors import Refused
from tests.integration.long_leases import seed_released_lease
from tests.support.agents import Cluster, Node, Settings, short_directory
from tests.support.inventories import CrontabTree
from tests.support.job_api import claim, operate, request, run_job, status_of
from tests.support.polling import until
from tests.support.schemas import check

pytestmark = pytest.mark.xdist_group("job-operations")
HOUR_MS = 3_600_000
NOBODY, DAEMON = 65_534, 1


@pytest.fixture(scope="module")
def shared_cluster(quorum: LocalRedisServers) -> Iterator[Cluster]:
    """Run two agents that keep job output."""
    seed_released_lease(quorum)
    # A call without a gap has one attempt, which times out after a tenth of the lease.
    settings = Settings(quorum.urls, "10s", more='[jobs]\nkeep_output = true\nusers = ["nobody", "daemon"]')
    with short_directory() as directory, Cluster(directory, settings, "ab", quorum) as cluster:
        directory.chmod(0o755)
        yield cluster


@pytest.fixture
def leader(cluster: Cluster) -> Node:
    """Return the leader."""
    return cluster.wait_for_leader()


@pytest.fixture
def follower(cluster: Cluster, leader: Node) -> Node:
    """Return the other node."""
    return cluster.others(leader)[0]


def test_failure_can_be_inspected_and_cleared_on_a_follower(leader: Node, follower: Node) -> None:
    """Clearing does not hide the next failure."""
    run_job(leader, "backup", 3, b"x" * 9000 + b"\x1b[31mdisk full\xff\n")
    until(lambda: status_of(follower, "backup").get("has_output"), "the output arrives")
    assert until(lambda: status_of(follower, "backup")["failure"], "the failure arrives")["code"] == 3
    output = operate(follower, "backup", "logs")
    check(output, "job-status", "output")
    assert output["text"].endswith("x\\x1b[31mdisk full\\xff\n")
    assert (output["truncated"], output["is_last_failure"]) == (True, True)
    check(operate(follower, "backup", "clear"), "job-status", "change")
    until(lambda: not status_of(leader, "backup")["failure"], "the leader sees it cleared")
    run_job(leader, "backup", 4)
    assert status_of(leader, "backup")["failure"]["code"] == 4
    assert not operate(leader, "backup", "logs")["is_last_failure"]


def test_disabled_job_is_skipped_on_all_nodes(leader: Node, follower: Node) -> None:
    """Manual runs remain possible, and a time limit enables the job again."""
    run_job(leader, "mail")
    until(lambda: status_of(follower, "mail"), "the job is known")
    operate(follower, "mail", "disable", reason="Umzug\u00a0für 🙂")
    assert (
        until(lambda: status_of(leader, "mail")["disabled"], "the change arrives")["reason"]
        == "Umzug\u00a0für 🙂"
    )
    for node in (leader, follower):
        response, _ = claim(node, "mail", gap_ms=45_000)
        assert (response["leader-claim"], response["leader-disabled"]) == ("taken", "true")
    assert status_of(leader, "mail")["recent"] == ["disabled", "done"]
    check(request(leader, "/v1/job-status/mail")[1], "job-status")
    assert run_job(leader, "mail", manual=True) == "yours"
    assert [operate(leader, "mail", "enable")["changed"] for _ in range(2)] == [True, False]
    assert run_job(leader, "mail") == "yours"
    operate(leader, "mail", "disable", for_ms=50)
    until(lambda: run_job(leader, "mail") == "yours", "the time is over")


def test_manual_and_scheduled_runs_do_not_suppress_each_other(leader: Node, follower: Node) -> None:
    """A manual success also resolves a failure."""
    runs = [(True, 0), (False, 1), (True, 0), (False, 0)]
    decisions = [run_job(leader, "report", code, gap_ms=HOUR_MS, manual=manual) for manual, code in runs]
    assert decisions == ["yours", "yours", "yours", "taken"]
    status = status_of(leader, "report")
    assert ([run["manual"] for run in status["runs"]], status["failure"]) == ([True, False, True], None)
    with pytest.raises(Refused, match="does not lead"):
        run_job(follower, "report", manual=True)


@pytest.mark.parametrize("manual", [False, True])
def test_overlap_policy_applies_to_manual_and_scheduled_runs(leader: Node, *, manual: bool) -> None:
    """Skips are counted, and the overtaken run's failure is kept."""
    job = f"long-{manual}"
    _, run = claim(leader, job, manual=manual)
    with closing(JobRunLivenessConnection(run)) as connection:
        connection.maintain()
        assert {run_job(leader, job) for _ in range(22)} == {"yours"}  # the servers and the cache trim it
        assert run_job(leader, job, manual=True, overlap="skip") == "overlaps"
        assert {run_job(leader, job, overlap="skip") for _ in range(12)} == {"overlaps"}
    assert status_of(leader, job)["skips_in_a_row"] == 12
    report_end(run, "failed", 7)
    assert status_of(leader, job)["failure"]["code"] == 7
    assert run_job(leader, job, overlap="skip") == "yours"


def test_unknown_job_name_returns_the_closest_matches(leader: Node) -> None:
    """Both a part of a name and a typing error are matched."""
    run_job(leader, "python3-5ge4jrtqge")
    for path, body in (("/v1/job-status/Python", None), ("/v1/jobs/python3-5ge4jrtqeg/disable", {})):
        status, document = request(leader, path, body)
        assert (status, document["matches"]) == (404, ["python3-5ge4jrtqge"])


@pytest.mark.parametrize(
    ("action", "body", "status"),
    [
        ("disable", {"for_ms": 0}, 400),
        ("disable", {"reason": "two\nlines"}, 400),
        ("disable", {"election": "other"}, 404),
        ("logs", None, 405),
        ("logs", {}, 409),
        ("start", {"nonce": "plain"}, 400),
        ("end", {"nonce": "n", "output": "?"}, 400),
    ],
)
def test_invalid_job_request_changes_nothing(
    leader: Node, action: str, body: dict | None, status: int
) -> None:
    """The HTTP status identifies the kind of error."""
    run_job(leader, "steady")
    before = status_of(leader, "steady")
    assert request(leader, f"/v1/jobs/steady/{action}", body)[0] == status
    assert status_of(leader, "steady") == before


@pytest.mark.needs("root", "curl")
def test_only_operators_change_jobs_and_job_user_can_read_output(leader: Node) -> None:
    """Other users and web pages get nothing."""

    def post(uid: int, action: str, body: str = "{}", *options: str) -> int:
        command = ["curl", "-so", "/dev/null", "-w", "%{http_code}", "--unix-socket", str(leader.socket)]
        command += ["-d", body, *options, f"http://localhost/v1/jobs/private/{action}"]
        return int(subprocess.check_output(command, user=uid, group=uid, extra_groups=()))

    assert post(NOBODY, "end", '{"nonce": "n", "state": "failed", "output": "c2VjcmV0"}') == 200
    assert [post(uid, "logs") for uid in (0, NOBODY, DAEMON)] == [200, 200, 403]
    assert post(0, "logs", "{}", "-H", "Origin: http://localhost") == 403
    assert {post(NOBODY, action) for action in ("disable", "enable", "clear")} == {403}
    public = f"{status_of(leader, 'private')} {leader.status()} {leader.log()}"
    assert not any(text in public for text in ("secret", "c2VjcmV0"))


def test_job_status_includes_crontab_lines_of_all_nodes(cluster: Cluster, leader: Node) -> None:
    """Jobs that never ran and is-leader lines are listed too."""
    with cluster.added("c") as node:
        tree = CrontabTree(node.directory / "root")
        lines = "@yearly root leader once yearly -- true\n@daily root leader is-leader && true\n"
        tree.write(f"LEADER_SOCKET={node.socket}\n{lines}")
        node.environment["LEADER_CRON_ROOT"] = str(tree.root)
        node.start()
        status = until(lambda: status_of(leader, "yearly"), "the inventory arrives", 60)
        report = request(leader, "/v1/job-status")[1]
        check(report, "job-status")
        assert (status["recent"], status["lines"][0]["number"], status["lines"][0]["nodes"]) == ([], 2, ["c"])
        assert status["next_run_ms"] > report["now_ms"]
        assert request(leader, "/v1/scanned-leaders")[0] == 200
        assert operate(leader, "yearly", "disable")["jobs"][0]["disabled"]
        (plain,) = (job["job"] for job in report["jobs"] if job["lines"] and job["job"] != "yearly")
        for action in ("disable", "logs"):
            assert "is-leader" in request(leader, f"/v1/jobs/{plain}/{action}", {})[1]["error"]
