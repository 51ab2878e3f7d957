"""The notifications during and after a mute, on a simulated cluster that node a leads."""

from dataclasses import replace

import pytest

from leader.alerts.delivery import DeliveryAttempts
from leader.alerts.messages import MAX_SHORT_TEXT_BYTES, AlertMessage
from leader.alerts.mute_policy import MUTE_KEY
from leader.alerts.notification_policy import Alert
from leader.alerts.tables import alert_key
from leader.base.durations import DAY_MS, MINUTE_MS
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from tests.simulation.alert_cluster import AlertCluster, CronEntry
from tests.unit.alerts.cluster_steps import mute, sent
from tests.unit.alerts.delivery_cluster import MAX_DELAY_S, missing, pagers, size_limited, working


@pytest.fixture
def cluster() -> AlertCluster:
    """Provide two jobs that run every minute."""
    return AlertCluster([CronEntry("pay", 1), CronEntry("sync", 1)])


def unmute(cluster: AlertCluster) -> None:
    """End all mutes."""
    entries = cluster.tables.mutes.get(MUTE_KEY)
    cluster.tables.mutes.put(MUTE_KEY, tuple(entry.cancelled(cluster.now_ms + 50_000) for entry in entries))


def messages(cluster: AlertCluster, minutes: int) -> list[AlertMessage]:
    """Run for a while, and return one message for each minute with notifications."""
    sent(cluster, minutes)
    times = sorted({at_ms for at_ms, _ in cluster.messages})
    batches = ([entry for at_ms, entry in cluster.messages if at_ms == time_ms] for time_ms in times)
    return [DeliveryAttempts().plan(batch, cluster.now_ms)[0] for batch in batches]


def test_open_alert_is_sent_once_after_the_mute_and_an_ended_one_is_counted(cluster: AlertCluster) -> None:
    """The open one has the job's latest failure."""
    mute(cluster, 120)
    cluster.results = {"pay": "failed", "sync": "failed"}
    assert sent(cluster, 10) == []
    cluster.results["sync"] = "done"
    assert sent(cluster, 109) == []
    ended_ms = cluster.now_ms + MINUTE_MS
    (message,) = messages(cluster, 50)
    failure, count = message.text.splitlines()
    assert failure.startswith("pay failed")
    assert message.notifications[0].alert.problem.at_ms >= ended_ms
    assert count.startswith("1 alert ended while muted (sync)")


def test_mute_of_one_job_holds_no_other_alert(cluster: AlertCluster) -> None:
    """A server that is down has no job."""
    mute(cluster, 30, "pay")
    cluster.results = {"pay": "failed", "sync": "failed"}
    cluster.power_off("c")
    assert sorted(sent(cluster, 29)) == ["failed", "server-down"]
    assert [message.jobs for message in messages(cluster, 10)] == [["pay"]]


@pytest.mark.parametrize("ahead_ms", [-DAY_MS, DAY_MS, 400 * DAY_MS])
def test_mute_from_a_wrong_clock_changes_no_notification(cluster: AlertCluster, ahead_ms: int) -> None:
    """It neither holds nor counts."""
    mute(cluster, 120, ahead_ms=ahead_ms)
    cluster.results["pay"] = "failed"
    cluster.run(1)
    cluster.results["pay"] = "done"
    texts = [message.text for message in messages(cluster, 10)]
    assert "pay failed" in texts[0]
    assert "muted" not in str(texts)


def test_recovery_of_an_earlier_alert_is_sent_by_name_after_the_mute(cluster: AlertCluster) -> None:
    """Otherwise the last message about the job would call it failing."""
    cluster.results["pay"] = "failed"
    assert sent(cluster, 5) == ["failed"]
    mute(cluster, 30)
    cluster.results["pay"] = "done"
    assert sent(cluster, 29) == []
    (message,) = messages(cluster, 10)
    assert message.text.startswith("pay has recovered")


def test_job_that_fails_and_recovers_repeatedly_during_a_mute_is_only_counted(cluster: AlertCluster) -> None:
    """Its recovery is due only an hour later. A failure after that is sent as usual."""
    mute(cluster, 30)
    for state in ("failed", "done", "failed", "done"):
        cluster.results["pay"] = state
        assert sent(cluster, 5) == []
    assert len(messages(cluster, 90)) == 1
    assert cluster.summaries == ["prod: resolved: 1 alert ended while muted"]
    cluster.results["pay"] = "failed"
    assert sent(cluster, 2) == ["failed"]


def test_failure_of_a_job_that_was_removed_during_a_mute_is_sent_in_full(cluster: AlertCluster) -> None:
    """A deploy may only have renamed the job, and nothing has made up for the failed run."""
    mute(cluster, 30)
    cluster.results["pay"] = "failed"
    assert sent(cluster, 5) == []
    cluster.install("abc", [CronEntry("sync", 1), CronEntry("renamed", daily_at=600)])
    (message,) = messages(cluster, 40)
    assert message.text.startswith("pay failed on a")
    assert cluster.summaries == ["prod: pay failed, and is no longer scheduled"]


def test_outage_that_ends_together_with_the_mute_is_counted_by_one_node() -> None:
    """Each node has raised an alert of its own, and resolves it only a minute after the majority is back."""
    cluster = AlertCluster([])
    mute(cluster, 120)
    cluster.has_majority = False
    assert sent(cluster, 20) == []
    cluster.has_majority = True
    unmute(cluster)
    assert sent(cluster, 30) == ["no-majority recovered"] * 3
    assert all(entry.was_muted for _, entry in cluster.messages)


def test_only_the_leader_counts_the_alerts_that_followers_raised_about_themselves() -> None:
    """Otherwise each follower would send a count of its own."""
    delivery = pagers(working, working, working)
    cluster = delivery.cluster
    mute(cluster, 30)
    cluster.has_majority = False
    delivery.run(600)
    cluster.has_majority = True
    delivery.run(1500)
    assert [(sender.node, message.text) for _, sender, message in delivery.received] == [
        ("a", "3 alerts ended while muted (no-majority): leader jobs; leader history")
    ]


@pytest.mark.parametrize(
    ("kind", "is_counted"),
    [(ProblemKind.LATE_START, True), (ProblemKind.SECOND_START, False), (ProblemKind.NO_JOBS, False)],
)
def test_event_is_counted_only_if_it_reports_no_loss(
    cluster: AlertCluster, kind: ProblemKind, *, is_counted: bool
) -> None:
    """An event has no recovery, so it is neither open nor ended."""
    mute(cluster, 30)
    event = Problem(kind, "something happened")
    cluster.tables.alerts.put(alert_key(event), Alert(event, cluster.now_ms))
    assert sent(cluster, 29) == []
    (message,) = messages(cluster, 10)
    assert (event.message in message.text) != is_counted


def test_unresolved_alert_of_a_node_that_is_off_is_sent_after_the_mute(cluster: AlertCluster) -> None:
    """No node detects its problem, but nothing shows that it has ended."""
    mute(cluster, 30)
    machine = cluster.machines["c"]
    machine.inventory = replace(
        machine.inventory, status=replace(machine.inventory.status, cron_running=False)
    )
    cluster.run(10)
    cluster.power_off("c")
    assert sent(cluster, 19) == []
    assert sorted(sent(cluster, 5)) == ["cron-down", "server-down"]


def test_time_under_a_mute_does_not_count_towards_a_takeover() -> None:
    """The follower checks first, and would otherwise send the alert too."""
    delivery = pagers(working, working, phase_s=-5)
    mute(delivery.cluster, 10)
    delivery.fail_jobs("pay")
    delivery.run(599)
    assert delivery.deliveries() == []
    delivery.run(2 * MAX_DELAY_S)
    assert delivery.deliveries() == [("a", "pager")]


def test_follower_takes_over_only_after_the_mute() -> None:
    """The leader's command fails."""
    delivery = pagers(missing, working)
    mute(delivery.cluster, 10)
    delivery.fail_jobs("pay")
    delivery.run(599)
    assert [sender.calls for sender in delivery.senders] == [0, 0]
    delivery.run(MAX_DELAY_S)
    assert delivery.deliveries() == [("b", "pager")]


def test_count_follows_separately_if_a_short_message_has_no_room_for_it() -> None:
    """The receiver refuses long messages."""
    delivery = pagers(size_limited)
    mute(delivery.cluster, 10)
    ended = [letter * 60 for letter in "xyz"]
    delivery.fail_jobs(*ended, *(f"job-{number}" for number in range(50)))
    delivery.run(120)
    for job in ended:
        delivery.cluster.record(job, "done", delivery.cluster.now_ms)
    delivery.run(900)
    short, count = (message.text for _, _, message in delivery.received)
    assert len(short.encode()) <= MAX_SHORT_TEXT_BYTES
    assert count.startswith("3 alerts ended while muted")
