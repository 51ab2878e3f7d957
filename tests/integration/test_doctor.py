"""`leader doctor` finds faults of real servers and agents, and its remedies work."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from leader import __version__
from leader.base.clock import wall_ms
from leader.cli.doctor import check_configuration
from leader.election.wire import registration_digest
from leader.membership.entry import NodeRegistryEntry, encode
from leader.redis_client.error_replies import MINIMAL_ACL
from tests.e2e.terminal import on_terminal
from tests.integration.doctor_runs import Findings, run_doctor
from tests.support.agents import CLUSTER, Cluster, Settings, quorum_of, short_directory
from tests.support.lone import standalone_node
from tests.support.polling import until
from tests.support.redis_servers import RedisServers

AHEAD_MS = 3_600_000
NOBODY = 65_534
pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("doctor")]
BROKEN = 78
LEASE = "3s"


def test_doctor_shows_progress_on_a_terminal() -> None:
    """It observes the cluster for a little over one heartbeat, and prints the findings afterwards."""
    with quorum_of(1) as quorum, standalone_node(Settings(quorum.urls, LEASE)) as node:
        with on_terminal(
            node.command("doctor", "--config", str(node.config)), node.base_environment()
        ) as terminal:
            terminal.shows("Watching the Redis servers and the other nodes for 2 s")
            terminal.shows("agent-absent")


def test_doctor_writes_no_keys_and_works_without_an_agent() -> None:
    """The missing agent is reported with a remedy."""
    with quorum_of() as quorum, standalone_node(Settings(quorum.urls, "1s")) as node:
        found = run_doctor(node)
        assert found.keys() == {"agent-absent"}
        assert "start" in found["agent-absent"][0]["remedy"]
        assert [quorum.execute(index, "DBSIZE") for index in range(3)] == [b":0\r\n"] * 3


def test_each_server_fault_is_reported_with_a_working_remedy() -> None:
    """Nine servers have different faults at once, which disappear when the remedies are applied."""
    with quorum_of(8, transport="tcp") as quorum:
        quorum.execute(0, "CONFIG", "SET", "bind", "127.0.0.1 127.0.0.2")
        urls = [*quorum.urls, quorum.urls[0].replace("127.0.0.1", "127.0.0.2")]
        urls[1] = urls[1].replace("redis://", "redis://agent:pw@")
        master = urls[3].removeprefix("redis://").removesuffix("/0").split(":")
        rights = ("~other:*", "resetchannels", "+@all", "-evalsha", "-publish")
        quorum.execute(1, "ACL", "SETUSER", "agent", "on", ">pw", *rights)
        quorum.execute(3, "CONFIG", "SET", "repl-diskless-sync-delay", "0")
        quorum.execute(2, "REPLICAOF", *master)
        quorum.execute(3, "SET", f"leader:{CLUSTER}:jobs", "foreign")
        quorum.execute(4, "CONFIG", "SET", "maxmemory", "100mb", "maxmemory-policy", "allkeys-lru")
        quorum.execute(5, "CONFIG", "SET", "maxmemory", "1")
        quorum.execute(6, "CONFIG", "SET", "min-replicas-to-write", "1")
        quorum.kill(7)
        # During its first synchronization, the replica could report that it is loading instead.
        until(lambda: b"link_status:up" in quorum.execute(2, "INFO", "replication"), "the replica is ready")
        with standalone_node(Settings(urls, "1s")) as node:
            found = run_doctor(node)
            assert found.keys() - {"agent-absent"} == {
                "instance-duplicate",
                "instance-rights",
                "instance-key",
                "instance-replica",
                "instance-replicas",
                "instance-evicts",
                "instance-out-of-memory",
                "instance-too-few-replicas",
                "instance-refused",
            }
            assert (
                "2 of 9 Redis servers vote: this node cannot lead without 3 more"
                in found["instance-refused"][0]["why"]
            )
            apply_remedies(quorum, found)
            urls.pop()
            node.configure(replace(node.settings, urls=urls))
            assert run_doctor(node).keys() == {"agent-absent"}


@pytest.mark.parametrize(
    ("rules", "said"),
    [(("resetpass", ">other"), "refuses the password"), (("off",), "has disabled that user")],
)
def test_failed_authentication_is_reported_with_its_cause(rules: tuple[str, ...], said: str) -> None:
    """That server refuses every connection, and the others are still checked."""
    with quorum_of(3) as quorum:
        urls = [url.replace("unix://", "unix://agent:pw@") for url in quorum.urls]
        for index in range(3):
            quorum.execute(index, "ACL", "SETUSER", "agent", "on", ">pw", "allkeys", "allchannels", "+@all")
        quorum.execute(1, "ACL", "SETUSER", "agent", *rules)
        with standalone_node(Settings(urls, "1s")) as node:
            found = run_doctor(node)
        assert found.keys() == {"agent-absent", "instance-wrong-password"}
        assert said in found["instance-wrong-password"][0]["what"]


def apply_remedies(quorum: RedisServers, found: Findings) -> None:
    """Check the text of each remedy, and apply it."""
    (rights,) = found["instance-rights"]
    command = rights["remedy"].partition("there: ")[2].partition(" (")[0]
    assert command == f"ACL SETUSER agent ~leader:{CLUSTER}:* &leader:{CLUSTER}:* +evalsha +publish"
    quorum.execute(1, *command.split())
    assert found["instance-key"][0]["remedy"].endswith(f"DEL leader:{CLUSTER}:jobs")
    quorum.execute(3, "DEL", f"leader:{CLUSTER}:jobs")
    until(lambda: quorum.execute(2, "DBSIZE") == b":0\r\n", "the replica has followed")
    assert "list an independent primary" in found["instance-replica"][0]["remedy"]
    assert "list a server without replicas" in found["instance-replicas"][0]["remedy"]
    quorum.execute(2, "REPLICAOF", "NO", "ONE")
    assert "maxmemory-policy noeviction" in found["instance-evicts"][0]["remedy"]
    quorum.execute(4, "CONFIG", "SET", "maxmemory-policy", "noeviction")
    assert "raise maxmemory" in found["instance-out-of-memory"][0]["remedy"]
    quorum.execute(5, "CONFIG", "SET", "maxmemory", "100mb")
    assert "min-replicas-to-write 0" in found["instance-too-few-replicas"][0]["remedy"]
    quorum.execute(6, "CONFIG", "SET", "min-replicas-to-write", "0")
    assert "start its server" in found["instance-refused"][0]["remedy"]
    quorum.restart(7, keep_data=False)
    assert "list an independent server" in found["instance-duplicate"][0]["remedy"]
    until(lambda: b"connected_slaves:0" in quorum.execute(3, "INFO", "replication"), "the replica is gone")


def test_differences_between_registered_nodes_are_reported() -> None:
    """The nodes differ in elections, servers, version, connectivity, pause and liveness."""
    with quorum_of(transport="tcp") as quorum, standalone_node(Settings(quorum.urls, LEASE)) as node:
        known = "{}:{}/0".format(*quorum.urls[0].removeprefix("redis://").removesuffix("/0").split(":"))
        sound = NodeRegistryEntry(
            "x", __version__, 1, 0, "1", contends=True, sees_majority=True, priorities={"default": 1}
        )
        register(quorum, "stranger", replace(sound, priorities={"other": 1}, processes={"h:1/0": "p"}))
        register(quorum, "lister", replace(sound, processes={"h:1/0": "p"}))
        register(quorum, "elsewhere", replace(sound, processes={known: "p"}))
        register(quorum, "old", replace(sound, version="0.0.1", sees_majority=False))
        register(quorum, "aside", replace(sound, paused=True, reason="backup"))
        register(quorum, "gone", sound, ago_ms=60_000)
        found = run_doctor(node)
        assert {
            code: finding[0]["what"].split()[1] for code, finding in found.items() if "node-" in code
        } == {
            "node-unknown": "stranger",
            "node-other-list": "lister",
            "node-other-server": "elsewhere",
            "node-version": "old",
            "node-minority": "old",
            "node-aside": "aside",
            "node-gone": "gone",
        }
        assert "quorum.instances the same on lister" in found["node-other-list"][0]["remedy"]
        assert 'cluster = "…" in the file of stranger' in found["node-unknown"][0]["remedy"]


def test_other_clusters_are_not_reported_without_pubsub_permission() -> None:
    """The minimal ACL lacks that permission, and must still cause no finding."""
    with quorum_of() as quorum, short_directory() as directory:
        rights = MINIMAL_ACL.format(cluster="typo").split()
        for index in range(3):
            quorum.execute(index, "ACL", "SETUSER", "agent", "on", ">pw", *rights)
        urls = [url.replace("unix://", "unix://agent:pw@") for url in quorum.urls]
        with Cluster(directory, Settings(quorum.urls), "a", quorum) as cluster:
            stray = cluster.add("c", Settings(urls))
            stray.config.write_text(stray.config.read_text().replace(f'"{CLUSTER}"', '"typo"'))
            stray.start()
            refused = b"pubsub"
            until(lambda: refused in quorum.execute(0, "ACL", "LOG").lower(), "the agent has tried PUBSUB")
            until(stray.leads, "the stray node leads its own cluster")
            assert stray.status()["other_clusters"] == []
            assert run_doctor(stray) == {}
            assert "alone" not in stray.log()


def register(quorum: RedisServers, node: str, entry: NodeRegistryEntry, ago_ms: int = -AHEAD_MS) -> None:
    """Write a node's registry entry to one server. By default, the node counts as just seen.

    An entry from the future, as left by a clock that was set back, ages from when it is first read.
    """
    text = encode(entry)
    quorum.execute(1, "HSET", f"leader:{CLUSTER}:about", node, text)
    quorum.execute(
        1, "HSET", f"leader:{CLUSTER}:nodes", node, f"{wall_ms() - ago_ms}:{registration_digest(text)}"
    )


def test_invalid_configuration_exits_78_and_other_checks_still_run() -> None:
    """The agent and the crontab are checked too."""
    with standalone_node(Settings(["nonsense"])) as node:
        crontab = node.directory / "crontab"
        crontab.write_text("* * * * * leader is-leader && date +%s\n")
        asked = node.run("doctor", "--config", str(node.config), "--crontab", str(crontab))
        assert asked.code == BROKEN
        for words in ("Configuration\n", "Agent of this node\n", "Crontabs\n", "%", "leader config check"):
            assert words in asked.output


@pytest.mark.needs("root")
def test_unreadable_configuration_names_the_users_who_may_read_it(tmp_path: Path) -> None:
    """The agent may still start, as root or as another user."""
    file = tmp_path / "leader.toml"
    file.write_text('cluster = "prod"\nquorum.instances = ["redis://10.0.0.11"]\n')
    file.chmod(0o600)
    os.seteuid(NOBODY)
    try:
        _, (finding,) = check_configuration(str(file))
    finally:
        os.seteuid(0)
    assert finding.what.endswith("(Permission denied): it must be a file that user nobody can read")
    assert "no agent of user nobody starts with it" in finding.why
    assert "only root or the agent's user may read" in finding.remedy
    assert check_configuration(str(file))[0] is not None


def test_file_argument_without_crontab_option_is_refused() -> None:
    """A file that is named by mistake is not silently ignored."""
    with standalone_node(Settings(["redis://127.0.0.1:1"])) as node:
        asked = node.run("doctor", "/etc/crontab")
        assert asked.code == 2
        assert "--crontab" in asked.stderr
