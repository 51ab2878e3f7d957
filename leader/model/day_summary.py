"""The runs of the last 24 hours, reduced to one mark for each job and slot of time."""

from collections.abc import Mapping
from enum import IntEnum

from leader.base.durations import DAY_MS, MINUTE_MS
from leader.base.immutable import immutable
from leader.model.run_log import RunLogGap

SLOT_LENGTHS_MS = tuple(minutes * MINUTE_MS for minutes in (1, 3, 5, 15))
MAX_SLOT_MS = SLOT_LENGTHS_MS[-1]
SLOTS = DAY_MS // MAX_SLOT_MS + 1
"""A whole day of the longest slots, and the slot that has just begun."""


class SlotMark(IntEnum):
    """What a job did in a slot. Of several runs, the one with the highest value counts."""

    NONE = 0
    NO_RESULT = 1
    """The run was skipped or cancelled, is still active, or has ended unseen."""
    ENDED = 2
    DONE = 3
    SLOW = 4
    MISSED = 5
    FAILED = 6


@immutable
class DaySummary:
    """The log as it was at `now_ms`. The keys are `job:election`."""

    now_ms: int
    marks: Mapping[str, bytes]
    """A `SlotMark` for each slot from `first_slot_ms(now_ms, slot_ms)` on."""
    trimmed_ms: Mapping[str, int]
    """Up to when a job's runs may have been trimmed."""
    gaps: tuple[RunLogGap, ...]
    """The periods in which any job's runs may be missing."""
    slot_ms: int = MAX_SLOT_MS


def first_slot_ms(now_ms: int, slot_ms: int = MAX_SLOT_MS) -> int:
    """Return the start of the oldest slot. With the longest slots, that is 24 hours ago."""
    return (now_ms // slot_ms - SLOTS + 1) * slot_ms


def shortest_slot_ms(since_ms: int, now_ms: int) -> int:
    """Return the shortest length whose slots reach back to before `since_ms`, or else the longest."""
    return next((ms for ms in SLOT_LENGTHS_MS if first_slot_ms(now_ms, ms) + ms < since_ms), MAX_SLOT_MS)
