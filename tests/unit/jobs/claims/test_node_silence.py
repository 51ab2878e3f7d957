"""For how long a node counts as silent."""

from leader.jobs.claims.node_returns import NodeReturnTracker


def test_silence_counts_only_while_this_node_could_have_heard() -> None:
    """It begins again after a lost majority, and after a freeze."""
    tracker, silences = NodeReturnTracker(0, report_timeout_ns=15), []
    for now in (10, 20, 30, 40, 50, 500, 510):
        tracker.sample({"b"} if now == 10 else (), now, has_majority=now != 40)
        silences.append(tracker.silent_for_ns("b"))
    assert silences == [0, 10, 20, 0, 10, 0, 10]
