"""Logged output belongs to the user who claimed the run, as the kernel identifies them on the socket."""

import json
import pwd
import stat
from base64 import b64decode, b64encode
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from tests.integration.long_leases import RESTART_LEASE_S, long_lease_cluster
from tests.support.agents import Cluster, Node
from tests.support.logged_jobs import LOG_OUTPUT, listed_jobs, read_last_output, run_printing_job
from tests.support.polling import until
from tests.support.processes import run

OWNER, OTHER_USER = "daemon", "nobody"
RUN_ID = "5" * 32


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Run a leader and a follower, on which two ordinary users may run jobs."""
    more = f'{LOG_OUTPUT}users = ["{OWNER}", "{OTHER_USER}"]'
    with long_lease_cluster(lease_s=RESTART_LEASE_S, more=more) as cluster:
        cluster.directory.chmod(0o755)
        yield cluster


def post_as(user: str, node: Node, path: str, /, **body: object) -> tuple[int, Any]:
    """Send a request as a user, and return the status and the document."""
    setpriv = ["setpriv", f"--reuid={user}", f"--regid={pwd.getpwnam(user).pw_gid}", "--clear-groups"]
    curl = ["curl", "-s", "--unix-socket", str(node.socket), "-w", "%{http_code}", "--json", json.dumps(body)]
    output = run([*setpriv, *curl, f"http://localhost{path}"], node.base_environment()).output
    return int(output[-3:]), json.loads(output[:-3])


@pytest.mark.needs("root", "setpriv", "curl")
@pytest.mark.parametrize("reloads", [False, True], ids=["same-process", "after-reload"])
def test_only_the_user_who_claimed_a_run_may_post_and_read_its_output(
    cluster: Cluster, *, reloads: bool
) -> None:
    """The other user knows the run's ID, posts first, and then repeats the claim."""
    leader = cluster.nodes["a"]

    def claim(user: str) -> Any:
        body = {"nonce": RUN_ID, "wait_ms": 19_000, "sends_output": True}
        return post_as(user, leader, "/v1/jobs/report/claim", **body)[1]

    def upload(user: str) -> int:
        data = b64encode(f"output of {user}".encode()).decode()
        return post_as(user, leader, "/v1/jobs/report/output", nonce=RUN_ID, data=data)[0]

    assert claim(OWNER)["claim"] == "yours"
    if reloads:
        # An exiting agent waits only briefly for the disk, whereas a read waits until the claim is saved.
        assert post_as(OWNER, leader, "/v1/runs/report/output", id=RUN_ID, node="a")[0] == 200
        leader.reload()
        until(leader.leads, "the leadership is resumed")
        until(cluster.all_listen, "all nodes are subscribed to all servers")
    assert upload(OTHER_USER) == 403
    claim(OTHER_USER)
    assert upload(OTHER_USER) == 403
    assert upload(OWNER) == 200

    for node in cluster.nodes.values():
        for user in (OWNER, "root"):
            _, page = post_as(user, node, "/v1/runs/report/output", id=RUN_ID, node="a")
            assert b64decode(page["data"]).decode() == f"output of {OWNER}", page
        status, denial = post_as(OTHER_USER, node, "/v1/runs/report/output", id=RUN_ID, node="a")
        assert (status, list(denial)) == (403, ["error"])
        assert f"the job ran as {OWNER}" in denial["error"]


def test_output_file_has_mode_0600_and_is_deleted_when_logging_is_turned_off(cluster: Cluster) -> None:
    """Both apply to SQLite's write-ahead log too. The list of runs stays."""
    leader, follower = cluster.nodes.values()
    run_printing_job(leader, "report")
    assert read_last_output(follower, "report").output == "report\n"
    modes = {file.name: stat.S_IMODE(file.stat().st_mode) for file in leader.state.glob("output-*")}
    assert modes == {"output-test.db": 0o600, "output-test.db-wal": 0o600}

    leader.configure(replace(leader.settings, more="[jobs]\nkeep_output = true\nlog_output = false"))
    leader.reload()
    until(lambda: not any(leader.state.glob("output-*")), "the files are deleted")
    run_printing_job(leader, "later")
    assert "logging is off on a" in read_last_output(follower, "report").stderr
    assert listed_jobs(leader) == ["report", "later"]
    assert not any(leader.state.glob("output-*"))
