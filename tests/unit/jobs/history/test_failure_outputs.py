"""Deletions of the shared output, in any order of arrival."""

import json
from itertools import permutations

import pytest

from leader.base import clock
from leader.base.codec import encode_json
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.jobs.history.records import (
    MAX_DELETED_RUN_IDS,
    OUTPUT_DELETION_SCHEMA,
    OUTPUT_SCHEMA,
    FailedRunOutput,
)
from leader.model.job_history import JobHistoryEntry
from leader.model.output_deletions import OutputDeletion
from leader.node.origin import FILE, ClusterAddress, Origin
from leader.records.model import SharedRecord
from leader.records.table import ReplicatedRecordTable
from tests.unit.agent.offline_agent import offline_agent

KEY = "backup", "default"
OLD_SERVERS = ClusterAddress("prod", ("rediss://old",), 9000)


def output_record(started_ms: int, data: bytes) -> SharedRecord:
    """Return the record of a failed run's output."""
    run = JobHistoryEntry(f"run{started_ms}", "failed", "b", 1, started_ms, started_ms)
    text = json.dumps(OUTPUT_SCHEMA.encode(FailedRunOutput(run, "root", truncated=False, data=data)))
    return SharedRecord.create("output/backup:default", started_ms, text, pinned=False)


def deletion_record(text: str, version: int = 1) -> SharedRecord:
    """Return the record of a deletion, in its stored format."""
    return SharedRecord.create("output-deletions/backup:*", version, text, pinned=False)


SECRET, LATER = output_record(100, b"secret"), output_record(300, b"later")
DELETION = deletion_record("[200,[]]")


@pytest.mark.parametrize(
    "records", [*permutations((SECRET, DELETION)), *permutations((SECRET, DELETION, LATER))]
)
async def test_deletion_blanks_only_earlier_output_in_any_order(tmp_path, records):
    """The blank record is the one that this node saves and replicates."""
    with offline_agent(tmp_path) as agent:
        for record in records:
            agent.records.on_message(next(iter(agent.workers)), " ".join(record))
        stored = OUTPUT_SCHEMA.decode(json.loads(agent.records._find(SECRET.path).text))
        assert stored.data == (b"later" if LATER in records else b"")
        assert agent.job_service.outputs.is_deleted(KEY) == (LATER not in records)


def test_later_deletion_wins_over_a_newer_record():
    """Fields of a newer release are ignored."""
    table = ReplicatedRecordTable(OUTPUT_DELETION_SCHEMA)
    table.receive(deletion_record('[300,["run1"],"unknown"]'))
    table.receive(deletion_record("[200,[]]", version=2))
    assert table.records["backup:*"].text == '[300,["run1"]]'


def test_deletion_with_the_longest_run_ids_fits_into_its_record():
    """Otherwise the command would fail."""
    table = ReplicatedRecordTable(OUTPUT_DELETION_SCHEMA)
    deletion = OutputDeletion(clock.MAX_WALL_MS, ("x" * MAX_NAME_LENGTH,) * MAX_DELETED_RUN_IDS)
    table.put("backup:*", deletion)
    assert OUTPUT_DELETION_SCHEMA.decode(json.loads(table.records["backup:*"].text)) == deletion


@pytest.mark.parametrize(("has_lost_tls", "data"), [(True, b""), (False, b"secret")])
async def test_saved_output_of_any_node_is_deleted_if_a_server_has_lost_tls(
    tmp_path, monkeypatch, has_lost_tls, data
):
    """That happens when the records are loaded, and so before the first sync."""
    monkeypatch.setattr(
        ClusterAddress, "is_encrypted", property(lambda it: has_lost_tls and it == OLD_SERVERS)
    )
    (tmp_path / FILE).write_text(encode_json(Origin("a", OLD_SERVERS)))
    with offline_agent(tmp_path) as agent:
        agent.records.on_message(next(iter(agent.workers)), " ".join(SECRET))
        for listener in agent.records.load_listeners:
            listener()
        assert OUTPUT_SCHEMA.decode(json.loads(agent.records._find(SECRET.path).text)).data == data
