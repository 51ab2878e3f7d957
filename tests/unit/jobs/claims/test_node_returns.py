"""For how long a node counts as silent, or as just returned."""

from leader.jobs.claims.node_returns import MAX_TRACKED_SILENCE_NS, NodeReturnTracker


def test_silence_counts_only_while_this_node_could_have_heard() -> None:
    """It begins again after a lost majority, and after a freeze."""
    tracker, silences = NodeReturnTracker(0, report_timeout_ns=15), []
    for now in (10, 20, 30, 40, 50, 500, 510):
        tracker.sample({"b"} if now == 10 else (), now, has_majority=now != 40)
        silences.append(tracker.silent_for_ns("b"))
    assert silences == [0, 10, 20, 0, 10, 0, 10]


def test_pause_of_exactly_the_report_timeout_is_no_freeze() -> None:
    """The silence of a node that was never seen counts from this agent's start."""
    tracker = NodeReturnTracker(100, report_timeout_ns=15)
    tracker.sample((), 115, has_majority=True)
    assert tracker.silent_for_ns("b") == 15


def test_silence_is_counted_up_to_an_hour() -> None:
    """It does not begin again when the node is forgotten."""
    step_ns = MAX_TRACKED_SILENCE_NS // 2
    tracker, silences = NodeReturnTracker(0, report_timeout_ns=step_ns), []
    for step in range(1, 6):
        tracker.sample({"b"} if step == 1 else (), step * step_ns, has_majority=True)
        silences.append(tracker.silent_for_ns("b") // step_ns)
    assert silences == [0, 1, 2, 2, 2]


def test_node_counts_as_returned_for_the_report_timeout_after_its_absence() -> None:
    """Node b is absent at 20. At 60, all nodes count as absent, because no report could be stored."""
    tracker, returned = NodeReturnTracker(0, report_timeout_ns=20), {}
    for now in range(10, 90, 10):
        returned[now] = tracker.sample("a" if now == 20 else "ab", now, has_majority=now != 60)
    assert {now: nodes for now, nodes in returned.items() if nodes} == {
        10: {"a": 0, "b": 0},
        30: {"b": 20},
        60: {"a": 60, "b": 60},
        70: {"a": 60, "b": 60},
    }
