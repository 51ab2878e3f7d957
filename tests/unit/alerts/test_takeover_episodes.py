"""A delivery from an earlier episode of an alert says nothing about the current sender."""

from tests.unit.alerts.delivery_cluster import DeliveryCluster, hanging, working


def fail_recover_and_fail_again(cluster: DeliveryCluster) -> None:
    """Let b deliver a failure and its recovery, then fail the job again while a leads."""
    cluster.cluster.leader = "b"
    cluster.fail_jobs("pay")
    cluster.run(120)
    cluster.cluster.record("pay", "done", cluster.cluster.now_ms)
    cluster.run(120)
    assert [node for node, _ in cluster.deliveries()] == ["b", "b"]
    cluster.received.clear()
    cluster.cluster.leader = "a"
    cluster.fail_jobs("pay")
    cluster.run(300)


def test_later_episode_is_not_repeated_by_node_with_other_command() -> None:
    """Node b has a delivery of its own in the alert, but the new sender has not failed."""
    cluster = DeliveryCluster({"a": {"new": working}, "b": {"old": working}})
    fail_recover_and_fail_again(cluster)
    assert cluster.deliveries() == [("a", "new")]


def test_later_episode_is_taken_over_from_hanging_sender() -> None:
    """Both nodes have the same command."""
    cluster = DeliveryCluster({"a": {"pager": hanging}, "b": {"pager": working}})
    fail_recover_and_fail_again(cluster)
    assert cluster.deliveries() == [("b", "pager")]
