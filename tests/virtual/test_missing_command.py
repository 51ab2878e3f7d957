"""A node's `leader` command disappears while its agent and its cron keep running. Node a leads first."""

import pytest

from tests.virtual.failover import IS_LEADER_LINE, findings, leaders, missed_minutes, start_ranked, starts

CAUSE = "the leader command is missing on a"


@pytest.mark.parametrize("user", ["root", "www-data"])
def test_leader_without_its_command_hands_over_after_a_minute_and_returns_after_the_repair(cluster, user):
    """The other node reports the lost run, and names the cause. The line's user needs no permission.

    A question in that minute keeps the silent cron from handing over sooner.
    """
    a, b = start_ranked(cluster, dict.fromkeys("ab", IS_LEADER_LINE.replace("root", user)))
    cluster.wait_until("02:02:30")
    a.has_command = False
    cluster.wait_until("02:03:05")
    assert a.get("/leader")["leader"]
    cluster.wait_until("02:03:29")
    assert leaders(b) == "a"
    cluster.wait_until("02:10:30")
    assert leaders(b) == "a b"
    assert missed_minutes(b) == ["02:03"]
    assert findings(b, "node-cron-not-ready") == CAUSE
    assert CAUSE in b.run("leader health").output
    assert [sent.text.startswith(CAUSE) for sent in cluster.alerts.received] == [False, True]

    a.has_command = True
    cluster.wait_until("02:13:30")
    assert leaders(b) == "a b a"
    assert "command-missing" not in b.problems()
    assert starts(cluster, "report")[:4] == ["02:01 a", "02:02 a", "02:04 b", "02:05 b"]


@pytest.mark.parametrize(
    ("since", "until", "is_due"),
    [("02:02:10", "02:02:24", False), ("02:02:05", "02:02:52", False), ("02:02:53", "02:03:07", True)],
)
def test_upgrade_causes_a_handover_only_if_a_run_was_due_and_loses_none(cluster, since, until, is_due):
    """Pip removes the command while it replaces the files. A due line then looks as if cron had hung."""
    a, b = start_ranked(cluster, dict.fromkeys("ab", IS_LEADER_LINE))
    cluster.wait_until(since)
    a.has_command = False
    cluster.wait_until(until)
    a.has_command = True
    cluster.wait_until("02:05:30")
    assert leaders(b).startswith("a b") == is_due
    assert (starts(cluster, "report")[2], missed_minutes(a)) == ("02:03 b" if is_due else "02:03 a", [])


def test_leader_without_its_command_and_without_a_successor_is_critical(cluster):
    """The other node has no crontab."""
    a, b = start_ranked(cluster, {"a": IS_LEADER_LINE, "b": ""})
    a.has_command = False
    cluster.wait_until("02:04:30")
    health = b.run("leader health")
    assert (leaders(b), health.result, CAUSE in health.output) == ("a", 2, True)
