"""One external server: setup, the agent and the doctor name the same cause if it cannot vote."""

import json
import re
import sys
from itertools import pairwise
from typing import NamedTuple

import pytest

from tests.e2e.setup_machines import ADDRESS, CONFIG_FILE, assert_refused, needs_setup_machines, start_server
from tests.support.node import PROJECT
from tests.support.polling import until

pytestmark = [pytest.mark.stage("timing"), needs_setup_machines, pytest.mark.timeout(240)]
URL = f"redis://{ADDRESS}:6379"
SERVER = "redis-server --protected-mode no --save '' --dir /run"
PROXY = f"PYTHONPATH={PROJECT} {sys.executable} -m tests.support.hosted_redis {ADDRESS} 6379 6380"
SENTINEL = "touch /run/sentinel.conf; redis-server /run/sentinel.conf --sentinel --port 6379"


class Unsuitable(NamedTuple):
    """The command that starts a server, the doctor's code for it, and its fault."""

    command: str
    code: str
    fault: str
    database: int = 0


CLUSTER_NODE = Unsuitable(f"{SERVER} --cluster-enabled yes", "cluster", "is a node of a Redis Cluster")
SERVERS = {
    "no-info-in-scripts": Unsuitable(
        f"{PROXY} no-info-in-scripts", "unknown-command", "does not let scripts call INFO"
    ),
    "no-replication": Unsuitable(f"{PROXY} no-replication", "incomplete-info", "reports no role in INFO"),
    "no-run-id": Unsuitable(f"{PROXY} run_id", "incomplete-info", "reports no run_id in INFO"),
    "no-mode": Unsuitable(f"{PROXY} redis_mode", "incomplete-info", "reports no redis_mode in INFO"),
    "no-info": Unsuitable(
        f"{SERVER} --rename-command INFO ''", "unknown-command", "does not know the command INFO"
    ),
    "replica": Unsuitable(f"{SERVER} --replicaof 127.0.0.1 6380", "replica", "is a replica"),
    "sentinel": Unsuitable(SENTINEL, "sentinel", "is a Sentinel"),
    "cluster": CLUSTER_NODE,
    "cluster-with-database": CLUSTER_NODE._replace(database=5),
    "evicts": Unsuitable(
        f"{SERVER} --maxmemory 9mb --maxmemory-policy allkeys-lru", "evicts", "may evict leases"
    ),
}


@pytest.fixture
def machines(request):
    """Two machines, and a plain server on another port."""
    found = request.getfixturevalue("nodes")
    start_server(found[0], 6380)
    return found


def serve(node, command):
    """Start a server for `URL`."""
    node.run(f"{command} > /run/server.log 2>&1 &")
    until(lambda: node.run(f"redis-cli -h {ADDRESS} ping").code == 0, "the server is up")


def findings(node):
    """Return the doctor's findings."""
    return json.loads(node.run("leader doctor --json").said)["findings"]


@pytest.mark.parametrize("server", SERVERS.values(), ids=list(SERVERS))
def test_server_that_cannot_vote_gets_one_sentence_with_its_cause(machines, server):
    """A join token is not blamed for it."""
    node, other = machines
    serve(node, server.command)
    url, name = f"{URL}/{server.database}", f"Redis server {ADDRESS}:6379/{server.database}"
    fault = f"{name} {server.fault}"
    assert_refused(node, f"leader setup {url} < /dev/null", f"leader: {fault}")

    node.run(f"""printf 'cluster="c"\\n[quorum]\\nlease="2s"\\ninstances=["{url}"]' > {CONFIG_FILE}""")
    token = node.run("leader setup --token 2> /dev/null").said.strip()
    assert_refused(other, f"echo {token} | leader setup --join", f"leader: {fault}")

    node.run("leader agent > /run/agent.log 2>&1 &")
    until(lambda: fault in node.run("leader health").said, "health names the cause", poll_s=0.5)
    assert node.run("leader wait --timeout 4s").code != 0
    (finding,) = (each for each in findings(node) if name in each["what"])
    assert (finding["code"], finding["what"][: len(fault)]) == (f"instance-{server.code}", fault)
    logged = node.run(f"grep -F '{name}' /run/agent.log").said
    assert fault in logged
    # The log gets a line when the cause changes, and none for a retry. A stall of 200 ms is such a change.
    causes = [line.rpartition(" kind=")[2] for line in logged.splitlines()]
    assert set(causes) - {"timeout"} == {server.code}, logged
    assert all(cause != following for cause, following in pairwise(causes)), logged
    assert causes.count("timeout") <= 1, logged  # more would be a cause that keeps alternating


def test_proxy_that_hides_an_unneeded_field_votes(machines):
    """So the other cases fail for their restriction, and not for the proxy."""
    node = machines[0]
    serve(node, f"{PROXY} tcp_port")
    assert node.run(f"leader setup {URL} < /dev/null").code == 0
    assert node.run("leader agent > /run/agent.log 2>&1 &\nleader wait --timeout 60s").code == 0
    assert node.run("leader once job -- echo ran").said == "ran\n"


@pytest.mark.parametrize("restriction", ["tcp_port", "run_id"])
def test_documented_command_tests_a_server_without_setup_and_writes_nothing(machines, restriction):
    """It tells a usable server from one that cannot vote."""
    node = machines[0]
    serve(node, f"{PROXY} {restriction}")
    (command,) = re.findall(
        r"(?m)^LEADER_.* doctor.*", (PROJECT / "leader/manual/guide/servers.md").read_text()
    )
    said = node.run(re.sub(r"rediss://[^ ']+", URL, command)).said
    assert ("cannot vote" in " ".join(said.split())) == (restriction == "run_id"), said
    assert node.run("redis-cli -p 6380 dbsize").said.strip() == "0"


def test_suggested_url_option_lets_a_self_signed_server_vote(machines):
    """Setup keeps the option, and the doctor says what it gives up."""
    node = machines[0]
    node.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=other -keyout /run/key -out /run/cert")
    serve(
        node,
        f"{SERVER} --tls-port 6381 --tls-cert-file /run/cert --tls-key-file /run/key --tls-auth-clients no",
    )
    url = f"rediss://{ADDRESS}:6381"
    assert_refused(node, f"leader setup {url} < /dev/null", "end the URL with ?ssl_cert_reqs=none")
    assert node.run(f"leader setup '{url}?ssl_cert_reqs=none' < /dev/null").code == 0
    assert node.run("leader agent > /run/agent.log 2>&1 &\nleader wait --timeout 60s").code == 0
    assert node.run("leader once job -- echo ran").said == "ran\n"
    assert f"{url}/0?ssl_cert_reqs=none" in node.run("leader config show").said
    assert any("can read the password" in each["what"] for each in findings(node))


def test_setup_with_the_new_url_of_a_moved_server_succeeds_after_its_remedy(machines):
    """Here the new URL is a proxy."""
    old, new = machines
    old.run(f"leader setup redis://{ADDRESS}:6380 < /dev/null")
    old.run("leader agent > /run/agent.log 2>&1 &\nleader wait --timeout 60s; kill $!; wait $!")
    serve(new, f"{PROXY} tcp_port")
    setup, remedy = f"leader setup {URL} < /dev/null", "DEL leader:prod:configuration"
    assert_refused(new, setup, remedy)
    assert new.run(f"redis-cli -u {URL} {remedy} && {setup}").code == 0


def test_setup_gives_the_doctors_advice_for_a_primary_with_replicas(machines):
    """After a failover, the primary's own address would lead to a replica."""
    node = machines[0]
    start_server(node, 6381, "--replicaof 127.0.0.1 6380 --dir /run")
    until(lambda: "connected_slaves:1" in node.run("redis-cli -p 6380 info").said, "the replica connects")
    said, code = node.run(f"leader setup redis://{ADDRESS}:6380 < /dev/null")
    (finding,) = (each for each in findings(node) if each["code"] == "instance-replicas")
    assert (finding["what"] in said, finding["remedy"] in said, code) == (True, True, 0), said


def test_setup_advises_only_a_new_cluster_to_leave_a_shared_database(machines):
    """The advised steps work. A second node must not be sent away from the first one's keys."""
    first, second = machines
    url = f"redis://{ADDRESS}:6380"
    assert "Note:" not in first.run(f"leader setup {url} < /dev/null; rm {CONFIG_FILE}").said
    first.run("redis-cli -p 6380 set cache 1; redis-cli -p 6380 -n 1 set queue 1")
    said, code = first.run(f"leader setup {url} < /dev/null")
    assert ("A database of its own, such as /2" in said, code) == (True, 0), said
    first.run("leader agent > /run/agent.log 2>&1 &")
    assert first.run("leader wait --timeout 60s").code == 0

    first.run(f"kill $!; wait $!; sed -i 's|6380/0|6380/2|' {CONFIG_FILE}")
    assert first.run("leader agent > /run/agent.log 2>&1 &\nleader wait --timeout 60s").code == 0
    said, code = second.run(f"leader setup {url}/2 < /dev/null")
    assert ("Note:" in said, code) == (False, 0), said


def test_setup_does_not_quote_a_password_without_its_colon(machines):
    """It is sent as the user name."""
    node = machines[0]
    url = start_server(node, 6381, "--requirepass sesame").replace("://", "://sesame@")
    said, code = node.run(f"leader setup {url} < /dev/null")
    assert ("password at the prompt" in said, "sesame" in said, code) == (True, False, 1), said
