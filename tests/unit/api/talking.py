"""Raw byte exchanges with a server, with a timeout."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

REQUEST_TIMEOUT_S = 10.0
StreamPair = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@asynccontextmanager
async def connected(path: Path) -> AsyncIterator[StreamPair]:
    """Yield a connection, and always close it afterwards."""
    reader, writer = await asyncio.open_unix_connection(path)
    try:
        yield reader, writer
    finally:
        writer.close()
        with suppress(ConnectionError):
            await writer.wait_closed()


async def send_raw(path: Path, sent: bytes) -> bytes:
    """Send bytes, and return everything received until the server closes the connection."""
    received = b""
    async with asyncio.timeout(REQUEST_TIMEOUT_S), connected(path) as (reader, writer):
        writer.write(sent)
        with suppress(ConnectionError):
            while more := await reader.read(65536):
                received += more
    return received


async def get(path: Path, target: str, method: str = "GET") -> bytes:
    """Send one request, and return the raw response."""
    return await send_raw(path, request(target, method, "Connection: close\r\n"))


def request(target: str, method: str = "GET", headers: str = "") -> bytes:
    """Encode an HTTP request."""
    return f"{method} {target} HTTP/1.1\r\nHost: leader\r\n{headers}\r\n".encode()
