"""The order in which the agent's events reach clients, the log and other components."""

import logging

import pytest

from leader.base.event_bus import AgentEventBus


def test_client_is_notified_before_the_log_and_earlier_subscribers(caplog: pytest.LogCaptureFixture) -> None:
    """A client that waits for the leadership does not wait for the agent's bookkeeping."""
    bus, calls = AgentEventBus("a"), []
    bus.subscribe(lambda _event: calls.append(("component", list(caplog.messages))))
    bus.subscribe_client(lambda _event: calls.append(("client", list(caplog.messages))))
    bus.publish("lost", "this node no longer leads", level=logging.WARNING)
    assert calls == [("client", []), ("component", ["this node no longer leads"])]


def test_client_that_unsubscribes_during_an_event_makes_no_other_client_miss_it() -> None:
    """The agent drops a slow reader while it sends an event."""
    bus, dropped, kept = AgentEventBus("a"), [], []

    def drop(event) -> None:
        dropped.append(event["event"])
        unsubscribe()

    unsubscribe = bus.subscribe_client(drop)
    bus.subscribe_client(lambda event: kept.append(event["event"]))
    bus.publish("gained", "this node leads")
    bus.publish("lost", "this node no longer leads")
    assert (dropped, kept) == (["gained"], ["gained", "lost"])
