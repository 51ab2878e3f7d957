"""The route of each node's cron status and lines, and the leaders whose lines are all known."""

from collections.abc import Callable, Iterable, Mapping

from leader.base import clock
from leader.base.snapshot import ElectionView
from leader.base.steps import Steps, collect
from leader.http_server.http import HttpResponse, json_response_in_steps, sliced
from leader.http_server.router import FeatureRoutes
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.next_runs import NextRunCache
from leader.model.node_cron import NodeCronSnapshot
from leader.model.schedule import TimeZone


def register_inventory_routes(
    routes: FeatureRoutes, own_node: str, nodes: Callable[[], Mapping[str, NodeCronSnapshot]]
) -> None:
    """Register the route. `nodes` returns each node's current cron status and inventory."""

    def inventory(query: str) -> Steps[HttpResponse]:
        document = yield from inventory_document(
            own_node, nodes(), clock.wall_ms(), is_brief=query == "brief"
        )
        return (yield from json_response_in_steps(document))

    routes.get("/v1/inventory", lambda request: sliced(request, lambda: inventory(request.query)))


def scanned_leaders(
    elections: Iterable[ElectionView], nodes: Mapping[str, NodeCronSnapshot]
) -> dict[str, str]:
    """Return the leader of each election, if its scan is complete. Others may have unlisted lines."""
    known = {name for name, node in nodes.items() if node.is_known}
    return {view.election: view.leader for view in elections if view.leader in known}


def inventory_document(
    own_node: str, nodes: Mapping[str, NodeCronSnapshot], now_ms: int, *, is_brief: bool = False
) -> Steps[dict[str, object]]:
    """Build the JSON document that lists each node's leader-managed crontab lines (its inventory).

    Nodes refer to their inventories by digest, so identical ones appear only once.

    With `is_brief` (the internal query `?brief`), each inventory lists only one line, a protected one if
    possible. That tells the doctor whether a node has such lines. All lines would take 22 MB if 40 nodes have
    2,000 each, and differ in one of them.
    """
    inventories = {node.status.digest: node.inventory for node in nodes.values() if node.inventory}
    zones = list(dict.fromkeys(inventory.zone for inventory in inventories.values()))
    statuses = [
        {
            "name": name,
            "inventory": node.status.digest if node.inventory else None,
            "stale": node.status.is_stale,
            "cron_running": node.status.cron_running,
            "settings_digest": node.status.settings_digest or None,
        }
        for name, node in sorted(nodes.items())
    ]
    described, next_runs = {}, NextRunCache()
    for digest, inventory in inventories.items():
        listed = inventory.lines
        if is_brief:
            listed = next(((line,) for line in listed if line.is_protected), listed[:1])
        lines = yield from collect(lambda line: _describe_line(line, next_runs.get(line, now_ms)), listed)
        described[digest] = _describe(inventory, zones, now_ms) | {"lines": lines}
    return {"node": own_node, "nodes": statuses, "inventories": described}


def _describe(inventory: CrontabInventory, zones: list[TimeZone], now_ms: int) -> dict[str, object]:
    return {
        "complete": inventory.is_complete,
        "time_zone": inventory.zone.name,
        "time_zone_group": next(
            n for n, zone in enumerate(zones) if zone.agrees_with(inventory.zone, now_ms)
        ),
        "scan_errors": inventory.scan_errors,
        "findings": inventory.findings,
    }


def _describe_line(line: GuardedCrontabLine, next_run_ms: int | None) -> dict[str, object]:
    return {
        "job": line.job,
        "election": line.election,
        "guard": line.guard,
        "user": line.user,
        "file": line.file,
        "number": line.number,
        "schedule": line.schedule.text,
        "time_zone": line.zone.name,
        "next_run_ms": next_run_ms,
        "may_claim": line.may_claim,
        "is_claiming": line.is_claiming,
        "predictable": line.is_predictable,
    }
