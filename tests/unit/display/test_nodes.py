"""The description of a node that all screens share."""

from dataclasses import asdict, replace

import pytest

from leader.base.snapshot import (
    MOVED_REASON,
    REJECTED_REASON,
    DetailedStatusView,
    NodeDetails,
    NodeFaultView,
    StoppedNodeView,
)
from leader.display.decode import read_agent
from leader.display.nodes import describe_nodes, most_relevant, unlisted_stopped_count
from tests.unit.display.examples import CLUSTER, UNANIMOUS, detailed, node

THREE = replace(CLUSTER, elections=(UNANIMOUS,))
NO_CRON = "cron is not running on web-3"
STOPPED = NodeDetails(stopped=(StoppedNodeView("web-0", 7_200_000),), stopped_count=1)


def with_third_node(entry: dict, faults: dict) -> DetailedStatusView:
    """Return three nodes, of which web-3 has these fields in its entry and these faults."""
    view = replace(THREE, nodes=(*THREE.nodes[:2], replace(THREE.nodes[2], **entry)))
    return detailed(view, NodeDetails((NodeFaultView("web-3", **faults),)))


FAULTS = {
    "silent": ({"seen_ms_ago": 60_000, "paused": True, "reason": "by root"}, {}),
    "rejected": ({"reason": REJECTED_REASON, "paused": True}, {}),
    "paused": ({"paused": True, "reason": "by root"}, {"cron_fault": "no-daemon"}),
    "moved": ({"fit": False, "reason": f"{MOVED_REASON}, and its former cluster still runs on a"}, {}),
    "unfit": ({"fit": False, "reason": "its load is high"}, {}),
    "cut off": ({"sees_majority": False}, {}),
    "no cron": ({"reason": NO_CRON}, {"cron_fault": "no-daemon", "disk_fault": "is full"}),
    "cron fault": ({"reason": "the leader command is missing on web-3"}, {"cron_fault": "no-command"}),
    "disk full": ({"reason": "the disk of web-3 has been full"}, {"cron_fault": "no-space"}),
    "copy": ({}, {"source": "web-1"}),
}


@pytest.mark.parametrize("state", FAULTS)
def test_node_that_cannot_run_jobs_has_a_fault(state):
    """Of two faults, the more significant one is shown."""
    *others, third = describe_nodes(with_third_node(*FAULTS[state]))
    assert (third.state, third.has_fault, third.style) == (state, True, "yellow")
    assert bool(third.reason) == (state != "silent")
    assert [(each.label().text, each.has_fault) for each in others] == [("leads", False), ("ready", False)]


def test_full_disk_is_a_fault_without_any_crontab():
    """Cron failover reports a full disk only for an election that has jobs."""
    third = describe_nodes(with_third_node({}, {"disk_fault": "is read-only"}))[2]
    assert (third.state, third.reason) == ("disk full", "its disk is read-only")


def test_leader_without_cron_shows_both_its_role_and_its_fault():
    """It keeps leading if no other node can take over."""
    view = replace(with_third_node(*FAULTS["no cron"]), elections=(replace(UNANIMOUS, leader="web-3"),))
    assert describe_nodes(view)[2].label()[:2] == ("leads, no cron", "bold yellow")


def test_without_a_majority_this_node_is_cut_off_and_the_others_are_unknown():
    """This node's own entry ages too, but it must not call itself silent."""
    view = replace(
        THREE, tolerates=-1, nodes=tuple(replace(each, seen_ms_ago=60_000) for each in THREE.nodes)
    )
    assert [each.label().text for each in describe_nodes(view)] == ["unknown", "cut off", "unknown"]


def test_stopped_node_comes_last_and_is_dimmed_without_a_fault():
    """A stop is intended. Those beyond the list are only counted."""
    stopped = describe_nodes(detailed(THREE, STOPPED))[-1]
    assert (stopped.name_cell()[:2], stopped.label()[:2]) == (("web-0", "dim"), ("stopped 2h ago", "dim"))
    assert not stopped.has_fault
    assert unlisted_stopped_count(detailed(THREE, replace(STOPPED, stopped_count=1000))) == 999


def test_few_rows_go_to_live_faults_then_recent_silence_then_the_leader():
    """A stopped node gets a row only if one is left over."""
    silent = [replace(node(f"old-{n}", "candidate"), seen_ms_ago=90_000 - n) for n in range(2)]
    view = with_third_node(*FAULTS["no cron"])
    view = replace(view, nodes=(*silent, *view.nodes), node_details=STOPPED)
    chosen = most_relevant(describe_nodes(view), 4)
    assert [each.name for each in chosen] == ["web-3", "old-1", "old-0", "web-1"]


def test_details_survive_the_json_of_a_verdict():
    """The commands decode them."""
    view = detailed(THREE, replace(STOPPED, faults=(NodeFaultView("web-3", "no-daemon"),)))
    assert read_agent(asdict(view)) == view
