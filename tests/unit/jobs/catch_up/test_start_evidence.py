"""The details of the evidence against a lost start that the simulation's scenarios do not reach."""

import asyncio
import json
import threading
from pathlib import Path

import pytest

from leader.base.capacity import MAX_LINES
from leader.base.durations import SECOND_NS
from leader.election.rules.quorum import JointQuorum
from leader.jobs.catch_up import start_file
from leader.jobs.catch_up.evidence import (
    MAX_ABSENCE_MS,
    MAX_DEPARTURES,
    MAX_REPORTED_DEPARTURES,
    DataEpoch,
    StartRecord,
    StartReport,
    nodes_in_doubt,
)
from leader.jobs.catch_up.start_file import StartRecordFile
from leader.jobs.catch_up.start_reports import START_REPORT_SCHEMA, decode_record, encode_record
from leader.membership.reader import MAX_NODES
from leader.model.gap import DEFAULT_GAP_MS, rerun_start_ms
from leader.records.table import ReplicatedRecordTable
from tests.support.polling import eventually

KEY, TICK_MS = ("backup", "default"), 1_790_000_040_000
VOTERS = JointQuorum((("1", "2", "3"),))
NEW_EPOCHS = {name: DataEpoch(f"e{name}", TICK_MS + 1) for name in "123"}
RECORD = StartRecord({KEY: TICK_MS - 60_000})


def doubts(reports: dict[str, StartReport], epochs: dict[str, DataEpoch] = NEW_EPOCHS) -> list[str]:
    """Return the nodes that keep node a from claiming the run."""
    return nodes_in_doubt(KEY, TICK_MS, VOTERS, epochs, reports, "a")


def report(record: StartRecord = RECORD, servers: str = "123") -> StartReport:
    """Return a node's report in the new epochs of these servers."""
    return record.report(map(NEW_EPOCHS.get, servers), [KEY], ())


def test_node_with_a_pending_claim_does_not_vouch_for_that_job() -> None:
    """The claim may have a grant from before the data loss."""
    assert doubts({"a": report()}) == []
    assert doubts({"a": RECORD.report(NEW_EPOCHS.values(), [KEY], {KEY})}) == ["a"]


def test_intact_server_and_reported_epoch_together_form_a_majority() -> None:
    """Either one alone is not enough."""
    epochs = NEW_EPOCHS | {"1": DataEpoch("old", 0)}
    assert doubts({"a": report(servers="2")}, epochs) == []
    assert doubts({"a": report(servers="2")}) == doubts({"a": report(servers="")}, epochs) == ["a"]


@pytest.mark.parametrize(("age_ms", "expected"), [(DEFAULT_GAP_MS, []), (DEFAULT_GAP_MS - 1, ["a"])])
def test_no_report_is_needed_if_a_majority_has_kept_its_data_for_a_gap(age_ms, expected) -> None:
    """A node whose clock is ahead may have started the run that much earlier."""
    epochs = NEW_EPOCHS | {name: DataEpoch(f"old{name}", TICK_MS - age_ms) for name in "12"}
    assert doubts({}, epochs) == expected


@pytest.mark.parametrize(
    ("is_rerun", "harmless_ms"), [(False, TICK_MS - DEFAULT_GAP_MS), (True, rerun_start_ms(TICK_MS) - 1)]
)
def test_reported_start_raises_a_doubt_only_if_it_could_be_this_one(is_rerun, harmless_ms) -> None:
    """A rerun already knows of the first start."""
    for start_ms, expected in ((harmless_ms, []), (harmless_ms + 1, ["a"])):
        reports = {"a": report(StartRecord({KEY: start_ms}))}
        assert nodes_in_doubt(KEY, TICK_MS, VOTERS, NEW_EPOCHS, reports, "a", is_rerun=is_rerun) == expected


def test_start_of_an_unlisted_job_is_neither_recorded_nor_reported() -> None:
    """Its earlier starts were not saved, so the node cannot vouch for it."""
    record = StartRecord().with_start(KEY, 0)
    assert (record, doubts({"a": report(record)})) == (StartRecord(), ["a"])


@pytest.mark.parametrize(("age_ms", "expected"), [(DEFAULT_GAP_MS, []), (DEFAULT_GAP_MS - 1, ["c"])])
def test_candidate_that_two_nodes_report_is_in_doubt_once(age_ms, expected) -> None:
    """It counts for the runs up to one gap after it has left."""
    candidates = {("default", "b"): None, ("default", "c"): TICK_MS - age_ms}
    shared = report(StartRecord(RECORD.last_start_ms, candidates))
    assert doubts({"a": shared, "b": shared}) == expected


def test_present_candidate_is_kept_and_does_not_count_as_a_departure() -> None:
    """Nor does one that is absent only briefly."""
    present, early, late = (("default", node) for node in "bxy")
    record = StartRecord(candidates={present: None, early: 1, late: 2}).with_candidates((), (), 3)
    assert record.without_old_departures(1).candidates == {present: None, late: 2}


def test_server_under_two_names_counts_once() -> None:
    """Both names show the same epoch."""
    assert doubts({}, dict.fromkeys("12", DataEpoch("old", 0))) == ["a"]


def test_node_that_left_before_the_run_is_not_needed_nor_are_its_candidates() -> None:
    """The last report of a node that is gone for good must not block every later run."""
    own = StartRecord(RECORD.last_start_ms, {("default", "b"): TICK_MS - 60_000, ("other", "d"): None})
    assert doubts({"a": report(own), "b": StartReport(candidates={("default", "c"): None})}) == []


def test_candidate_is_noted_as_left_once_and_forgotten_later_unless_it_returns() -> None:
    """The first time counts, since a later one would block more runs."""
    node = "default", "b"
    left = StartRecord().with_candidates({node}, (), 0).with_candidates((), {node}, 5)
    assert left.with_candidates((), {node}, 9).candidates == {node: 5}
    assert left.with_candidates({node}, (), 9).candidates == {node: None}
    assert left.with_candidates((), {node}, 5 + MAX_ABSENCE_MS).candidates == {}


def after_departures(count: int) -> StartRecord:
    """Return the record of a node that has seen replica x leave at the tick, and then this many others."""
    record = StartRecord({KEY: 0, ("backup", "other"): 0}, {("default", "x"): TICK_MS})
    later = {("other", f"n{number}"): TICK_MS + 1 + number for number in range(count)}
    return StartRecord(record.last_start_ms, record.candidates | later).with_candidates((), (), TICK_MS)


def test_record_and_report_name_only_the_nodes_that_left_last() -> None:
    """A replica that gets a new name at each start may leave 1,440 names a day, for 32 days."""
    assert ("default", "x") in after_departures(MAX_DEPARTURES - 1).candidates
    record = after_departures(MAX_DEPARTURES + 500)
    assert min(record.candidates.values()) == TICK_MS + 501
    assert len(record.candidates) == MAX_DEPARTURES >= MAX_NODES
    assert len(report(record).candidates) == MAX_REPORTED_DEPARTURES


@pytest.mark.parametrize("count", [0, MAX_REPORTED_DEPARTURES, MAX_DEPARTURES])
@pytest.mark.parametrize("is_rerun", [False, True])
def test_run_stays_in_doubt_after_its_candidate_is_dropped(count, is_rerun) -> None:
    """Replica x may have started any run up to 45 s after it left. A run some minutes later is free."""
    reports = {"a": report(after_departures(count))}

    def in_doubt(tick_ms: int) -> list[str]:
        epochs = {name: DataEpoch(f"e{name}", tick_ms) for name in "123"}
        return nodes_in_doubt(KEY, tick_ms, VOTERS, epochs, reports, "a", is_rerun=is_rerun)

    assert in_doubt(TICK_MS - 60_000) == in_doubt(TICK_MS + 44_999) == ["a" if count else "x"]
    assert in_doubt(TICK_MS + 180_000) == []


def test_report_of_all_lines_with_the_longest_names_is_replicated_unchanged() -> None:
    """A report that is too large would keep every run from starting late."""
    names = [str(number).rjust(64, "x") for number in range(MAX_LINES)]
    full = StartReport(
        frozenset("123"), {(n, n): TICK_MS for n in names}, {(n, n): None for n in names[:500]}
    )
    writer, reader = (ReplicatedRecordTable(START_REPORT_SCHEMA) for _ in range(2))
    writer.put("a", full)
    reader.receive(writer.records["a"])
    assert reader["a"] == full


async def test_saved_start_survives_a_restart_and_an_earlier_tick(tmp_path: Path) -> None:
    """The second start comes from a clock that was set back."""
    file = StartRecordFile(tmp_path, "c")
    file.record = RECORD
    assert await file.save_start(KEY, TICK_MS)
    assert await file.save_start(KEY, TICK_MS - 3_600_000)
    assert StartRecordFile(tmp_path, "c").record.last_start_ms == {KEY: TICK_MS}


@pytest.mark.parametrize("text", ["", "[]", json.dumps({"last_starts": [["a", "b", "c"]], "candidates": []})])
def test_damaged_start_file_vouches_for_nothing(tmp_path: Path, text: str, caplog) -> None:
    """The agent still starts."""
    (tmp_path / "starts-c.json").write_text(text)
    assert StartRecordFile(tmp_path, "c").record == StartRecord()
    assert "starts-c.json cannot be read and is ignored" in caplog.text


async def test_unchanged_record_is_written_again_only_after_a_failure(tmp_path: Path, caplog) -> None:
    """A write that failed may still have replaced the file. Each series of failures is logged once."""
    directory = tmp_path / "state"
    file = StartRecordFile(directory, "c")
    assert await file.save()
    file.record = RECORD
    assert not await file.save()
    file.record = StartRecord()
    assert (await file.save(), file.requires_saving(KEY)) == (False, True)
    directory.mkdir()
    assert (await file.save(), file.requires_saving(KEY)) == (True, False)
    assert caplog.text.count("cannot be saved") == 1


async def test_save_times_out_without_starting_a_second_write(tmp_path, monkeypatch, virtual_clock) -> None:
    """The hung write could otherwise replace the file after the newer one."""
    writes, disk_responds = [], asyncio.Event()

    async def hang(write) -> None:
        writes.append(write)
        await disk_responds.wait()

    monkeypatch.setattr(start_file, "run_in_thread", hang)
    file = StartRecordFile(tmp_path, "c")
    file.record = RECORD
    assert (await file.save(), await file.save()) == (False, False)
    assert virtual_clock.elapsed_ns == 60 * SECOND_NS
    disk_responds.set()
    assert (await file.save(), len(writes)) == (True, 1)


async def test_job_requires_saving_until_its_removal_is_on_disk(tmp_path: Path) -> None:
    """Otherwise the old file would vouch for a start that was not saved."""
    file = StartRecordFile(tmp_path, "c")
    file.record = RECORD
    await file.save()
    file.record = StartRecord()
    assert file.requires_saving(KEY)
    await file.save()
    assert not file.requires_saving(KEY)


async def test_start_during_a_slow_write_waits_for_a_write_of_its_own(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The write that is under way lacks the start. Concurrent starts share the next one."""
    may_finish, texts = threading.Event(), []

    def slow_replace(_path: Path, text: str, *, durably: bool) -> None:
        texts.append(text)
        assert durably
        may_finish.wait()

    monkeypatch.setattr(start_file, "replace", slow_replace)
    file = StartRecordFile(tmp_path, "c")
    file.record = RECORD
    first = asyncio.create_task(file.save())
    await eventually(lambda: texts)
    starts = asyncio.gather(file.save_start(KEY, TICK_MS - 1), file.save_start(KEY, TICK_MS))
    await eventually(lambda: file.record.last_start_ms[KEY] == TICK_MS)
    may_finish.set()
    assert [await first, *await starts] == [True] * 3
    assert [str(TICK_MS) in text for text in texts] == [False, True]


def test_saved_clock_step_of_unknown_size_counts_as_large() -> None:
    """Version 0.3 saved only the time of a step."""
    document = encode_record(StartRecord(clock_stepped_ms=TICK_MS))
    assert decode_record(document).large_step_ms is None
    del document["large_step_ms"]
    assert decode_record(document).large_step_ms == TICK_MS
