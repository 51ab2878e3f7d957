"""Find the next change to summer time in this machine's time zone."""

import time

from leader.base.durations import DAY_S, MINUTE_S

SEARCH_S = 380 * DAY_S
"""More than a year, because the date of the change varies."""


def skipped_minutes(now_s: int) -> range:
    """Return the minutes after midnight that the clock skips when daylight saving time next begins.

    For example, a jump from 02:00 to 03:00 gives `range(120, 180)`. Without such a jump, it is empty.
    """
    for day_s in range(now_s, now_s + SEARCH_S, DAY_S):
        before, after = _utc_offset_s(day_s), _utc_offset_s(day_s + DAY_S)
        if after > before:
            times = range(day_s, day_s + DAY_S + 1, MINUTE_S)
            change_s = next(time_s for time_s in times if _utc_offset_s(time_s) == after)
            first = (change_s + before) % DAY_S // MINUTE_S
            return range(first, first + (after - before) // MINUTE_S)
    return range(0)


def _utc_offset_s(time_s: int) -> int:
    return time.localtime(time_s).tm_gmtoff
