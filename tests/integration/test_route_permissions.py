"""Every POST route of a real agent, for each kind of local user."""

import re
from collections.abc import Iterator

import pytest

from leader.jobs.history.routes import ACTIONS, ALL_JOBS_ACTIONS
from leader.model.gap import LINE_NONCE_PREFIX
from tests.integration.long_leases import long_lease_cluster, unstarted_cluster
from tests.integration.other_users import API_GROUP, GUEST, JOB_USER, OPERATOR, post
from tests.support.agents import PROJECT, Cluster, Node
from tests.support.inventories import CrontabTree, inventory_of
from tests.support.job_api import run_job, status_of
from tests.support.polling import until

pytestmark = [pytest.mark.needs("root", "curl"), pytest.mark.xdist_group("route-permissions")]

PERMISSIONS = f'[api]\ngroup = "{API_GROUP.gr_name}"\n[jobs]\nkeep_output = true\nusers = ["nobody"]'
JOB_ROUTES = {
    f"/v1/jobs/report/{name}"
    for name in ("claim", "late", "start", "run", "end", "retry", "survivor", "output", "turn")
} | {"/v1/register-service", "/v1/runs/report/output"}
LINE_USER = 33
"""The user ID of www-data, who has only the crontab line of the job `dump`."""
LINE = "0 0 31 2 * www-data LEADER_JOB=dump leader is-leader && dump\n"
LINE_ROUTES = {"/v1/jobs/report/line", "/v1/jobs/report/line-started"}
"""They are for the user of the job's line, whatever that user's other permissions are."""
VALID_CALL = {"nonce": "first", "wait_ms": 0}


def post_routes() -> set[str]:
    """Return the path of each POST route in the source, so that a new route is tested too."""
    source = "".join(path.read_text() for path in (PROJECT / "leader").rglob("*.py"))
    patterns = re.findall(r'routes\.post\(\s*f?"([^"]+)"', source)
    assert len(patterns) == source.count("routes.post(")
    paths = {
        path.replace("{job+}", "{job}").format(job="report", election="default", node="b", name=name)
        for path in patterns
        for name in ALL_JOBS_ACTIONS
    }
    return {path + action for path in paths for action in (ACTIONS if path.endswith("/") else [""])}


def open_directories(cluster: Cluster) -> None:
    """Let every user reach the agents' sockets."""
    for path in (cluster.directory, *(node.directory for node in cluster.nodes.values())):
        path.chmod(0o755)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Run two agents with an API group and a job user."""
    with long_lease_cluster(more=PERMISSIONS) as cluster:
        open_directories(cluster)
        yield cluster


@pytest.fixture
def leader(cluster: Cluster) -> Node:
    """Return the leader, once it has stored the output of a failed job of root."""
    node = cluster.settle()
    run_job(node, "report", 1, b"secret")
    until(lambda: "secret" in post(node, 0, "/v1/jobs/report/logs")[1], "root can read the output")
    return node


def test_unprivileged_user_is_refused_at_every_post_route(leader: Node) -> None:
    """This includes the route for a job's output."""
    routes = post_routes()
    assert routes > JOB_ROUTES | LINE_ROUTES
    statuses = {
        path: post(leader, GUEST, path, VALID_CALL if path in LINE_ROUTES else {})[0] for path in routes
    }
    assert statuses == dict.fromkeys(routes, 403)


def test_job_user_is_refused_at_every_route_of_an_operator(leader: Node) -> None:
    """The routes of jobs and lines get as far as the check of the invalid body."""
    expected = dict.fromkeys(post_routes(), 403) | dict.fromkeys(JOB_ROUTES | LINE_ROUTES, 400)
    assert {path: post(leader, JOB_USER, path, {"nonce": "?"})[0] for path in expected} == expected


@pytest.mark.needs("cron")
def test_line_routes_refuse_every_user_without_that_line() -> None:
    """Even root is refused. The line's user gets its run, but no other job and no other route."""
    with unstarted_cluster("a", more=PERMISSIONS) as cluster:
        node = cluster.nodes["a"]
        tree = CrontabTree(node.directory / "root")
        tree.write(f"LEADER_SOCKET={node.socket}\n{LINE}")
        node.environment["LEADER_CRON_ROOT"] = str(tree.root)
        node.start()
        open_directories(cluster)
        until(node.leads, "the node leads")
        assert [line["is_claiming"] for line in inventory_of(node)["lines"]] == [True]

        others, claim, confirm = (
            (GUEST, JOB_USER, OPERATOR, 0),
            "/v1/jobs/dump/line",
            "/v1/jobs/dump/line-started",
        )
        for path in (claim, confirm):
            assert [post(node, uid, path, VALID_CALL)[0] for uid in others] == [403] * len(others), path
        for path in (*LINE_ROUTES, confirm, "/v1/jobs/dump/claim"):
            assert post(node, LINE_USER, path, VALID_CALL)[0] == 403, path
        assert post(node, LINE_USER, claim, VALID_CALL | {"election": "other"})[0] == 403

        assert "Leader-Claim: yours" in post(node, LINE_USER, claim, VALID_CALL)[1]
        # Everyone can read the run's ID, so it must not be enough to confirm the start.
        (run,) = until(lambda: status_of(node, "dump")["running"], "the run is shown")
        for nonce in ("guessed", run["id"], run["id"].removeprefix(LINE_NONCE_PREFIX)):
            assert [post(node, uid, confirm, {"nonce": nonce})[0] for uid in others] == [403] * len(others)
        assert post(node, LINE_USER, confirm, VALID_CALL)[0] == 200


def test_operator_cannot_make_a_follower_lead_or_start_a_run(cluster: Cluster, leader: Node) -> None:
    """Only the election decides who leads, and only the leader's agent grants a run."""
    (follower,) = cluster.others(leader)
    assert post(follower, OPERATOR, "/v1/resume")[0] == 200
    assert post(follower, OPERATOR, "/v1/elections/default/step-down", {"to": follower.name})[0] == 409
    _, response = post(follower, OPERATOR, "/v1/jobs/other/claim", {"wait_ms": 0})
    assert re.search(r"(?m)^Leader-Claim: (?!yours)", response), response
    assert post(follower, OPERATOR, "/v1/jobs/other/start")[0] == 409
    assert not follower.leads()


def test_operators_changes_are_logged_with_uid_and_pid(cluster: Cluster, leader: Node) -> None:
    """Each request adds a line."""
    (follower,) = cluster.others(leader)
    for node, path, body in (
        *((follower, path, {}) for path in ("/v1/pause", "/v1/resume")),
        *((leader, f"/v1/jobs/report/{action}", {}) for action in ("clear", "disable", "enable")),
        *((leader, f"/v1/all-jobs/{action}", {}) for action in ("disable", "enable")),
        (leader, "/v1/mute", {"for_ms": 60_000}),
        (leader, "/v1/unmute", {}),
        (leader, "/v1/runs/report/delete-output", {}),
    ):
        start = len(node.log())
        assert post(node, OPERATOR, path, body)[0] == 200, path
        until(
            lambda node=node, start=start: f"uid={OPERATOR} pid=" in node.log()[start:], f"{path} is logged"
        )
