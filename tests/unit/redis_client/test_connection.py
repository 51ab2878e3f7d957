"""The redis-py subclasses, on real sockets. These tests must pass on every supported redis-py."""

import asyncio
import contextlib
import gc
import socket
import ssl
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path

import psutil
import pytest
from redis.exceptions import InvalidResponse, RedisError, ResponseError

from leader.redis_client.connection import MAX_REPLY_BYTES, RedisConnection, execute_blocking
from leader.redis_client.endpoint import RedisCredentials, RedisEndpoint
from leader.redis_client.resolver import CachingDnsResolver
from tests.support.agents import short_directory
from tests.support.certificates import self_signed_certificate
from tests.support.polling import WAIT_TIMEOUT_S, eventually

HOST = "127.0.0.1"


@dataclass
class ScriptedServer:
    """A server that records requests and always sends the same reply."""

    port: int = 0
    received: bytes = b""
    clients: list[asyncio.Transport] = field(default_factory=list)

    @contextlib.asynccontextmanager
    async def connect(self, user: str = "", db: int = 0) -> AsyncIterator[RedisConnection]:
        """Open a connection to this server."""
        endpoint = RedisEndpoint.from_url(f"redis://{user}{HOST}:{self.port}/{db}", RedisCredentials())
        connection = RedisConnection(endpoint, CachingDnsResolver(HOST, self.port), WAIT_TIMEOUT_S)
        try:
            await connection.open()
            yield connection
        finally:
            connection.abort()


@contextlib.asynccontextmanager
async def serve(
    reply: bytes, *, close: bool = False, tls: ssl.SSLContext | None = None
) -> AsyncIterator[ScriptedServer]:
    """Run a scripted server on loopback."""
    server = ScriptedServer()

    class Handler(asyncio.Protocol):
        def connection_made(self, transport: asyncio.Transport) -> None:
            self.transport = transport
            server.clients.append(transport)

        def data_received(self, data: bytes) -> None:
            server.received += data
            self.transport.write(reply)
            if close:
                self.transport.close()

        def connection_lost(self, _error: Exception | None) -> None:
            server.clients.remove(self.transport)

    async with await asyncio.get_running_loop().create_server(Handler, HOST, 0, ssl=tls) as listener:
        server.port = listener.sockets[0].getsockname()[1]
        yield server
        await eventually(lambda: not server.clients)


async def test_connection_handshake_sends_only_auth_and_select() -> None:
    """The minimal ACL allows nothing else."""
    async with serve(b"+OK\r\n") as server, server.connect("u:p@", 2) as connection:
        assert server.received == b"".join(connection.pack_commands([("AUTH", "u", "p"), ("SELECT", 2)]))
        assert await connection.is_reusable()


async def test_closed_connection_neither_retries_nor_reconnects() -> None:
    """Rule R8."""
    async with serve(b"", close=True) as server, server.connect() as connection:
        for _ in range(2):
            with pytest.raises(RedisError):
                await connection.execute("PING")
        assert server.received == b"*1\r\n$4\r\nPING\r\n"


async def test_abort_discards_unsent_data() -> None:
    """A graceful close would deliver the command late."""
    async with serve(b"") as server, server.connect() as connection:
        transport = connection.transport
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await connection.execute("ECHO", "x" * 16_000_000)
        connection.abort()
        assert transport.get_write_buffer_size() == 0


async def test_unsolicited_data_prevents_connection_reuse() -> None:
    """It would be read as the next reply."""
    async with serve(b"+OK\r\n") as server, server.connect() as connection:
        await connection.execute("PING")
        assert await connection.is_reusable()
        server.clients[0].write(b"+OK\r\n")
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            while await connection.is_reusable():  # noqa: ASYNC110  polls until the data has arrived
                await asyncio.sleep(0.001)
        assert connection.is_connected


@pytest.mark.parametrize("text", ["NOSCRIPT x", "LOADING x", "MOVED x", "ERR max number of clients reached"])
@pytest.mark.parametrize("count", [1, 2])
async def test_redis_error_replies_are_kept_verbatim(text: str, count: int) -> None:
    """Also if the server disconnects in the middle of a pipeline."""
    async with serve(f"-{text}\r\n".encode(), close=True) as server, server.connect() as connection:
        with pytest.raises(ResponseError, match=f"^{text}$"):
            raise (await connection.execute_pipeline(*[("PING",)] * count))[0]


@pytest.mark.parametrize("reply", [b"*1000000\r\n", b">1\r\n+x\r\n", b"HTTP/1.1 400\r\n"])
async def test_invalid_replies_are_rejected(reply: bytes) -> None:
    """Huge arrays, pushes and other protocols."""
    async with serve(reply) as server, server.connect() as connection:
        with pytest.raises(InvalidResponse):
            await connection.execute("PING")


async def test_oversized_replies_do_not_accumulate() -> None:
    """Their buffers are freed without the garbage collector, which rarely runs in an idle agent."""
    count, before = 40, psutil.Process().memory_info().rss
    gc.disable()
    try:
        async with serve(b"$99999999\r\n" + b"x" * MAX_REPLY_BYTES) as server:
            for _ in range(count):
                async with server.connect() as connection:
                    with pytest.raises(InvalidResponse):
                        await connection.execute("PING")
        assert psutil.Process().memory_info().rss - before < count * MAX_REPLY_BYTES / 3
    finally:
        gc.enable()


@pytest.mark.needs("openssl")
async def test_timeout_at_any_step_of_the_tls_handshake_tries_the_next_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Closing a socket that asyncio owns would break the next connection with the same descriptor."""

    class TwoAddresses(CachingDnsResolver):
        async def resolve(self, _timeout_s: float) -> tuple[str, ...]:
            return HOST, HOST

    loop = asyncio.get_running_loop()
    real_time, skipped_s = loop.time, 0
    monkeypatch.setattr(loop, "time", lambda: real_time() + skipped_s)
    # Shorter than asyncio's own handshake timeout of 60 s, which the skipped time must not trigger.
    step_timeout_s = 20
    certificate = self_signed_certificate(tmp_path, "server")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate)
    async with serve(b"+PONG\r\n", tls=tls) as server:
        endpoint = RedisEndpoint.from_url(
            f"rediss://{HOST}:{server.port}", RedisCredentials(pinned_file=certificate)
        )
        for iterations in range(1, 13):
            connection = RedisConnection(endpoint, TwoAddresses(HOST, server.port), step_timeout_s)
            opening = asyncio.create_task(connection.open())
            for _ in range(iterations):
                await asyncio.sleep(0)
            skipped_s += step_timeout_s  # expires the first address's timeout; the last address has none
            await opening
            assert await connection.execute("PING") == "PONG"
            connection.abort()


async def test_blocking_command_returns_the_raw_reply() -> None:
    """It sends no handshake either."""
    async with serve(b"-LOADING\r\n") as server:
        reply = await asyncio.to_thread(execute_blocking, (HOST, server.port), ["PING"], WAIT_TIMEOUT_S)
        assert reply == b"-LOADING\r\n"
        assert server.received == b"*1\r\n$4\r\nPING\r\n"


async def test_server_rejection_is_reported_even_if_first_write_fails() -> None:
    """The server sends its error and disconnects after the connect, before the event loop reads again."""
    with short_directory() as directory, socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(directory / "socket"))
        listener.listen()
        endpoint = RedisEndpoint.from_url(f"unix://{directory}/socket", RedisCredentials())
        connection = RedisConnection(endpoint, CachingDnsResolver("", 0), WAIT_TIMEOUT_S)
        await connection.open()
        with listener.accept()[0] as accepted:
            accepted.sendall(b"-ERR max number of clients reached\r\n")
        with pytest.raises(ResponseError, match="max number of clients"):
            await connection.execute("PING")
