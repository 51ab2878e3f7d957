"""The link is as slow as it claims, so that the recovery tests cannot pass on a fast one."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing

import pytest

from tests.faults.link import HOST, Link

pytestmark = pytest.mark.stage("timing")


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Return all data to the client."""
    with closing(writer):
        while data := await reader.read(65_536):
            writer.write(data)


@pytest.fixture
async def link() -> AsyncIterator[Link]:
    """Run a link to an echo server."""
    with closing(await asyncio.start_server(echo, HOST)) as server:
        async with Link(server.sockets[0].getsockname()[1]) as link:
            yield link
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})


@pytest.mark.parametrize(("round_trip_s", "bits_per_s", "min_s"), [(0.1, 0, 0.2), (0, 1_000_000, 0.2)])
async def test_link_delays_data_and_keeps_its_order(
    link: Link, round_trip_s: float, bits_per_s: int, min_s: float
) -> None:
    """The first exchange takes two round trips. A busy machine can only add to the time."""
    link.round_trip_s, link.bits_per_s = round_trip_s, bits_per_s
    data, now = bytes(range(256)) * 100, asyncio.get_running_loop().time
    start = now()
    reader, writer = await asyncio.open_connection(HOST, link.port)
    with closing(writer):
        writer.write(data)
        assert await reader.readexactly(len(data)) == data
    assert now() - start >= min_s
    assert (link.connections, link.bytes) == (1, 2 * len(data))


async def test_cut_silences_open_connections_and_delays_new_ones(link: Link) -> None:
    """The old connection stays open, but gets no more replies."""
    old, to_old = await asyncio.open_connection(HOST, link.port)
    to_old.write(b"before\n")
    assert await old.readline() == b"before\n"
    with link.cut():
        new, to_new = await asyncio.open_connection(HOST, link.port)
        to_new.write(b"during\n")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(new.readline(), 0.1)
    with closing(to_old), closing(to_new):
        to_old.write(b"after\n")
        assert await new.readline() == b"during\n"
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(old.readline(), 0.1)
