"""Delivery of events to streaming connections."""

from collections.abc import Callable
from functools import partial

from leader.server.connection import Connection
from leader.server.http import line
from leader.server.limits import Limits
from leader.server.source import Change, EventListener, Leave

TOO_SLOW = line({"event": "dropped", "reason": "this reader is too slow; connect again for a new snapshot"})
STOPPED = line({"event": "ended", "reason": "the agent stops or restarts; connect again"})


class Streams:
    """The subscriptions of streaming connections. Readers that fall too far behind are dropped."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._leaves: dict[Connection, Leave] = {}

    @property
    def are_full(self) -> bool:
        """Whether the stream limit has been reached."""
        return len(self._leaves) >= self._limits.streams

    def begin(self, connection: Connection, joins: Callable[[EventListener], Leave]) -> None:
        """Subscribe a connection, which then receives one line per event."""
        self._leaves[connection] = joins(partial(self._tell, connection))

    def forget(self, connection: Connection) -> None:
        """Cancel a connection's subscription, if it has one."""
        leave = self._leaves.pop(connection, None)
        if leave is not None:
            leave()

    def end_all(self) -> None:
        """End every stream with a shutdown event."""
        for connection in tuple(self._leaves):
            self._end(connection, STOPPED)

    def _tell(self, connection: Connection, change: Change) -> None:
        """Send one event, or drop the reader if its buffer would exceed the limit."""
        data = line(change)
        if connection.is_gone:
            self.forget(connection)
        elif connection.behind_bytes + len(data) > self._limits.stream_bytes:
            self._end(connection, TOO_SLOW)
        else:
            connection.send_line(data)

    def _end(self, connection: Connection, last: bytes) -> None:
        self.forget(connection)
        connection.finish(last)
