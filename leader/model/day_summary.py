"""The runs of the last 24 hours, reduced to one mark for each job and quarter of an hour."""

from collections.abc import Mapping
from enum import IntEnum

from leader.base.durations import DAY_MS, MINUTE_MS
from leader.base.immutable import immutable
from leader.model.run_log import RunLogGap

SLOT_MS = 15 * MINUTE_MS
SLOTS = DAY_MS // SLOT_MS + 1
"""A whole day, and the slot that has just begun."""


class SlotMark(IntEnum):
    """What a job did in a slot. Of several runs, the one with the highest value counts."""

    NONE = 0
    NO_RESULT = 1
    """The run was skipped or cancelled, is still active, or has ended unseen."""
    DONE = 2
    SLOW = 3
    MISSED = 4
    FAILED = 5


@immutable
class DaySummary:
    """The log as it was at `now_ms`. The keys are `job:election`."""

    now_ms: int
    marks: Mapping[str, bytes]
    """A `SlotMark` for each slot from `first_slot_ms(now_ms)` on."""
    trimmed_ms: Mapping[str, int]
    """Up to when a job's runs may have been trimmed."""
    gaps: tuple[RunLogGap, ...]
    """The periods in which any job's runs may be missing."""


def first_slot_ms(now_ms: int) -> int:
    """Return the start of the slot of 24 hours ago."""
    return (now_ms - DAY_MS) // SLOT_MS * SLOT_MS
