"""The decoders of start records, start reports and owed lines: what they ignore and reject."""

import pytest

from leader.jobs.catch_up.evidence import StartRecord, StartReport
from leader.jobs.catch_up.owed_line_records import OWED_LINES_SCHEMA
from leader.jobs.catch_up.start_reports import START_REPORT_SCHEMA, decode_record

STORED = {
    "last_starts": [["pay", "default", 1, "new"]],
    "candidates": [["default", "a", None, "new"], ["default", "b", 2]],
    "epochs": ["e1"],
    "clock_stepped_ms": 3,
    "new": 1,
}
TIMES = {("pay", "default"): 1}, {("default", "a"): None, ("default", "b"): 2}


def test_further_items_and_names_are_ignored() -> None:
    """A later release may add them."""
    assert START_REPORT_SCHEMA.decode(STORED) == StartReport(frozenset({"e1"}), *TIMES)
    assert decode_record(STORED | {"large_step_ms": None}) == StartRecord(*TIMES, 3, None)


def test_clock_step_of_unknown_size_counts_as_large() -> None:
    """Release 0.3 did not save the size."""
    assert decode_record(STORED).large_step_ms == 3


@pytest.mark.parametrize(
    "damage",
    [
        {"last_starts": [["a b", "default", 1]]},
        {"last_starts": [["pay", "default", None]]},
        {"candidates": [["default", "a b", None]]},
        {"candidates": [["default", "a", -1]]},
        {"epochs": ["a b"], "clock_stepped_ms": -1},
    ],
    ids=str,
)
@pytest.mark.parametrize("decode", [START_REPORT_SCHEMA.decode, decode_record], ids=["report", "record"])
def test_one_invalid_row_rejects_all_starts(decode, damage: dict[str, object]) -> None:
    """Dropping only a candidate's row would hide that it may have started a run."""
    with pytest.raises(ValueError, match="Expected"):
        decode(STORED | damage)


@pytest.mark.parametrize(("key", "since_ms"), [("f" * 17, 1), ("f" * 15, 1), ("f" * 16, -1)])
def test_owed_lines_with_an_invalid_entry_are_rejected(key: str, since_ms: int) -> None:
    """A long key could make the next version too large to store. Without the record, no run starts late."""
    with pytest.raises(ValueError, match="Expected"):
        OWED_LINES_SCHEMA.decode({"revision": [1, 0], "lines": {key: [[1, 0], since_ms]}})
