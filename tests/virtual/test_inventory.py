"""Agents scan their crontabs and share their inventories."""

import pytest

from leader.redis_client.keyspace import inventory_keys
from tests.support.agents import CLUSTER
from tests.support.schemas import check
from tests.virtual.failover import findings, json_output, start_ranked

KEY, INDEX_KEY = inventory_keys(CLUSTER)
LINE = "@daily root leader once report -- report hunter2\n"


def inventory_of(machine, seen_by) -> dict:
    """Return a machine's inventory, merged with its cron status."""
    document = seen_by.get("/v1/inventory")
    check(document, "inventory")
    (status,) = (status for status in document["nodes"] if status["name"] == machine.name)
    return status | document["inventories"][status["inventory"]]


@pytest.mark.stage("everyday", feature="inventory")
def test_nodes_share_inventories_and_doctor_checks_them(cluster):
    """An edit in place reaches the other node, and commands never reach Redis."""
    a, b = start_ranked(cluster, {"a": LINE, "b": f"{LINE}@daily nobody leader is-leader && true\n"})
    assert [line["job"] for line in inventory_of(a, seen_by=b)["lines"]] == ["report"]
    stored = cluster.servers[0].execute("HGETALL", KEY)
    assert ("report" in stored, "hunter2" in stored) == (True, False)

    with (a.root / "etc/cron.d/jobs").open("a") as file:
        file.write("@daily root leader once $JOB -- true\n")
    for machine, zone in ((a, "Etc/UTC"), (b, "Asia/Tokyo")):
        (machine.root / "etc/localtime").symlink_to(f"/usr/share/zoneinfo/{zone}")
    cluster.wait(seconds=20)
    assert not inventory_of(a, seen_by=b)["complete"]
    assert "on a: the guard at /etc/cron.d/jobs:2" in findings(b, "crontab-inventory-incomplete")
    assert "a (Etc/UTC); b (Asia/Tokyo)" in findings(b, "node-time-zones")


def test_command_that_differs_between_nodes_is_shown_but_is_no_problem(cluster):
    """The difference ends when the second node gets the corrected line too."""
    lines = "@daily root leader once clean -- keep {} days\n@daily root leader once same -- true\n"
    a, b = start_ranked(cluster, {"a": lines.format(30), "b": lines.format(3)})
    document = a.get("/v1/annotations")
    check(document, "annotations")
    (difference,) = document["command_differences"]
    assert (difference["job"], difference["groups"]) == ("clean", [["a"], ["b"]])
    listing = a.terminal_output("leader jobs")
    assert ("clean *" in listing, "same *" in listing) == (True, False)
    assert "differ between (a) and (b)" in a.terminal_output("leader jobs clean")
    assert "*" not in a.output_of("leader jobs")
    (note,) = (f for f in json_output(a, "doctor")["findings"] if f["code"] == "crontab-command-differs")
    assert (note["severity"], "clean" in note["what"]) == ("info", True)
    assert not any(problem["job"] for problem in a.get("/v1/problems")["problems"])
    b.write_crontab(lines.format(30))
    cluster.wait_for(lambda: not a.get("/v1/annotations")["command_differences"])


def test_removed_job_is_listed_only_in_a_pipe_until_it_is_cleared(cluster):
    """Its history stays available."""
    (a,) = start_ranked(cluster, {"a": "@daily root leader once old -- false\n"})
    assert a.run("leader once old -- false").result == 1
    a.remove_crontab()
    cluster.wait_for(lambda: a.get("/v1/job-status/old")["jobs"][0]["removed"])
    assert "removed" in a.output_of("leader jobs")
    assert not any("old" in a.terminal_output(f"leader {it}").split() for it in ("jobs", "status"))
    assert "removed" in a.terminal_output("leader jobs old")
    assert "no longer listed" in a.output_of("leader job clear old")
    assert "old" not in a.output_of("leader jobs").split()
    assert "failed" in a.run("leader jobs old").output


def test_failure_is_reported_although_only_an_unpermitted_user_has_a_line(cluster):
    """Such a line can work through sudo. The job is not removed."""
    (a,) = start_ranked(cluster, {"a": "@daily nobody sudo leader once backup -- false\n"})
    assert [line["may_claim"] for line in inventory_of(a, seen_by=a)["lines"]] == [False]
    assert a.run("leader once backup -- false").result == 1
    cluster.wait_for(lambda: any(problem["job"] for problem in a.get("/v1/problems")["problems"]))


def test_stored_inventories_are_restored_repaired_and_garbage_collected(cluster):
    """The servers end up with exactly the inventories in use."""
    (a,) = start_ranked(cluster, {"a": LINE})
    digest = inventory_of(a, seen_by=a)["inventory"]

    def replies(*command) -> set[str]:
        return {server.execute(*command).strip() for server in cluster.servers}

    assert replies("HEXISTS", KEY, digest) == {":1"}
    replies("FLUSHALL")
    cluster.wait_for(lambda: replies("HEXISTS", KEY, digest) == {":1"})

    replies("HSET", KEY, digest, "corrupt")
    cluster.crontabs["jobs"] = ""
    b = cluster.add_machine("b")
    cluster.wait(minutes=1)
    assert inventory_of(a, seen_by=b)["lines"]

    a.remove_crontab()
    cluster.wait(minutes=2)
    assert replies("HEXISTS", KEY, digest) == replies("HEXISTS", INDEX_KEY, digest) == {":0"}
    assert replies("HLEN", KEY) == {":1"}
