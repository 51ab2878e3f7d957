"""A cluster of three nodes, and the faults that its third node can have."""

from dataclasses import replace

from leader.base.snapshot import (
    MOVED_REASON,
    REJECTED_REASON,
    DetailedStatusView,
    NodeDetails,
    NodeFaultView,
    StoppedNodeView,
)
from tests.unit.display.examples import CLUSTER, UNANIMOUS, detailed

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
