"""Nodes that deliver alerts through fake commands, which work, fail or hang."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from leader.alerts.delivery import DeliveryAttempts
from leader.alerts.engine import AlertEngine
from leader.alerts.messages import AlertMessage
from leader.alerts.notification_policy import Notification
from leader.alerts.senders import CHECKS_PER_MINUTE, COMMAND_TIMEOUT_MS
from leader.base.steps import run_at_once
from leader.model.cluster_state import DeliveryFailure
from tests.simulation.alert_cluster import AlertCluster, update_engine

CHECK_INTERVAL_S = 60 // CHECKS_PER_MINUTE
TIMEOUT_S = COMMAND_TIMEOUT_MS // 1000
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
