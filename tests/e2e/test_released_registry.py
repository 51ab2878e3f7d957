"""A flooded node registry that agents of the previous release share."""

import pytest

from leader.base.clock import wall_ms
from tests.e2e.released import shared_release
from tests.integration.long_leases import unstarted_cluster
from tests.support.dead_nodes import DeadNode, register

pytestmark = [pytest.mark.needs("git"), pytest.mark.timeout(300)]


def test_released_agents_see_all_live_nodes_once_one_node_is_upgraded(tmp_path_factory) -> None:
    """They read only 1,000 names, in the server's order, so the upgraded agent must delete the others."""
    release = shared_release(tmp_path_factory)
    with unstarted_cluster("abc") as cluster:
        for name in "ab":
            cluster.nodes[name].program = release.command
        dead = [DeadNode(f"task-{number}", wall_ms() - 600_000 - number * 4000) for number in range(20_000)]
        register(cluster.settings.urls, dead)
        with cluster:
            for node in cluster.nodes.values():
                assert [each["name"] for each in node.status()["nodes"]] == ["a", "b", "c"]
