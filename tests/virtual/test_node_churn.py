"""A cluster whose registry is flooded by replicas that get a new name at each start."""

import gc
import json
import weakref

import pytest

from leader.jobs.inventory import cluster_inventory
from leader.jobs.inventory.wire import digest_of
from leader.membership import registry
from leader.membership.reader import MAX_NODES
from tests.support.agents import CLUSTER
from tests.support.dead_nodes import NODES_KEY, DeadNode, crashed_replica, register, registration_of
from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.alerting import expect_after

DAILY = "0 9 * * * root leader once daily -- daily\n"


def register_on_all(cluster, nodes: list[DeadNode]) -> None:
    """Write dead nodes into the registry of each server."""
    register((f"unix://{server.path}" for server in cluster.servers[:3]), nodes)


def entry_of(cluster, machine) -> str:
    """Return a machine's registration."""
    return registration_of(f"unix://{cluster.servers[0].path}", machine.name)


def flood(cluster, count: int, age_s: int = 60) -> None:
    """Register replicas that died 4 s apart. Every tenth has crashed, and the others have stopped."""
    template, last_ms = entry_of(cluster, cluster.machines[0]), cluster.wall_ms() - age_s * 1000
    times = enumerate(range(last_ms, last_ms - count * 4000, -4000))
    crashed = [crashed_replica(number, seen_ms, template) for number, seen_ms in times]
    register_on_all(cluster, [node._replace(text="") if n % 10 else node for n, node in enumerate(crashed)])


def live_nodes(machine) -> set[str]:
    """Return the nodes that a machine sees alive."""
    status = machine.get("/v1/status")
    return {node["name"] for node in status["nodes"] if node["seen_ms_ago"] < status["lease_ms"]}


@pytest.mark.parametrize("is_restarted", [False, True])
def test_nodes_see_each_other_alert_and_skip_among_20000_names(cluster, is_restarted):
    """The names arrive while the agents run, or are there at their start."""
    cluster.start("* * * * * root leader once sync --overlap skip -- sync\n", TWO_NODES)
    for machine in cluster.machines if is_restarted else ():
        machine.agent.kill()
    flood(cluster, 20_000)
    for machine in cluster.machines if is_restarted else ():
        machine.start_agent()
    sync = cluster.job("sync")
    sync.duration_s, sync.exit_code = 100, 3
    cluster.wait_until("01:56:20")
    assert [live_nodes(machine) for machine in cluster.machines] == [set(TWO_NODES)] * 2
    assert {server.execute("HLEN", NODES_KEY) for server in cluster.servers[:3]} == {f":{MAX_NODES}\r\n"}
    cluster.leader().output_of("leader step-down")  # the next call finds the run on another node
    cluster.wait_until("01:57:30")
    assert sync.minutes == ["01:56"]
    sync.duration_s = 1
    expect_after(cluster, 1, "sync failed")


def test_agent_frees_the_entries_of_nodes_that_the_registry_has_dropped(cluster, monkeypatch):
    """No component keeps a table of all nodes that it has ever seen."""
    decode, entries = registry.decode, []

    def track(node: str, text: str):
        entry = decode(node, text)
        if node.startswith("billing"):
            entries.append(weakref.ref(entry))
        return entry

    monkeypatch.setattr(registry, "decode", track)
    cluster.start(DAILY, ONE_NODE)
    flood(cluster, 30, age_s=600)
    cluster.wait(seconds=30)
    register_on_all(cluster, [DeadNode(f"later-{n}", cluster.wall_ms()) for n in range(MAX_NODES)])
    cluster.wait(seconds=30)
    gc.collect()
    assert [entry() for entry in entries] == [None] * 3


def test_inventories_of_dead_nodes_make_room_for_that_of_a_live_one(cluster, monkeypatch):
    """Each deploy had another crontab. The cache has room for two, and keeps the most recently seen."""
    cluster.start(DAILY, ONE_NODE)
    (first,) = cluster.machines
    entry, key = json.loads(entry_of(cluster, first)), f"leader:{CLUSTER}:inventories"
    text = cluster.servers[0].execute("HGET", key, entry["cron"]["digest"]).split("\r\n")[1]
    monkeypatch.setattr(cluster_inventory, "MAX_CACHED_BYTES", len(text) * 3 // 2)
    dead = []
    for number in range(1, 9):
        other = text.replace("daily", f"job-{number}")
        entry["cron"]["digest"] = digest_of(other)
        dead.append(DeadNode(f"dead-{number}", cluster.wall_ms() - number * 60_000, json.dumps(entry)))
        for server in cluster.servers[:3]:
            server.execute("HSET", key, digest_of(other), other)
    register_on_all(cluster, dead)

    def nodes_with_lines() -> set[str]:
        cluster.wait(seconds=20)
        return {node["name"] for node in first.get("/v1/inventory")["nodes"] if node["inventory"]}

    assert nodes_with_lines() == {first.name, "dead-1", "dead-2"}
    cluster.add_machine("new").write_crontab(DAILY.replace("daily", "fresh"))
    assert nodes_with_lines() == {first.name, "dead-1", "new"}
