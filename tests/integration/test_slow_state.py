"""A huge or damaged state file delays claims, but neither renewals nor `is-leader`.

The junk in the file would take many seconds to load. A test ends the loading by truncating the file, so
neither its result nor its cost depends on the speed of the machine.
"""

import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.records.model import STAMP_DIGITS, SharedRecord
from leader.records.store import LOADING_MESSAGE
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.job_api import claim, operate, request, run_job, status_of
from tests.support.polling import until

pytestmark = pytest.mark.stage("timing")

JUNK_LINE = f"x {'0' * STAMP_DIGITS} x\n".encode()
"""The slowest kind of damage: only the checksum shows it."""
JUNK_BYTES = 100_000_000
STAMPS, VALUES = "leader:test:record-stamps", "leader:test:records"


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Run one agent on one new server. The optional parameter is the lease."""
    lease = getattr(request, "param", "4s")
    with (
        quorum_of(1) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, lease), "a", quorum) as cluster,
    ):
        cluster.settle(instances=1)
        yield cluster


def records_file(node: Node) -> Path:
    """Return the path of a node's shared records."""
    return node.state / "records-test.log"


def append_junk(node: Node) -> int:
    """Append junk to a node's shared records, and return the file's previous size.

    The agent must be down, since it would repair the file.
    """
    with records_file(node).open("ab") as file:
        size = file.tell()
        file.write(JUNK_LINE * (JUNK_BYTES // len(JUNK_LINE)))
    return size


def request_claim(node: Node, job: str, wait_ms: int) -> dict[str, object]:
    """Claim a run with this wait, and return the response."""
    return request(node, f"/v1/jobs/{job}/claim", {"wait_ms": wait_ms, "gap_ms": 60_000})[1]


def lease_end_ms(node: Node, term: int) -> int:
    """Return a lower bound for the end of the lease, and check that the node leads in this term."""
    asked_ms = clock.now_ns() // MILLISECOND_NS
    status = node.client(10.0).leadership("default")
    assert (status.leader, status.term) == (True, term)
    return asked_ms + status.remaining_ms


@pytest.mark.parametrize("cluster", ["8s"], indirect=True)
def test_leader_renews_while_loading_and_then_refuses_a_disabled_job(cluster: Cluster) -> None:
    """Only the file knows that the job is disabled."""
    node = cluster.nodes["a"]
    run_job(node, "disabled", manual=True)
    operate(node, "disabled", "disable")
    term = node.client(10.0).leadership("default").term
    node.kill()
    intact_size = append_junk(node)
    (node.state / "history.jsonl").write_bytes(b"\n" * 30_000_000)
    cluster.quorum.execute(0, "DEL", STAMPS, VALUES)
    node.start()

    with ThreadPoolExecutor() as pool:
        until(node.leads, "the leadership is resumed")
        resumed_end_ms = lease_end_ms(node, term)
        disabled = pool.submit(request_claim, node, "disabled", 19_000)
        enabled = pool.submit(request_claim, node, "enabled", 19_000)
        listing = pool.submit(request, node, "/v1/job-status")
        assert LOADING_MESSAGE in request_claim(node, "impatient", 0)["error"]
        assert listing.result() == (503, {"error": f"{LOADING_MESSAGE}: try again"})
        assert LOADING_MESSAGE in str(request(node, "/v1/problems")[1]["problems"])
        until(lambda: lease_end_ms(node, term) > resumed_end_ms + 1000, "the lease is renewed")
        assert not disabled.done()
        assert not enabled.done()
        assert records_file(node).stat().st_size > JUNK_BYTES, "the file was rewritten while loading"

        os.truncate(records_file(node), intact_size)
        assert enabled.result()["claim"] == "yours"
        assert disabled.result()["claim"] == "taken"
    assert status_of(node, "disabled")["recent"] == ["disabled", "done"]
    assert not status_of(node, "impatient"), "a miss was recorded, although the job might have been disabled"
    lease_end_ms(node, term)


def test_shutdown_while_loading_keeps_old_and_new_results(cluster: Cluster) -> None:
    """The result of a manual run is stored only in the job history."""
    node = cluster.nodes["a"]
    run_job(node, "job", code=3, manual=True)
    granted, _ = claim(node, "job", manual=True)
    operate(node, "job", "disable")
    node.kill()
    append_junk(node)
    node.start()
    result = {"nonce": granted["leader-nonce"], "state": "failed", "code": 4}
    assert request(node, "/v1/jobs/job/end", result) == (202, {"recorded": False})
    assert node.stop() == 0
    assert "the job history is loaded" not in node.log()

    records_file(node).write_bytes(records_file(node).read_bytes().replace(JUNK_LINE, b""))
    cluster.quorum.execute(0, "DEL", STAMPS, VALUES)
    node.start()
    status = status_of(node, "job")
    assert [run["code"] for run in status["runs"]] == [4, 3]
    assert status["disabled"]


def test_undecodable_disable_record_blocks_only_its_job_until_enabled(cluster: Cluster) -> None:
    """The job's status names the command."""
    node = cluster.nodes["a"]
    record = SharedRecord.create("disabled/job:default", clock.wall_ms(), '["garbled"]', pinned=True)
    cluster.quorum.execute(0, "HSET", STAMPS, record.path, record.stamp)
    cluster.quorum.execute(0, "HSET", VALUES, record.path, record.text)
    node.reload()
    assert request_claim(node, "job", 19_000)["claim"] == "taken"
    assert run_job(node, "other") == "yours"
    until(lambda: "leader job enable" in status_of(node, "job")["disabled"]["reason"], "the reason is shown")
    operate(node, "job", "enable")
    assert run_job(node, "job") == "yours"


def test_claim_waits_for_the_first_sync_until_it_is_given_up(cluster: Cluster) -> None:
    """A key of the wrong type makes the server refuse every sync, but no claim."""
    node = cluster.nodes["a"]
    cluster.quorum.execute(0, "SET", STAMPS, "not a hash")
    node.reload()
    assert request_claim(node, "job", 19_000)["claim"] == "yours"
    until(lambda: "a scheduled run was claimed" in node.log(), "the claim is logged")
    before_claim, _, _ = node.log().partition("a scheduled run was claimed")
    assert "the job history cannot be synced" in before_claim
