"""Round-trip time statistics for status displays and metrics."""

from bisect import bisect_left
from collections import deque
from itertools import accumulate

from leader.base.durations import SECOND_NS
from leader.base.immutable import immutable

MAX_SAMPLES = 200
BUCKET_BOUNDS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)
"""Histogram buckets, from a local server up to the request timeout of a 25 s lease."""


@immutable
class LatencyHistogram:
    """A Prometheus-style latency histogram with cumulative buckets, a sample count and a sum in seconds."""

    at_most: tuple[tuple[float, int], ...]
    count: int
    total_s: float


class RoundTripStats:
    """Latency statistics of one Redis server: recent samples and a cumulative histogram."""

    def __init__(self) -> None:
        self._samples: deque[int] = deque(maxlen=MAX_SAMPLES)
        self._counts = [0] * (len(BUCKET_BOUNDS_S) + 1)
        self._total_ns = 0

    def add(self, round_trip_ns: int) -> None:
        """Record one round-trip time."""
        self._samples.append(round_trip_ns)
        self._counts[bisect_left(BUCKET_BOUNDS_S, round_trip_ns / SECOND_NS)] += 1
        self._total_ns += round_trip_ns

    @property
    def histogram(self) -> LatencyHistogram:
        """The histogram of all round-trip times since startup, in seconds."""
        *sums, count = accumulate(self._counts)
        return LatencyHistogram(
            tuple(zip(BUCKET_BOUNDS_S, sums, strict=True)), count, self._total_ns / SECOND_NS
        )

    def last_ns(self, limit: int) -> list[int]:
        """Return up to `limit` recent round-trip times in nanoseconds, newest last."""
        return list(self._samples)[-limit:]

    @property
    def median_ns(self) -> int | None:
        """The median of the recent round-trip times, or None without samples."""
        return self._percentile(50)

    @property
    def p99_ns(self) -> int | None:
        """The 99th percentile of the recent round-trip times, or None without samples."""
        return self._percentile(99)

    def _percentile(self, percent: int) -> int | None:
        if not self._samples:
            return None
        in_order = sorted(self._samples)
        return in_order[(len(in_order) * percent - 1) // 100]
