"""Deletions of the shared output, in any order of arrival."""

import json
from itertools import permutations

import pytest

from leader.base import clock
from leader.base.codec import encode_json
from leader.base.durations import HOUR_MS
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.jobs.history.failure_outputs import FailureOutputStore
from leader.jobs.history.records import (
    MAX_DELETED_RUN_IDS,
    OUTPUT_DELETION_SCHEMA,
    OUTPUT_SCHEMA,
    FailedRunOutput,
    split_record_key,
)
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.output_deletions import OutputDeletion
from leader.node.origin import FILE, ClusterAddress, Origin
from leader.records.model import SharedRecord
from leader.records.table import ReplicatedRecordTable
from tests.support.fake_job_history import InMemoryRecords, history_in_memory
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


class Node(InMemoryRecords):
    """Node a, with its histories and outputs."""

    def __init__(self, *, keeps_output=True):
        super().__init__()
        self.history, self.purges = history_in_memory(), 0
        self.outputs = FailureOutputStore(self, self.history, "a", keeps_output=keeps_output)

    def purge_file(self):
        self.purges += 1

    def store(self, key, started_ms, node="a"):
        run = JobHistoryEntry(f"run{started_ms}", "failed", node, 1, started_ms, started_ms)
        self.outputs.put(key, FailedRunOutput(run, "root", truncated=True, data=b"secret"))

    def stored_data(self):
        """Return the data in each record, whether or not a deletion hides it."""
        return {name: output.data for name, output in self.outputs._outputs.items()}


@pytest.mark.parametrize(("second_ms", "kept_node"), [(99, "a"), (100, "b"), (101, "b")])
def test_output_is_replaced_unless_the_new_one_is_older(second_ms, kept_node):
    """A report can be delayed."""
    node = Node()
    node.store(KEY, 100)
    node.store(KEY, second_ms, "b")
    assert node.outputs.get(KEY).run.node == kept_node


@pytest.mark.parametrize(
    ("pattern", "kept"),
    [("backup:default", {"backup:other", "mail:default"}), ("backup:*", {"mail:default"})],
)
def test_deletion_blanks_the_matching_outputs_and_purges_the_file(pattern, kept):
    """The records remain, or a node that was down would restore its copies."""
    node, names = Node(), ("backup:default", "backup:other", "mail:default")
    for name in names:
        node.store(split_record_key(name), 100)
    node.outputs.delete(pattern)
    assert node.stored_data() == {name: b"secret" if name in kept else b"" for name in names}
    assert (node.outputs.get(KEY), node.outputs._outputs["backup:default"].truncated) == (None, False)
    assert node.purges == 1


def test_output_that_arrives_after_its_deletion_is_not_stored():
    """Its run was still active when the operator deleted the job's output."""
    node = Node()
    node.outputs.delete("backup:*")
    node.store(KEY, 100)
    assert node.stored_data() == {}


async def test_deletion_names_the_started_runs_of_its_job_newest_first():
    """A run may be dated in the future, and an output can outlast its history."""
    node = Node()
    states = enumerate(["done", "missed", "skipped", "running"])
    runs = [JobHistoryEntry(state, state, "a", 1, hour * HOUR_MS, hour * HOUR_MS) for hour, state in states]
    node.history.update(JobHistory(KEY).with_runs(runs))
    node.history.update(JobHistory(("mail", "default"), (runs[0]._replace(nonce="mail"),)))
    node.store(KEY, 100)
    node.store(("mail", "default"), 200)
    assert node.outputs.delete("backup:*").run_ids == ("running", "run100", "done")


async def test_second_deletion_is_later_although_the_clock_is_behind(virtual_clock):
    """Of two deletions, the later one wins."""
    node, now_ms = Node(), clock.wall_ms()
    assert node.outputs.delete("backup:*").at_ms == now_ms
    virtual_clock.wall_step_ms = -HOUR_MS
    assert node.outputs.delete("backup:*").at_ms == now_ms + 1


@pytest.mark.parametrize(("keeps_output", "own_data"), [(True, b"secret"), (False, b"")])
def test_node_without_keep_output_deletes_only_its_own_output(keeps_output, own_data):
    """One record is loaded from disk, and one arrives later. Node b's later output is kept."""
    node = Node(keeps_output=keeps_output)
    node.store(KEY, 100)
    for listener in node.load_listeners:
        listener()
    node.store(("mail", "default"), 100)
    assert node.stored_data() == {"backup:default": own_data, "mail:default": own_data}
    node.store(KEY, 200, "b")
    assert node.outputs.get(KEY).data == b"secret"
