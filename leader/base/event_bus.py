"""The agent's events, which go to the log, other components and clients of `/v1/events`."""

import logging
from collections import deque
from collections.abc import Callable

from leader.base import clock
from leader.base.logs import log

type AgentEvent = dict[str, object]
type EventListener = Callable[[AgentEvent], None]
MAX_RECENT_EVENTS = 200


class AgentEventBus:
    """Log agent events, keep the recent ones and pass them to subscribers."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._clients: list[EventListener] = []
        self._listeners: list[EventListener] = []
        self.recent: deque[AgentEvent] = deque(maxlen=MAX_RECENT_EVENTS)

    def subscribe(self, listener: EventListener) -> Callable[[], None]:
        """Pass each event to the listener until the returned function is called."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)

    def subscribe_client(self, send: EventListener) -> Callable[[], None]:
        """Like `subscribe`, for a function that only sends the event to another process.

        Clients are notified first, so that they can react while the agent logs and records the event.
        """
        self._clients.append(send)
        return lambda: self._clients.remove(send)

    def publish(self, event: str, message: str, *, level: int = logging.INFO, **fields: object) -> None:
        """Log an event with its message and fields, and notify all subscribers."""
        change: AgentEvent = {
            "event": event,
            "node": self._node,
            **fields,
            "at": clock.utc_iso(clock.wall_ms()),
        }
        self.recent.append(change)
        for send in tuple(self._clients):
            send(change)
        log.log(level, message, extra={"event": event, "fields": fields})
        for listener in tuple(self._listeners):
            listener(change)
