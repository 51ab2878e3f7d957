"""The client's estimate of a Redis server's time."""

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.redis_client.client import RedisServerClient


@pytest.mark.parametrize(("delay_ms", "age_ms", "expected"), [(9, 500, 7500), (9, 501, 0), (10, 500, 0)])
def test_server_time_is_unknown_after_a_late_reply_or_the_max_age(monkeypatch, delay_ms, age_ms, expected):
    """The request was sent at time 0, with a timeout of 10 ms."""
    client = RedisServerClient("1", "redis://127.0.0.1", cluster="prod", node="a")
    monkeypatch.setattr(clock, "now_ns", lambda: delay_ms * MILLISECOND_NS)
    client.record_wall_clock(7000, timeout_ns=10 * MILLISECOND_NS, max_age_ms=500)
    monkeypatch.setattr(clock, "now_ns", lambda: age_ms * MILLISECOND_NS)
    assert client.wall_ms() == expected
