"""Page sizes that adapt to the link, so that a transfer never queues much data in front of a heartbeat.

The fastest request so far shows the link's round trip time. Whatever a page takes beyond that is the time for
its data, or for other data in the same queue. It is kept to a small part of the request timeout.

Bulk data has its own connection, which keeps it out of the heartbeats' queue, but not out of the link's
buffers. That is what the pages are for. An inventory and the digests of the runs are not paged. A script's
source is as large as several pages, so this connection sends it only to a server that lacks it.
"""

TARGET_DIVISOR = 8
"""The data of one page may take the request timeout divided by this."""


class AdaptivePageSize:
    """The size of the next page of one transfer, in any unit. It starts small, and at most doubles."""

    def __init__(
        self, min_size: int, max_size: int, timeout_ns: int, round_trip_ns: int | None = None
    ) -> None:
        """`timeout_ns` is the timeout of the requests that share the link.

        After a server's restart, all agents begin their transfers at once, so even the first page is slow.
        Such a transfer must pass the earlier `round_trip_ns`, or it mistakes the congestion for a long route
        and its pages grow.
        """
        self.size = self._min_size = min_size
        self._max_size = max_size
        self._target_ns = timeout_ns // TARGET_DIVISOR
        self._round_trip_ns = round_trip_ns

    def on_page(self, size: int, elapsed_ns: int) -> None:
        """Adapt to a page of this size, which took `elapsed_ns` from its request to its reply."""
        if self._round_trip_ns is None or elapsed_ns < self._round_trip_ns:
            self._round_trip_ns = elapsed_ns
        data_ns = max(1, elapsed_ns - self._round_trip_ns)
        # The actual size counts, not the allowed one: a page that was not full proves nothing about the link.
        fitting = min(2 * size, size * self._target_ns // data_ns)
        self.size = max(self._min_size, min(fitting, self._max_size))
