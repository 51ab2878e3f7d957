"""A real agent whose user and group lookups hang, as they do with an unreachable LDAP server."""

import asyncio
import grp
import json
import os
import select
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from http.client import HTTPResponse
from pathlib import Path

import pytest

from leader.agent.routes import make_router
from leader.fastpath import build_request
from leader.http_server.limits import HttpServerLimits
from leader.http_server.permissions import ApiPermissions
from leader.model.gap import MANUAL_NONCE_PREFIX
from tests.integration.long_leases import unstarted_cluster
from tests.support.agents import Node
from tests.support.job_api import request, run_job
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.unit.agent.offline_agent import offline_agent

pytestmark = pytest.mark.needs("root")

ROOT, GUEST, JOB_USER, OPERATOR = 0, 54_321, 65_534, 1
"""User IDs, which are also the clients' group IDs. The operator's group is the API group."""
SETTINGS = f"""
[api]
group = "{grp.getgrgid(OPERATOR).gr_name}"
[jobs]
keep_output = true
log_output = true
users = ["nobody"]
"""
GUARD = "/v1/elections/default/guard"
LINE_STARTED = "/v1/jobs/default/line-started"
Send = Callable[..., socket.socket]


@pytest.fixture
def node() -> Iterator[Node]:
    """Run a leader whose lookups hang from its start. Fail if it makes any lookup on its main thread."""
    with unstarted_cluster("a", more=SETTINGS) as cluster:
        node = cluster.nodes["a"]
        for path in (cluster.directory, node.directory):
            path.chmod(0o755)
        node.program = (sys.executable, "-m", "tests.support.hanging_lookups")
        node.environment["HOME"] = str(node.directory)
        (stacks := node.directory / "blocking-lookups").touch()
        (node.directory / "hang").touch()
        node.start()
        until(node.leads, "the node leads")
        yield node
        assert not stacks.read_text(), stacks.read_text()


@pytest.fixture
def send(node: Node) -> Iterator[Send]:
    """Provide a function that sends a request as a user, and returns the connection without waiting."""

    def send(uid: int, method: str, path: str, **body: object) -> socket.socket:
        client = stack.enter_context(socket.socket(socket.AF_UNIX))
        client.settimeout(WAIT_TIMEOUT_S)
        try:
            os.setegid(uid)
            os.seteuid(uid)
            client.connect(str(node.socket))
        finally:
            os.seteuid(ROOT)
            os.setegid(ROOT)
        client.sendall(build_request(method, path, json.dumps(body).encode() if body else b""))
        return client

    with ExitStack() as stack:
        yield send


def finish_lookups(node: Node) -> None:
    """Let the pending and future lookups return."""
    (node.directory / "hang").unlink()


def status(client: socket.socket) -> int:
    """Wait for a response, and return its status."""
    with HTTPResponse(client) as response:
        response.begin()
        return response.status


def start_run(send: Send, uid: int, job: str) -> dict[str, object]:
    """Start a manual run, and return the fields that identify it in later requests."""
    nonce = MANUAL_NONCE_PREFIX + job
    with HTTPResponse(send(uid, "POST", f"/v1/jobs/{job}/start", nonce=nonce, sends_output=True)) as response:
        response.begin()
        return {"nonce": nonce, "term": int(response.headers["Leader-Term"])}


async def route_paths(directory: Path, method: str) -> list[str]:
    """Return a path for each route of the real router that accepts this method."""
    with offline_agent(directory) as agent:
        routes = make_router(agent, ApiPermissions(agent.config), start_reload=lambda: "").routes
    # The job and the election are both called "default".
    return [
        "/".join("default" if part.startswith("{") else part for part in route.pattern.split("/"))
        for route in routes
        if method in route.methods
    ]


def test_hung_lookups_delay_only_the_post_requests_of_other_users(
    node: Node, send: Send, tmp_path: Path
) -> None:
    """Each kind of user requests every route of the router, so a new route needs no change here."""
    reads, posts = (asyncio.run(route_paths(tmp_path, method)) for method in ("GET", "POST"))
    run_job(node, "default", 1, b"output")
    # The operator deletes another job's output, or there would be none left to deny to the guest.
    run_job(node, "other", 1, b"output")
    posts = [path.replace("default/delete-output", "other/delete-output") for path in posts]
    posts.remove(LINE_STARTED)
    # The route of an `is-leader` line checks the user only if the body is valid.
    bodies = {path: {"nonce": "call"} if path.endswith("/line") else {} for path in posts}
    users = GUEST, JOB_USER, OPERATOR
    waiting = {(uid, path): send(uid, "POST", path, **bodies[path]) for uid in users for path in posts}
    for path in reads:
        for uid in (ROOT, GUEST, JOB_USER, OPERATOR):
            with send(uid, "GET", path) as client:
                assert status(client) in ((200, 503) if path == "/health" else (200,)), (uid, path)
    node.wait_for_log("waits for a slow lookup")
    assert select.select(waiting.values(), [], [], 0)[0] == []

    finish_lookups(node)
    statuses = {key: status(client) for key, client in waiting.items()}
    assert 500 not in statuses.values()
    assert {statuses[GUEST, path] for path in posts} == {403}
    assert statuses[JOB_USER, "/v1/jobs/default/claim"] == statuses[OPERATOR, "/v1/resume"] == 200
    assert statuses[JOB_USER, "/v1/resume"] == 403


def test_confirmation_of_a_lines_start_waits_for_no_lookup(send: Send) -> None:
    """Its caller hangs up after a second. The nonce decides, and no run was granted to this one."""
    for uid in (GUEST, JOB_USER, OPERATOR):
        assert status(send(uid, "POST", LINE_STARTED, nonce="call")) == 403


def test_root_waits_for_no_lookup_on_any_post_route(node: Node, send: Send, tmp_path: Path) -> None:
    """Meanwhile, more users are waiting than there are threads for lookups."""
    for uid in range(GUEST, GUEST + 100):
        send(uid, "POST", "/v1/resume")
    run_job(node, "default", 1, b"output")
    for path in sorted(asyncio.run(route_paths(tmp_path, "POST")), key=lambda path: path == "/v1/reload"):
        with send(ROOT, "POST", path) as client:
            assert status(client) != 500, path


def test_user_names_are_recorded_without_a_blocking_lookup(node: Node, send: Send) -> None:
    """These requests reach code that an empty body does not."""
    assert status(send(JOB_USER, "GET", GUARD)) == 200
    finish_lookups(node)
    run = start_run(send, JOB_USER, "report")
    for uid, path, body in (
        (JOB_USER, "/v1/jobs/report/output", {**run, "data": "b3V0"}),
        (JOB_USER, "/v1/jobs/report/end", {**run, "state": "failed", "code": 1, "output": "b3V0"}),
        (JOB_USER, "/v1/jobs/report/logs", {}),
        (JOB_USER, "/v1/runs/report/output", {"id": run["nonce"], "node": "a"}),
        (OPERATOR, "/v1/mute", {"for_ms": 60_000}),
    ):
        assert status(send(uid, "POST", path, **body)) in (200, 202), path
    assert "(user nobody, pid" in node.run("pause", "--drain", "--timeout", "1s").stderr


@pytest.mark.parametrize(("method", "path"), [("GET", GUARD), ("POST", "/v1/jobs/job{}/claim")])
def test_job_user_exceeds_the_unprivileged_quota_after_its_lookup(
    node: Node, send: Send, method: str, path: str
) -> None:
    """None of the jobs that start together is refused because its user is still unknown."""
    limits = HttpServerLimits()
    clients = [send(JOB_USER, method, path.format(n)) for n in range(limits.streams // limits.guests + 1)]
    node.wait_for_log("waits for a slow lookup")
    finish_lookups(node)
    assert set(map(status, clients)) == {200}


def test_half_closed_client_gets_its_denial_after_the_lookup(node: Node, send: Send) -> None:
    """`nc -N` shuts down its side after the request."""
    client = send(GUEST, "POST", "/v1/pause")
    client.shutdown(socket.SHUT_WR)
    node.wait_for_log("waits for a slow lookup")
    finish_lookups(node)
    assert status(client) == 403


@pytest.mark.stage("timing")
@pytest.mark.parametrize("reloads", [False, True])
def test_run_is_not_interrupted_while_its_report_waits(node: Node, send: Send, *, reloads: bool) -> None:
    """A later run without a client is interrupted, which shows that the timeout has passed."""

    def state(job: str) -> str:
        return request(node, f"/v1/runs/{job}")[1]["runs"][0]["state"]

    run = start_run(send, ROOT, "alive")
    start_run(send, ROOT, "dead")
    if reloads:
        node.reload()
    client = send(JOB_USER, "POST", "/v1/jobs/alive/run", **run)
    until(lambda: state("dead") == "interrupted", "the run without a client is interrupted")
    assert state("alive") != "interrupted"
    client.close()
    until(lambda: state("alive") == "interrupted", "the other run is interrupted without its client")


def test_reload_and_new_socket_wait_for_no_lookup(node: Node) -> None:
    """The term survives, and the socket gets its group afterwards."""
    term = node.client().leadership().term
    node.reload()
    node.socket.unlink()
    until(node.leads, "the node responds on a new socket")
    assert node.client().leadership().term == term
    finish_lookups(node)
    until(lambda: node.socket.stat().st_gid == OPERATOR, "the socket has its group")


def test_refused_reload_and_stop_wait_for_no_lookup(node: Node) -> None:
    """The refusal still names the agent's user."""
    node.config.write_text(
        node.config.read_text().replace("[quorum]", '[quorum]\npassword_file = "/missing"')
    )
    assert "a file that user root can read" in request(node, "/v1/reload", {})[1]["error"]
    assert node.stop() == 0
