"""Timeouts of the run log that a stall of the machine does not exceed."""

import pytest

from leader.jobs.run_log import database, peers


@pytest.fixture(autouse=True)
def long_timeouts(monkeypatch):
    """Keep a stall of the machine from failing a request."""
    monkeypatch.setattr(peers, "REPLY_TIMEOUT_S", 60)
    monkeypatch.setattr(database, "TIMEOUT_S", 60)
