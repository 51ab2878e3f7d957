"""Refused reloads and `leader quorum` without ssh, on real agents. tests/packaging covers ssh and systemd."""

import asyncio
import json
import os
import shlex
import signal
from collections.abc import Iterator
from dataclasses import replace

import pytest

from leader.api.transport import send_request
from leader.base.clock import SECOND_NS, now_ns, wall_ms
from leader.claims.redis_calls import call_jobs
from leader.claims.runs import JobRunsRedisRequest, ReportRunOutcome
from leader.config.load import from_document, load
from leader.demo.local_servers import LocalRedisServers
from leader.errors import Refused
from leader.model.runs import RunRecord, RunState
from leader.reconfigure.job_copy import copy_jobs
from leader.redis_client.fanout import request_all
from tests.support import schemas
from tests.support.agents import Cluster, quorum_of, short_directory
from tests.support.node import CLUSTER, Node, ProcessResult, Settings
from tests.support.polling import until

pytestmark = pytest.mark.xdist_group("quorum-command")
TIMEOUT_NS = 10 * SECOND_NS
HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def servers() -> Iterator[LocalRedisServers]:
    """Run three servers for the cluster and a spare one. A fifth is down."""
    with quorum_of(5, transport="tcp") as servers:
        servers.kill(4)
        yield servers


@pytest.fixture
def cluster(servers: LocalRedisServers) -> Iterator[Cluster]:
    """Run two agents, one of which leads."""
    for index in range(4):
        servers.execute(index, "FLUSHALL")
    with short_directory() as directory, Cluster(directory, Settings(servers.urls[:3]), "ab") as cluster:
        cluster.settle()
        yield cluster


def run(node: Node, *arguments: str) -> ProcessResult:
    """Run a command with the node's configuration file."""
    return node.run(*arguments, "--config", str(node.config), within_s=120)


def assert_refused(node: Node, message: str, *arguments: str) -> None:
    """Check that `leader quorum` fails with one sentence and leaves the file alone."""
    before = node.config.read_text()
    result = run(node, "quorum", *arguments)
    assert (result.code > 0, result.stderr.count("\n")) == (True, 1), result
    assert message in result.stderr
    assert node.config.read_text() == before


def assert_reload_refused(node: Node, settings: Settings, message: str) -> None:
    """Check that both `config check` and the agent reject a file."""
    starts = node.log().count("agent starts")
    node.configure(settings)
    result = run(node, "config", "check")
    assert (result.code, message in result.stderr) == (78, True), result
    node.signal(signal.SIGHUP)
    node.wait_for_log(message)
    assert node.log().count("agent starts") == starts


def test_reloads_that_would_stop_or_split_the_cluster_are_refused(cluster: Cluster) -> None:
    """A refusal blocks no later reload, and a node that the servers refuse can be corrected."""
    (node,) = cluster.others(cluster.wait_for_leader())
    old = node.settings
    edited = replace(old, lease="3s")
    schemas.check(
        json.loads(send_request(str(node.socket), "/v1/quorum", now_ns() + TIMEOUT_NS)[1]), "quorum"
    )
    assert_reload_refused(node, edited, "leader quorum --lease")
    node.configure(replace(old, urls=old.urls[:1]))
    assert_refused(node, "undo the edit", "--lease", "3s")
    node.configure(replace(edited, generation=2, previous=old))
    node.reload()
    until(lambda: len(node.status()["nodes"]) == 2, "it sees the other node")
    assert_reload_refused(node, replace(edited, generation=3), "runs generation 1")

    node.stop()
    node.configure(edited)
    node.start()
    until(lambda: node.status()["elections"][0]["barred"], "the servers refuse it")
    node.configure(old)
    node.reload()
    assert node.status()["lease_ms"] == 2000


def test_quorum_lease_command_on_each_node_changes_the_lease(cluster: Cluster) -> None:
    """Each call names the nodes that are left. The last step cannot be undone."""
    a, b = cluster.nodes.values()
    a.config.chmod(0o640)
    assert "run the same command on b" in run(a, "quorum", "--lease", "3s").stderr
    assert "run the same command on a" in run(b, "quorum", "--lease", "3s").stderr
    assert_refused(a, "the last step has begun", "--abort")
    result = run(a, "quorum", "--lease", "3s")
    assert result.code == 0, result
    assert {(node.status()["generation"], node.status()["lease_ms"]) for node in (a, b)} == {(3, 3000)}
    assert a.config.stat().st_mode & 0o777 == 0o640


def connect_by_fake_ssh(node: Node, remote: Node) -> None:
    """Give `node` an ssh program that runs the remote side with the file and agent of `remote`."""
    environment = remote.base_environment() | {"LEADER_CONFIG": str(remote.config)}
    variables = [f"{name}={value}" for name, value in environment.items()]
    ssh = node.directory / "bin" / "ssh"
    ssh.parent.mkdir()
    ssh.write_text(f"#!/bin/sh\nexec env {shlex.join([*variables, *remote.command('quorum', '--serve')])}\n")
    ssh.chmod(0o755)
    node.environment["PATH"] = os.pathsep.join((str(ssh.parent), os.environ["PATH"]))


def test_config_set_changes_the_lease_on_all_nodes(cluster: Cluster) -> None:
    """It names the command that it runs, and goes through both steps of a quorum change."""
    a, b = cluster.nodes.values()
    connect_by_fake_ssh(a, b)
    result = run(a, "config", "set", "quorum.lease", "3s", "--ssh", "b")
    assert result.code == 0, result
    assert result.output.startswith(f"Running: leader quorum --lease 3s --ssh b --config {a.config}\n")
    assert {(node.status()["generation"], node.status()["lease_ms"]) for node in (a, b)} == {(3, 3000)}


def test_outdated_file_is_refused_by_the_check_and_repaired_on_all_nodes(cluster: Cluster) -> None:
    """Configuration management puts back the files from before a change, and all agents restart."""
    a, b = cluster.nodes.values()
    connect_by_fake_ssh(a, b)
    old_texts = {node.config: node.config.read_text() for node in (a, b)}
    assert run(a, "quorum", "--lease", "3s", "--ssh", "b").code == 0
    candidate = a.directory / "candidate.toml"
    edited = a.config.read_text().replace('"3s"', '"4s"')
    for text, code in ((old_texts[a.config], 78), (edited, 78), (a.config.read_text(), 0)):
        candidate.write_text(text)
        assert a.run("config", "check", "--config", str(candidate)).code == code

    a.config.write_text(old_texts[a.config])
    assert "run `leader quorum --lease 3s`" in run(a, "config", "check").stderr
    assert run(a, "quorum", "--lease", "3s").code == 0
    assert run(a, "config", "check").code == 0

    for node in (a, b):
        node.stop()
        node.config.write_text(old_texts[node.config])
    for node in (a, b):
        node.start()
    until(lambda: all(node.status()["elections"][0]["barred"] for node in (a, b)), "both are rejected")
    result = run(a, "quorum", "--ssh", "b")
    assert result.code == 0, result
    assert {(node.status()["generation"], node.status()["lease_ms"]) for node in (a, b)} == {(3, 3000)}
    cluster.wait_for_leader()


def test_outdated_server_list_is_repaired_with_set(cluster: Cluster, servers: LocalRedisServers) -> None:
    """The servers store only a digest of their list."""
    a, b = cluster.nodes.values()
    connect_by_fake_ssh(a, b)
    old = a.settings
    for node in (a, b):
        node.stop()
    for index in range(3):
        servers.execute(index, "FLUSHALL")
    current = (*servers.urls[:2], servers.urls[3])
    for node in (a, b):
        node.configure(replace(old, urls=current, generation=5))
        node.start()
    cluster.wait_for_leader()
    for node in (a, b):
        node.stop()
        node.configure(old)
    for node in (a, b):
        node.start()
    until(lambda: all(node.status()["elections"][0]["barred"] for node in (a, b)), "both are rejected")
    assert_refused(a, "`leader quorum --set ADDRESS…` with the cluster's current servers", "--ssh", "b")
    result = run(a, "quorum", "--set", *current, "--ssh", "b")
    assert result.code == 0, result
    assert {node.status()["generation"] for node in (a, b)} == {5}
    cluster.wait_for_leader()


def test_servers_of_another_cluster_with_the_same_name_are_not_adopted(
    cluster: Cluster, servers: LocalRedisServers
) -> None:
    """That cluster's file is valid too."""
    a = cluster.nodes["a"]
    with short_directory() as directory, Cluster(directory, Settings(servers.urls[3:4]), "c") as other:
        file = other.wait_for_leader().config
        assert_refused(a, "a new server must be empty", "--set", servers.urls[3])
        assert a.run("config", "check", "--config", str(file)).code == 0


def test_config_set_of_the_servers_behaves_as_leader_quorum(
    cluster: Cluster, servers: LocalRedisServers
) -> None:
    """A server that is down is refused in the same way. With one that is up, the change begins."""
    a = cluster.nodes["a"]
    direct = run(a, "quorum", "--set", servers.urls[4])
    forwarded = run(a, "config", "set", "quorum.instances", servers.urls[4])
    assert (forwarded.code, direct.code) == (1, 1)
    assert all("must answer before the change" in result.stderr for result in (direct, forwarded))
    assert "run the same command on b" in run(a, "config", "set", "quorum.instances", servers.urls[3]).stderr
    joint = load(str(a.config), {}).quorum
    assert (joint.generation, len(joint.instances), joint.previous is not None) == (2, 1, True)


def test_run_copied_to_new_servers_still_enforces_the_gap(
    cluster: Cluster, servers: LocalRedisServers
) -> None:
    """The run's node is gone, so no agent would rewrite it."""
    old, new, down = (
        from_document({"cluster": CLUSTER, "quorum": {"instances": list(urls)}}, "test")
        for urls in (servers.urls[3:4], servers.urls[:3], servers.urls[4:])
    )
    record = RunRecord("daily", "nonce", RunState.DONE, "gone", "default", 1, wall_ms() - HOUR_MS, HOUR_MS)
    calls = [JobRunsRedisRequest("daily", ReportRunOutcome(record))]
    asyncio.run(request_all(old, lambda server: call_jobs(server, calls, timeout_ns=TIMEOUT_NS)))
    for source, target in ((down, new), (old, down)):
        with pytest.raises(Refused, match="could not be copied"):
            copy_jobs(source, target)
    copy_jobs(old, new)
    leader = cluster.wait_for_leader()
    assert leader.run("once", "daily", "--gap", "23h", "--", "echo", "ran").output == ""
    assert leader.run("once", "daily", "--gap", "30m", "--", "echo", "ran").output == "ran\n"


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_server_replacement_succeeds_after_refused_and_aborted_attempts(
    cluster: Cluster, servers: LocalRedisServers
) -> None:
    """A server that is down, a change that is undone, a live node to forget, and a dead node."""
    a, b = cluster.nodes.values()
    move = ("--set", servers.urls[3])
    assert_refused(a, "must answer before the change", "--set", servers.urls[4])
    assert_refused(a, "the same Redis server", "--set", servers.urls[0].removesuffix("/0") + "/1")
    assert_refused(a, "--forget is for dead nodes", *move, "--forget", "b")
    assert run(a, "quorum", "--lease", "4s").code == 1
    assert_refused(a, "another change is under way", *move)
    assert run(a, "quorum", "--abort").code == 0
    b.kill()
    until(lambda: max(node["seen_ms_ago"] for node in a.status()["nodes"]) > 7000, "b counts as dead")
    assert_refused(a, "leader forget b", *move)
    result = run(a, "quorum", *move, "--forget", "b")
    assert result.code == 0, result
    assert len(a.status()["instances"]) == 1
    until(a.leads, "a leads on the new server")
