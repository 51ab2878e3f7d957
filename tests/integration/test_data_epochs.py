"""`data_epoch.lua` on real servers: an epoch ends whenever the server may have lost a claim."""

from collections.abc import Callable

import pytest

from leader.base import clock
from leader.jobs.catch_up.data_epochs import read_data_epoch
from leader.jobs.catch_up.evidence import DataEpoch
from tests.integration.instances_on_servers import TIMEOUT_NS, back_up, lease_client
from tests.support.redis_servers import RedisServers

pytestmark = pytest.mark.stage("timing")

HOUR_MS = 3_600_000


async def read(server: RedisServers, generation: int = 2, stepped_ms: int | None = None) -> DataEpoch:
    """Read the epoch on a new connection."""
    async with lease_client(server.urls[0]) as client:
        epoch = await read_data_epoch(client.instance, generation, stepped_ms, TIMEOUT_NS)
    assert epoch is not None
    return epoch


async def test_epoch_ends_with_a_flush_a_restart_or_a_new_generation(server: RedisServers) -> None:
    """A file from before a restart may lack the last claims. A backup and a lagging agent change nothing."""
    epoch = await read(server)
    back_up(server)
    assert await read(server, generation=1) == epoch
    losses: list[Callable[[], None]] = [lambda: server.flush(0), lambda: server.restart(0, keep_data=True)]
    for lose_data in losses:
        server.save_now(0)
        lose_data()
        previous, epoch = epoch, await read(server)
        assert epoch.id != previous.id
    assert (await read(server, generation=3)).id != epoch.id


async def test_epoch_is_dated_by_the_later_clock_and_by_a_step_of_its_creator(
    server: RedisServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An early date would hide a loss of data."""
    now_ms = clock.wall_ms()
    monkeypatch.setattr(clock, "wall_ms", lambda: now_ms - HOUR_MS)
    epoch = await read(server)
    assert epoch.since_ms >= now_ms
    assert await read(server, stepped_ms=now_ms + HOUR_MS) == epoch._replace(since_ms=now_ms + HOUR_MS)
