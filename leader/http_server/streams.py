"""Delivery of events to streaming connections."""

from collections.abc import Callable
from functools import partial

from leader.base.event_bus import AgentEvent, EventListener
from leader.http_server.connection import HttpConnection
from leader.http_server.http import Unsubscribe, json_line
from leader.http_server.limits import HttpServerLimits

TOO_SLOW = json_line(
    {"event": "dropped", "reason": "this reader is too slow; connect again for a new snapshot"}
)
STOPPED = json_line({"event": "ended", "reason": "the agent stops or restarts; connect again"})


class EventStreamSubscriptions:
    """The subscriptions of streaming connections. Readers that fall too far behind are dropped."""

    def __init__(self, limits: HttpServerLimits) -> None:
        self._limits = limits
        self._subscriptions: dict[HttpConnection, Unsubscribe] = {}

    def begin(self, connection: HttpConnection, subscribe: Callable[[EventListener], Unsubscribe]) -> None:
        """Subscribe a connection, which then receives one line per event."""
        self._subscriptions[connection] = subscribe(partial(self._send_event, connection))

    def forget(self, connection: HttpConnection) -> None:
        """Cancel a connection's subscription, if it has one."""
        unsubscribe = self._subscriptions.pop(connection, None)
        if unsubscribe is not None:
            unsubscribe()

    def end_all(self) -> None:
        """End every stream with a shutdown event."""
        for connection in tuple(self._subscriptions):
            self._end(connection, STOPPED)

    def _send_event(self, connection: HttpConnection, change: AgentEvent) -> None:
        """Send one event, or drop the reader if its buffer would exceed the limit."""
        data = json_line(change)
        if connection.is_closing:
            self.forget(connection)
        elif connection.buffered_bytes + len(data) > self._limits.stream_bytes:
            self._end(connection, TOO_SLOW)
        else:
            connection.send_line(data)

    def _end(self, connection: HttpConnection, last: bytes) -> None:
        self.forget(connection)
        connection.finish(last)
