"""`leader quorum` on real agents, with a stand-in for ssh. tests/packaging covers real ssh and systemd."""

import asyncio
from collections.abc import Iterator
from dataclasses import replace

import pytest

from leader.admin.reconfigure.job_copy import copy_jobs
from leader.base.clock import wall_ms
from leader.base.durations import SECOND_NS
from leader.config.load import from_document
from leader.errors import Refused
from leader.jobs.claims.redis_calls import call_jobs
from leader.jobs.claims.runs import JobRunsRedisRequest, ReportRunOutcome
from leader.model.runs import RunRecord, RunState
from leader.redis_client.fanout import request_all
from tests.integration.quorum_commands import assert_refused, run
from tests.support.agents import Cluster, quorum_of, short_directory
from tests.support.fake_ssh import connect_by_fake_ssh
from tests.support.node import CLUSTER, Settings
from tests.support.polling import until
from tests.support.ports import free_port
from tests.support.redis_servers import RedisServers

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("quorum-command")]
TIMEOUT_NS = 10 * SECOND_NS
HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def servers() -> Iterator[RedisServers]:
    """Run three servers for the cluster and a spare one. A fifth is down."""
    with quorum_of(5, transport="tcp") as servers:
        servers.kill(4)
        yield servers


@pytest.fixture
def cluster(servers: RedisServers) -> Iterator[Cluster]:
    """Run two agents, one of which leads."""
    for index in range(4):
        servers.execute(index, "FLUSHALL")
    with short_directory() as directory, Cluster(directory, Settings(servers.urls[:3]), "ab") as cluster:
        cluster.settle()
        yield cluster


def test_another_database_of_a_listed_server_is_refused(cluster: Cluster, servers: RedisServers) -> None:
    """One server would get two votes."""
    other_database = servers.urls[0].removesuffix("/0") + "/1"
    assert_refused(cluster.nodes["a"], "the same Redis server", "--set", other_database)


def test_config_set_changes_the_lease_on_all_nodes(cluster: Cluster) -> None:
    """It names the command that it runs, and goes through both steps of a quorum change."""
    a, b = cluster.nodes.values()
    connect_by_fake_ssh(a, b)
    result = run(a, "config", "set", "quorum.lease", "3s", "--ssh", "b")
    assert result.code == 0, result
    assert result.output.startswith(f"Running: leader quorum --lease 3s --ssh b --config {a.config}\n")
    assert {(node.status()["generation"], node.status()["lease_ms"]) for node in (a, b)} == {(3, 3000)}


def test_config_set_advises_ssh_except_for_a_listen_address(cluster: Cluster) -> None:
    """Each machine needs its own."""
    a = cluster.nodes["a"]
    until(lambda: len(a.status()["nodes"]) == 2, "a has seen b")
    for key, value, advises_ssh in (
        ("jobs.users", "root", True),
        ("api.listen", f"127.0.0.1:{free_port()}", False),
    ):
        output = run(a, "config", "set", key, value).output
        assert ("Not changed: b." in output, "--ssh" in output) == (True, advises_ssh), output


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


def test_outdated_server_list_is_repaired_with_set(cluster: Cluster, servers: RedisServers) -> None:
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


def test_run_copied_to_new_servers_still_enforces_the_gap(cluster: Cluster, servers: RedisServers) -> None:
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
