"""`GET /v1/inventory`: each node's cron status, and each distinct inventory with its next runs."""

from collections.abc import Mapping

from leader.protocol.inventory import Inventory, NodeInventory


def inventory_document(own_node: str, nodes: Mapping[str, NodeInventory], now_ms: int) -> dict[str, object]:
    """Build the response. Nodes refer to their inventories by digest."""
    inventories = {node.status.digest: node.inventory for node in nodes.values() if node.inventory}
    own = nodes[own_node].inventory
    return {
        "node": own_node,
        "nodes": [
            {
                "name": name,
                "inventory": node.status.digest if node.inventory else None,
                "stale": node.status.is_stale,
                "cron_running": node.status.cron_running,
                "settings_digest": node.status.settings_digest or None,
                "same_time_zone": _has_same_zone(own, node.inventory, now_ms),
            }
            for name, node in sorted(nodes.items())
        ],
        "inventories": {digest: _describe(inventory, now_ms) for digest, inventory in inventories.items()},
    }


def _has_same_zone(one: Inventory | None, other: Inventory | None, now_ms: int) -> bool | None:
    if one is None or other is None or one.has_failed or other.has_failed:
        return None
    return one.zone.agrees_with(other.zone, now_ms)


def _describe(inventory: Inventory, now_ms: int) -> dict[str, object]:
    distinct = {(line.schedule, line.zone): line for line in inventory.lines}
    next_runs = {timing: line.next_run_ms(now_ms) for timing, line in distinct.items()}
    return {
        "complete": inventory.is_complete,
        "time_zone": inventory.zone.name,
        "scan_errors": inventory.scan_errors,
        "findings": inventory.findings,
        "lines": [
            {
                "job": line.job,
                "election": line.election,
                "guard": line.guard,
                "user": line.user,
                "file": line.file,
                "number": line.number,
                "schedule": line.schedule.text,
                "time_zone": line.zone.name,
                "next_run_ms": next_runs[line.schedule, line.zone],
                "may_claim": line.may_claim,
                "predictable": line.is_predictable,
            }
            for line in inventory.lines
        ],
    }
