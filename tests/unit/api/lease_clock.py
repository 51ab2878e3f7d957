"""A lease of ten minutes, and a clock that tests advance through it.

A stall of the machine is negligible against such a lease, so only the test decides when it runs out.
"""

import pytest

from leader import fastpath
from leader.api import async_watch, operations, queries, transport, watch
from leader.api.operations import SyncAsyncClientBase
from leader.api.transport import LeadershipResponse
from leader.base.clock import now_ns
from tests.support.polling import NS_PER_S, POLL_S, WAIT_TIMEOUT_S
from tests.unit.api.fakes import FakeSource

LEASE_S = 600
REMAINING_S = 540
"""The remaining lease in each response of the fake agent."""
QUERY_INTERVAL_S = LEASE_S // 10
RECONNECT_INTERVAL_S = QUERY_INTERVAL_S // 10
GRACE_S = 120
LONG_LEASE = {"lease_ms": LEASE_S * 1000, "remaining_ms": REMAINING_S * 1000}


def long_lease_source(**settings: object) -> FakeSource:
    """Return a fake agent with the long lease."""
    return FakeSource(**LONG_LEASE, **settings)


class LeaseClock:
    """The real clock plus an offset, installed in the client library."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._offset_ns = 0
        for module in (fastpath, async_watch, operations, queries, transport, watch):
            monkeypatch.setattr(module, "now_ns", self.now_ns)
        # The lease monitors sleep in real time. Shorter sleeps let them notice that the clock has advanced.
        notifier, scope = watch.LeadershipLossNotifier, async_watch.LeadershipLossCancelScope
        wait, async_wait = notifier._wait, scope._wait
        max_wait_ns = int(POLL_S * NS_PER_S)
        monkeypatch.setattr(notifier, "_wait", lambda self, wait_ns: wait(self, min(wait_ns, max_wait_ns)))
        monkeypatch.setattr(scope, "_wait", lambda self, wait_s: async_wait(self, min(wait_s, POLL_S)))

    def now_ns(self) -> int:
        """Return the library's current time."""
        return now_ns() + self._offset_ns

    def advance(self, seconds: float) -> None:
        """Move the clock forward."""
        self._offset_ns += int(seconds * NS_PER_S)

    def advance_after_each_response(self, client: SyncAsyncClientBase, seconds: float) -> None:
        """Advance after each leadership response, so that a timeout cannot expire before the first one."""
        query = client._query_leadership

        async def query_and_advance(election: str, deadline_ns: int, *rest: str) -> LeadershipResponse:
            response = await query(election, deadline_ns, *rest)
            self.advance(seconds)
            return response

        client._query_leadership = query_and_advance


def extend_query_timeouts(client: SyncAsyncClientBase) -> None:
    """Give a long timeout also to the leadership query at the end of a late block, which has a fixed one."""
    query = client._query_leadership
    extension_ns = int(WAIT_TIMEOUT_S * NS_PER_S)
    client._query_leadership = lambda name, until_ns, *rest: query(name, until_ns + extension_ns, *rest)
