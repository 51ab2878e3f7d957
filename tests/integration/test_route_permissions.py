"""Every POST route of a real agent, for each kind of local user."""

import grp
import json
import re
import subprocess
from collections.abc import Iterator

import pytest

from leader.jobs.history.routes import ACTIONS
from tests.integration.long_leases import long_lease_cluster
from tests.support.agents import PROJECT, Cluster, Node
from tests.support.job_api import run_job
from tests.support.polling import until

pytestmark = [pytest.mark.needs("root", "curl"), pytest.mark.xdist_group("route-permissions")]

GUEST, JOB_USER, OPERATOR = 54_321, 65_534, 54_322
"""User IDs. The second is nobody, and the third gets the API group."""
API_GROUP = grp.getgrgid(1)
JOB_ROUTES = {
    f"/v1/jobs/report/{name}"
    for name in ("claim", "late", "start", "run", "end", "retry", "survivor", "output", "turn")
} | {"/v1/register-service", "/v1/runs/report/output"}


def post_routes() -> set[str]:
    """Return the path of each POST route in the source, so that a new route is tested too."""
    source = "".join(path.read_text() for path in (PROJECT / "leader").rglob("*.py"))
    patterns = re.findall(r'routes\.post\(\s*"([^"]+)"', source)
    assert len(patterns) == source.count("routes.post(")
    paths = {
        path.replace("{job+}", "{job}").format(job="report", election="default", node="b")
        for path in patterns
    }
    return {path + action for path in paths for action in (ACTIONS if path.endswith("/") else [""])}


def post(node: Node, uid: int, path: str, body: object = None) -> tuple[int, str]:
    """Send a request as this user, and return the status and the rest of the response."""
    command = [
        "curl",
        "-si",
        "--unix-socket",
        str(node.socket),
        "-d",
        json.dumps(body or {}),
        f"http://a{path}",
    ]
    groups = [API_GROUP.gr_gid] if uid == OPERATOR else []
    response = subprocess.check_output(command, user=uid, group=uid, extra_groups=groups, text=True)
    return int(response.split()[1]), response


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Run two agents with an API group and a job user."""
    more = f'[api]\ngroup = "{API_GROUP.gr_name}"\n[jobs]\nkeep_output = true\nusers = ["nobody"]'
    with long_lease_cluster(more=more) as cluster:
        for path in (cluster.directory, *(node.directory for node in cluster.nodes.values())):
            path.chmod(0o755)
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
    assert routes > JOB_ROUTES
    assert {path: post(leader, GUEST, path)[0] for path in routes} == dict.fromkeys(routes, 403)


def test_job_user_is_refused_at_every_route_of_an_operator(leader: Node) -> None:
    """The job routes get as far as the check of the invalid body."""
    expected = dict.fromkeys(post_routes(), 403) | dict.fromkeys(JOB_ROUTES, 400)
    assert {path: post(leader, JOB_USER, path, {"nonce": "?"})[0] for path in expected} == expected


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
