"""A cluster of three nodes, and the faults that its third node can have."""

from dataclasses import replace

from leader.base.snapshot import (
    ClusterStatusView,
    StoppedNodeView,
)
from tests.unit.display.examples import CLUSTER, UNANIMOUS

THREE = replace(CLUSTER, elections=(UNANIMOUS,))
NO_CRON = "cron is not running on web-3"
STOPPED = {"stopped": (StoppedNodeView("web-0", 7_200_000),), "stopped_count": 1}


def with_third_node(entry: dict, faults: dict) -> ClusterStatusView:
    """Return three nodes, of which web-3 has these public and these internal fields."""
    return replace(THREE, nodes=(*THREE.nodes[:2], replace(THREE.nodes[2], **entry, **faults)))


FAULTS = {
    "silent": ({"seen_ms_ago": 60_000, "paused": True, "reason": "by root"}, {}),
    "rejected": ({"reason": "the Redis servers reject it", "paused": True}, {"is_rejected": True}),
    "paused": ({"paused": True, "reason": "by root"}, {"cron_fault": "no-daemon"}),
    "moved": (
        {"fit": False, "reason": "it has moved, and its former cluster still runs on a"},
        {"is_moved": True},
    ),
    "unhealthy": ({"fit": False, "reason": "its load is high"}, {}),
    "cut off": ({"sees_majority": False}, {}),
    "no cron": ({"reason": NO_CRON}, {"cron_fault": "no-daemon", "disk_fault": "is full"}),
    "cron fault": ({"reason": "the leader command is missing on web-3"}, {"cron_fault": "no-command"}),
    "disk full": ({"reason": "the disk of web-3 has been full"}, {"cron_fault": "no-space"}),
    "copy": ({}, {"source": "web-1"}),
}
