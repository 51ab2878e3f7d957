"""Limits that `once` shares with the agent: the gap between two runs, the wait timeout and the output.

This module is on the fast path, so it imports nothing.
"""

DEFAULT_GAP_MS = 45_000
MAX_GAP_MS = 7 * 24 * 3600 * 1000
MAX_CLOCK_LAG_MS = 10_000
"""The tolerated lag of a node's clock; the wait must be this much shorter than the gap."""
MANUAL_NONCE_PREFIX = "leader.manual-"
"""Marks a manual run, to which no gap applies. Even a restarted agent recognizes it this way."""
MAX_OUTPUT_BYTES = 8192


def max_wait_ms(gap_ms: int) -> int:
    """Return the longest time that `leader once` may wait for a leader to start its job.

    Duplicate starts are detected only within `gap_ms`, the minimum time between two runs. The wait must be
    shorter than that, or the same scheduled run could start twice.
    """
    return max(0, gap_ms - MAX_CLOCK_LAG_MS)


def default_wait_ms(gap_ms: int, lease_ms: int) -> int:
    """Return how long `leader once` waits by default for a leader to start its job.

    This is two lease periods, but at most `gap_ms` (the minimum time between two runs) minus 15 s.
    """
    return max(0, min(2 * lease_ms, gap_ms - MAX_CLOCK_LAG_MS * 3 // 2))
