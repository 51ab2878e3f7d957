"""Responses about many crontabs search each schedule once, and the doctor's has almost no lines."""

import json
from dataclasses import replace

import pytest

from leader.base.steps import run_at_once
from leader.doctor.inventory import check_inventories
from leader.http_server.http import HttpRequest
from leader.http_server.router import Router
from leader.jobs.history.status_builder import ClusterCrontabLines
from leader.jobs.inventory.routes import inventory_document, register_inventory_routes
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.schedule import EVERY_MINUTE, UTC, TimeZone

HOUR_MS = 3_600_000
MIDNIGHT = replace(EVERY_MINUTE, text="0 0 * * *", minutes=1, hours=1)


def node_in(name: str, zone: TimeZone) -> NodeCronSnapshot:
    """Return a node with a crontab of its own, whose first line is not protected."""
    lines = (GuardedCrontabLine(f"job{n}", schedule=MIDNIGHT, zone=zone, may_claim=n > 0) for n in range(5))
    return NodeCronSnapshot(name, NodeCronStatus(name), CrontabInventory(tuple(lines), zone))


NODES = {"a": node_in("a", UTC), "b": node_in("b", UTC), "c": node_in("c", TimeZone("CET", HOUR_MS, ()))}


@pytest.fixture
def searches(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return the time zone of each search for a next run."""
    zones, search = [], GuardedCrontabLine.next_run_ms

    def record(line: GuardedCrontabLine, now_ms: int) -> int | None:
        zones.append(line.zone.name)
        return search(line, now_ms)

    monkeypatch.setattr(GuardedCrontabLine, "next_run_ms", record)
    return zones


def test_job_status_searches_once_for_each_schedule_and_zone(searches: list[str]) -> None:
    """Midnight comes an hour earlier on c."""
    lines = ClusterCrontabLines(NODES.values())
    for key in lines.jobs:
        times = {view.nodes: view.next_run_ms for view in lines.views(key, HOUR_MS)}
        assert times == {("a", "b"): 24 * HOUR_MS, ("c",): 23 * HOUR_MS}
    assert searches == [UTC.name, "CET"]


def test_inventory_searches_once_for_each_schedule_and_zone(searches: list[str]) -> None:
    """The cache spans all inventories."""
    run_at_once(inventory_document("a", NODES, HOUR_MS))
    assert searches == [UTC.name, "CET"]


def test_node_without_an_inventory_is_listed_with_its_status() -> None:
    """Its digest is not shown, since the document has no lines for it."""
    nodes = {"a": NODES["a"], "b": NodeCronSnapshot("b", NodeCronStatus("unfetched", settings_digest="abcd"))}
    document = run_at_once(inventory_document("a", nodes, HOUR_MS))
    digests = [(node["inventory"], node["settings_digest"]) for node in document["nodes"]]
    assert (digests, list(document["inventories"])) == ([("a", None), (None, "abcd")], ["a"])


async def test_brief_inventory_has_one_protected_line_and_gives_the_same_findings() -> None:
    """The doctor compares the time zones only of nodes with a protected line."""
    router = Router(())
    register_inventory_routes(router.feature("inventory"), "a", lambda: NODES)

    async def get(target: str) -> dict:
        response = router.respond(HttpRequest("GET", target))
        return json.loads((await response.produce() if response.produce else response).body)

    full, brief = await get("/v1/inventory"), await get("/v1/inventory?brief")
    assert [len(each["lines"]) for each in full["inventories"].values()] == [5, 5, 5]
    assert [line["job"] for each in brief["inventories"].values() for line in each["lines"]] == ["job1"] * 3
    assert [finding.code for finding in check_inventories(brief)] == ["node-time-zones"]
    assert check_inventories(brief) == check_inventories(full)
