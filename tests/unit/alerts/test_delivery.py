"""Takeovers, short messages and retries, with real engines in steps of one second."""

from dataclasses import replace

import pytest

from leader.alerts.messages import AlertMessage
from leader.model.cluster_state import DeliveryFailure
from leader.problems.problem_rules import find_problems
from tests.simulation.alert_cluster import AlertCluster
from tests.stages import in_stage
from tests.unit.alerts.delivery_cluster import (
    CHECK_INTERVAL_S,
    MAX_DELAY_S,
    Command,
    DeliveryCluster,
    hanging,
    missing,
    pagers,
    size_limited,
    working,
)

MANY_JOBS = [f"job-{number:02}" for number in range(40)]


def hanging_if_long(message: AlertMessage) -> tuple[int, str]:
    """Time out on long messages."""
    return hanging(message) if len(message.text.encode()) > 1024 else working(message)


@pytest.fixture(scope="module")
def healthy_arrival_s() -> int:
    """Return when the alert about `MANY_JOBS` arrives if the commands work."""
    cluster = pagers(working)
    cluster.fail_jobs(*MANY_JOBS)
    cluster.run(330)
    ((arrived_s, _, _),) = cluster.received
    return arrived_s


@pytest.mark.parametrize("phase_s", [7, *in_stage("simulation", [0, 1, 14])])
@pytest.mark.parametrize(
    "commands",
    [
        (size_limited,) * 3,
        (hanging_if_long,) * 3,
        (missing, working, working),
        (hanging, working, working),
        (hanging, missing, size_limited),
        (*(hanging,) * 6, hanging_if_long),
    ],
    ids=lambda commands: "-".join(command.__name__ for command in commands),
)
def test_alert_arrives_once_and_at_most_three_minutes_late(
    commands: tuple[Command, ...], phase_s: int, healthy_arrival_s: int
) -> None:
    """The delay is measured against a cluster whose commands work."""
    faulty = pagers(*commands, phase_s=phase_s)
    faulty.fail_jobs(*MANY_JOBS)
    faulty.run(330)
    ((arrived_s, _, message),) = faulty.received
    assert arrived_s - healthy_arrival_s <= MAX_DELAY_S
    assert message.jobs == MANY_JOBS


def test_takeover_follows_two_attempts_and_repeats_nothing_for_other_receivers() -> None:
    """Only the pager hangs on the leader. Its error stays visible, and raises an alert of its own."""
    others = {"pager": working, "mail": working}
    cluster = DeliveryCluster({"a": {"pager": hanging, "mail": working}, "b": others, "c": others})
    cluster.fail_jobs("pay")
    cluster.run(600)
    assert cluster.deliveries() == [("a", "mail"), ("b", "pager")]
    assert (cluster.senders[0].calls, cluster.senders[0].attempts.error) == (2, "was killed")
    cluster.run(300)
    assert cluster.deliveries() == [("a", "mail"), ("b", "pager")] * 2
    assert "alerts cannot be delivered by a" in cluster.received[-1][2].text


def test_differing_commands_cause_no_takeover() -> None:
    """That is the state while an edit of the commands is deployed."""
    cluster = DeliveryCluster({"a": {"old": working}, "b": {"new": working}})
    cluster.fail_jobs("pay")
    cluster.run(600)
    assert cluster.deliveries() == [("a", "old")]


def test_failing_command_is_taken_over_although_other_commands_differ() -> None:
    """Only the published failure shows that the leader has this receiver too."""
    cluster = DeliveryCluster({"a": {"pager": missing, "mail": working}, "b": {"pager": working}})
    cluster.fail_jobs("pay")
    cluster.run(600)
    assert cluster.deliveries() == [("a", "mail"), ("b", "pager")]


def test_sender_that_publishes_no_failure_is_taken_over() -> None:
    """A node whose alert check hangs publishes none. The recovery is taken over as well."""
    cluster = pagers(working, working)
    del cluster.senders[0]
    cluster.fail_jobs("pay")
    cluster.run(300)
    cluster.cluster.record("pay", "done", cluster.cluster.now_ms)
    cluster.run(900)
    assert cluster.deliveries() == [("b", "pager")] * 2
    assert cluster.received[1][2].text == "pay has recovered"


def test_refused_message_does_not_block_a_later_one() -> None:
    """The receiver refuses one job's name, and the backoff has grown to many minutes."""
    cluster = pagers(lambda message: missing(message) if "poison" in message.text else working(message))
    cluster.fail_jobs("poison")
    cluster.run(1200)
    cluster.fail_jobs("pay")
    cluster.run(2 * CHECK_INTERVAL_S)
    assert [message.jobs for _, _, message in cluster.received if message.jobs] == [["pay"]]
    assert cluster.senders[0].attempts.error


def test_warnings_of_all_nodes_end_when_a_receiver_recovers() -> None:
    """Every node has tried and failed, but only the leader sends again."""
    cluster = pagers(missing, missing, missing, phase_s=5)
    cluster.fail_jobs("pay")
    cluster.run(300)
    assert all(sender.attempts.error for sender in cluster.senders)
    cluster.senders[0].command = working
    cluster.run(600)
    assert cluster.deliveries() == [("a", "pager")]
    assert not any(sender.attempts.error for sender in cluster.senders)


def test_problem_names_failing_node_error_and_age() -> None:
    """Another node lists it."""
    state = AlertCluster([]).state("b")
    failure = DeliveryFailure("a", "", "pager", 2, "exited with 127", state.now_ms - 200_500)
    (problem,) = find_problems(replace(state, delivery_failures=[failure]))
    assert (problem.kind, problem.node) == ("undelivered", "a")
    assert all(text in problem.message for text in ("by a", "command 2 exited with 127", "3m20s old"))
