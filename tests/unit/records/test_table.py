"""Merging the versions of a shared record, also between releases that trim it differently."""

import pytest

from leader.records.model import ReplicatedTableSchema, SharedRecord
from leader.records.table import ReplicatedRecordTable


def table_keeping(count: int, writes: list[SharedRecord]) -> ReplicatedRecordTable:
    """Return a table whose merge keeps the `count` greatest numbers. Its own writes are added to `writes`."""
    schema = ReplicatedTableSchema("runs", 1, 100, list, list, merge=lambda a, b: sorted({*a, *b})[-count:])
    return ReplicatedRecordTable(schema, lambda record, is_local: is_local and writes.append(record))


def record(version: int, text: str) -> SharedRecord:
    """Return a version of the only record."""
    return SharedRecord.create("runs/job", version, text, pinned=False)


@pytest.mark.parametrize("step", [1, -1], ids=["older first", "newer first"])
@pytest.mark.parametrize(
    ("older", "newer", "written"),
    [
        pytest.param("[1]", "[1,2]", None, id="nothing to add"),
        pytest.param("[1,2]", "[1,2,3]", None, id="only trimmed"),
        pytest.param("[1]", "[2]", "[1,2]", id="added"),
        pytest.param("[4]", "[1,2,3]", "[3,4]", id="added and trimmed"),
    ],
)
def test_merge_is_written_only_if_the_older_version_adds_something(older, newer, written, step) -> None:
    """Otherwise the newer version is kept as it is."""
    writes = []
    table = table_keeping(2, writes)
    for each in [record(1, older), record(2, newer)][::step]:
        table.receive(each)
    assert writes == ([record(3, written)] if written else [])
    assert table.records["job"] == (record(3, written) if written else record(2, newer))


def test_agents_that_trim_differently_stop_rewriting_a_record() -> None:
    """After the write of the one that keeps less, the other restores its runs once."""
    writes = []
    short, long = table_keeping(2, writes), table_keeping(4, writes)
    for table in (short, long):
        table.receive(record(1, "[1,2]"))
    short.amend("job", [2, 3])
    long.receive(writes[-1])
    short.receive(writes[-1])
    assert [each.text for each in writes] == ["[2,3]", "[1,2,3]"]
    assert short.records == long.records
