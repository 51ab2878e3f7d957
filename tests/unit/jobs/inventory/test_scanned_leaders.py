"""The leaders whose lack of a crontab line is certain."""

from dataclasses import replace

from leader.jobs.inventory.routes import scanned_leaders
from leader.model.node_cron import NodeCronSnapshot
from tests.unit.problems.safeguard_examples import healthy_state


def test_only_leader_with_complete_scan_is_listed() -> None:
    """A leader publishes no inventory before its first scan, and none of its lines must look missing."""
    state = healthy_state()
    elections, leader = state.view.elections, state.leader_of("default")
    assert scanned_leaders(elections, state.inventories) == {"default": leader}
    assert scanned_leaders(elections, {**state.inventories, leader: NodeCronSnapshot(leader)}) == {}
    assert scanned_leaders([replace(elections[0], leader="")], state.inventories) == {}
