"""Raw byte exchanges with a server, with a timeout."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from tests.support.polling import WAIT_TIMEOUT_S

REQUEST_TIMEOUT_S = WAIT_TIMEOUT_S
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


async def json_request(
    path: Path, target: str, body: object = None, method: str = "POST"
) -> tuple[int, dict[str, Any]]:
    """Send a request, and return the response's status and JSON body."""
    reader, writer = await asyncio.open_unix_connection(path)
    try:
        return await json_exchange(reader, writer, target, body, method)
    finally:
        writer.close()


async def json_exchange(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    target: str,
    body: object,
    method: str = "POST",
) -> tuple[int, dict[str, Any]]:
    """Send one request on a connection that stays open."""
    data = body if isinstance(body, bytes) else json.dumps({} if body is None else body).encode()
    head = f"{method} {target} HTTP/1.1\r\nHost: x\r\nContent-Length: {len(data)}\r\n\r\n"
    writer.write(head.encode() + data)
    response_head = (await reader.readuntil(b"\r\n\r\n")).decode()
    length = int(response_head.lower().partition("content-length: ")[2].split("\r\n")[0])
    return int(response_head.split()[1]), json.loads(await reader.readexactly(length))
