"""Fixtures for the tests of the client library."""

import pytest

from leader.api.queries import AgentClientBase
from tests.unit.api.lease_clock import LeaseClock
from tests.unit.api.talking import REQUEST_TIMEOUT_S


@pytest.fixture(autouse=True)
def _long_default_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace the clients' default timeout of 1 s, so that only tests that set a timeout depend on one."""
    monkeypatch.setattr(AgentClientBase.__init__, "__defaults__", (None, REQUEST_TIMEOUT_S))


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> LeaseClock:
    """Return the library's clock, which the test can advance."""
    return LeaseClock(monkeypatch)
