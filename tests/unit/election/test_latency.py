"""The median, 99th percentile and histogram of the round trips to one Redis server."""

from leader.election.latency import MAX_SAMPLES, RoundTripStats


def stats_of(*durations: int) -> RoundTripStats:
    """Build the statistics of round trips with these durations, in this order."""
    round_trips = RoundTripStats()
    for duration in durations:
        round_trips.add(duration)
    return round_trips


def test_percentiles_are_none_without_samples() -> None:
    """A server that never replied has no median, rather than a median of 0."""
    assert stats_of().median_ns is None
    assert stats_of().p99_ns is None


def test_percentiles_are_actual_samples() -> None:
    """For 1 to 100, the median is 50 and the 99th percentile is 99. A single sample is both."""
    assert (stats_of(*range(100, 0, -1)).median_ns, stats_of(*range(100, 0, -1)).p99_ns) == (50, 99)
    assert (stats_of(7).median_ns, stats_of(7).p99_ns) == (7, 7)


def test_percentiles_ignore_old_samples() -> None:
    """A slow request long ago does not affect the current values."""
    assert stats_of(9_999, *[1] * MAX_SAMPLES).p99_ns == 1


def test_histogram_includes_all_samples_since_startup() -> None:
    """Buckets are cumulative. A sample above the highest bound appears only in the totals."""
    fast, slow, endless = 400_000, 30_000_000, 60_000_000_000
    histogram = stats_of(*[fast] * MAX_SAMPLES, fast, slow, endless).histogram
    counts = dict(histogram.at_most)
    assert counts[0.0005] == counts[0.025] == MAX_SAMPLES + 1
    assert counts[0.05] == counts[2.5] == MAX_SAMPLES + 2
    assert histogram.count == MAX_SAMPLES + 3
    assert round(histogram.total_s, 3) == round(60.03 + (MAX_SAMPLES + 1) * 0.0004, 3)


def test_histogram_bucket_includes_its_upper_bound() -> None:
    """The bound means "at most", as in Prometheus."""
    assert dict(stats_of(1_000_000).histogram.at_most)[0.001] == 1


def test_recent_round_trips_are_limited_and_newest_last() -> None:
    """The status draws them as a graph."""
    assert stats_of(3, 1, 2).last_ns(2) == [1, 2]
