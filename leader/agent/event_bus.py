"""The agent's events, which go to the log, other components and clients of `/v1/events`."""

import logging
from collections import deque
from collections.abc import Callable

from leader import clock
from leader.agent.logs import log

Change = dict[str, object]
Listener = Callable[[Change], None]
REMEMBERED_CHANGES = 200


class Changes:
    """Log agent events, keep the recent ones and pass them to subscribers."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._listeners: list[Listener] = []
        self.recent: deque[Change] = deque(maxlen=REMEMBERED_CHANGES)

    def subscribe(self, listener: Listener) -> Callable[[], None]:
        """Pass each event to the listener until the returned function is called."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)

    def tell(self, event: str, message: str, *, level: int = logging.INFO, **fields: object) -> None:
        """Log an event with its message and fields, and notify all subscribers."""
        log.log(level, message, extra={"event": event, "fields": fields})
        change: Change = {"event": event, "node": self._node, **fields, "at": clock.utc_iso(clock.wall_ms())}
        self.recent.append(change)
        for listener in tuple(self._listeners):
            listener(change)
