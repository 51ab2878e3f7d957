"""Takeovers, short messages and retries, with real engines in steps of one second."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace

import pytest

from leader.alerts.delivery import DeliveryAttempts
from leader.alerts.engine import AlertEngine
from leader.alerts.messages import AlertMessage
from leader.alerts.notification_policy import CHECKS_PER_MINUTE, COMMAND_TIMEOUT_MS, Notification
from leader.base.steps import run_at_once
from leader.model.cluster_state import DeliveryFailure
from leader.problems.problem_rules import find_problems
from tests.simulation.alert_cluster import AlertCluster, update_engine

CHECK_INTERVAL_S = 60 // CHECKS_PER_MINUTE
TIMEOUT_S = COMMAND_TIMEOUT_MS // 1000
MANY_JOBS = [f"job-{number:02}" for number in range(40)]
MAX_DELAY_S = 180
Command = Callable[[AlertMessage], tuple[int, str]]
"""Returns the duration of a call in seconds, and its error."""


def working(_: AlertMessage) -> tuple[int, str]:
    """Accept every message."""
    return 1, ""


def missing(_: AlertMessage) -> tuple[int, str]:
    """Fail at once."""
    return 1, "exited with 127"


def hanging(_: AlertMessage) -> tuple[int, str]:
    """Run into the timeout."""
    return TIMEOUT_S, "was killed"


def size_limited(message: AlertMessage) -> tuple[int, str]:
    """Refuse long messages."""
    return missing(message) if len(message.text.encode()) > 1024 else working(message)


def hanging_if_long(message: AlertMessage) -> tuple[int, str]:
    """Time out on long messages."""
    return hanging(message) if len(message.text.encode()) > 1024 else working(message)


@dataclass
class Sender:
    """One command on one node. `messages` are the running attempt and its fallback."""

    node: str
    receiver: str
    command: Command
    attempts: DeliveryAttempts = field(default_factory=DeliveryAttempts)
    due: list[Notification] = field(default_factory=list)
    messages: list[AlertMessage] = field(default_factory=list)
    started_s: int = 0
    calls: int = 0


class DeliveryCluster:
    """Nodes whose checks are `phase_s` apart. `commands` has each node's commands by receiver; a leads."""

    def __init__(self, commands: dict[str, dict[str, Command]], phase_s: int = 0) -> None:
        self.cluster = AlertCluster([], "".join(commands))
        self.engines = {node: AlertEngine(self.cluster.tables, list(own)) for node, own in commands.items()}
        self.senders = [Sender(node, *item) for node, own in commands.items() for item in own.items()]
        self.received: list[tuple[int, Sender, AlertMessage]] = []
        self.now_s, self._phase_s = 0, phase_s
        self.run(90)

    def fail_jobs(self, *jobs: str) -> None:
        """Record a failed run of each job."""
        for job in jobs:
            self.cluster.record(job, "failed", self.cluster.now_ms)

    def deliveries(self) -> list[tuple[str, str]]:
        """Return the node and receiver of each accepted message."""
        return [(sender.node, sender.receiver) for _, sender, _ in self.received]

    def run(self, seconds: int) -> None:
        """Advance the time."""
        for _ in range(seconds):
            self.now_s += 1
            self.cluster.now_ms += 1000
            for sender in self.senders:
                self._finish_attempt(sender)
            for index, node in enumerate(self.engines):
                if (self.now_s - index * self._phase_s) % CHECK_INTERVAL_S == 0:
                    self._check(node)

    def _check(self, node: str) -> None:
        failures = [
            DeliveryFailure(sender.node, "", sender.receiver, 1, sender.attempts.error, None)
            for sender in self.senders
            if sender.attempts.error
        ]
        state = replace(self.cluster.state(node), now_ms=self.cluster.now_ms, delivery_failures=failures)
        update_engine(self.engines[node], state, self.now_s * 1000)
        for sender in (sender for sender in self.senders if sender.node == node):
            due = run_at_once(self.engines[node].due(state, sender.receiver, self.now_s * 1000))
            if not sender.messages:
                sender.due, sender.started_s = due, self.now_s
                sender.messages = sender.attempts.plan(due, state.now_ms)

    def _finish_attempt(self, sender: Sender) -> None:
        if not sender.messages:
            return
        duration_s, error = sender.command(sender.messages[0])
        if self.now_s < sender.started_s + duration_s:
            return
        message, now_ms = sender.messages.pop(0), self.cluster.now_ms
        sender.started_s, sender.calls = self.now_s, sender.calls + 1
        if not error:
            sender.messages.clear()
            sender.attempts.record_success(message)
            run_at_once(
                self.engines[sender.node].record_delivery(sender.receiver, message.notifications, now_ms)
            )
            self.received.append((self.now_s, sender, message))
        elif not sender.messages:
            sender.attempts.record_failure(sender.due, error, now_ms, is_first_sender=sender.node == "a")


def pagers(*commands: Command, phase_s: int = 0) -> DeliveryCluster:
    """Build a cluster with one receiver, and one node for each of its commands."""
    nodes = zip("abcdefg", commands, strict=False)
    return DeliveryCluster({node: {"pager": command} for node, command in nodes}, phase_s)


@pytest.fixture(scope="module")
def healthy_arrival_s() -> int:
    """Return when the alert about `MANY_JOBS` arrives if the commands work."""
    cluster = pagers(working)
    cluster.fail_jobs(*MANY_JOBS)
    cluster.run(330)
    ((arrived_s, _, _),) = cluster.received
    return arrived_s


@pytest.mark.parametrize("phase_s", [7, *(pytest.param(each, marks=pytest.mark.slow) for each in (0, 1, 14))])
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
