"""The redis-py subclasses, on real sockets. These tests must pass on every supported redis-py."""

import asyncio
import contextlib
import errno
import gc
import socket
import ssl
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from itertools import permutations
from pathlib import Path

import psutil
import pytest
from redis.exceptions import InvalidResponse, RedisError, ResponseError

from leader.base.durations import SECOND_NS
from leader.redis_client.connection import MAX_REPLY_BYTES, RedisConnection, execute_blocking
from leader.redis_client.connector import RedisConnector
from leader.redis_client.endpoint import RedisCredentials, RedisEndpoint
from leader.redis_client.failures import RedisErrorContext, explain_failure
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


CONNECT_ERRORS = {
    "127.0.0.2": errno.ECONNREFUSED,
    "127.0.0.3": errno.EHOSTUNREACH,
    "127.0.0.4": errno.ETIMEDOUT,
    "127.0.0.5": errno.ENETUNREACH,
}
REFUSING, HOST_DOWN, SILENT, NO_ROUTE = CONNECT_ERRORS


async def failure_to_open(url: str, addresses: tuple[str, ...]) -> str:
    """Return why no connection opens to a name with these addresses, of which only `HOST` is contacted."""
    loop = asyncio.get_running_loop()
    connect = loop.sock_connect

    async def connect_or_fail(sock: socket.socket, address: tuple[str, int]) -> None:
        if code := CONNECT_ERRORS.get(address[0]):
            raise OSError(code, errno.errorcode[code])
        await connect(sock, address)

    class FixedAddresses(CachingDnsResolver):
        async def resolve(self, _timeout_s: float) -> tuple[str, ...]:
            return addresses

    connection = RedisConnection(
        RedisEndpoint.from_url(url, RedisCredentials()), FixedAddresses(HOST, 1), WAIT_TIMEOUT_S
    )
    with pytest.MonkeyPatch.context() as patch, pytest.raises((RedisError, TimeoutError)) as raised:
        patch.setattr(loop, "sock_connect", connect_or_fail)
        await connection.open()
    if raised.type is TimeoutError:
        return f"timeout while {connection.phase}"
    return explain_failure(RedisErrorContext("db", "db:1", "prod"), raised.value).message


@pytest.mark.parametrize("other", CONNECT_ERRORS)
@pytest.mark.needs("openssl")
async def test_certificate_error_is_reported_whatever_fails_at_another_address(
    tmp_path: Path, other: str
) -> None:
    """For example, the name also has an IPv6 address, to which this machine has no route."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(self_signed_certificate(tmp_path, "server"))
    async with serve(b"", tls=tls) as server:
        for addresses in permutations((HOST, other)):
            assert "presents a certificate" in await failure_to_open(f"rediss://db:{server.port}", addresses)


@pytest.mark.parametrize(
    ("informative", "other", "message"),
    [
        (REFUSING, SILENT, "refuses connections"),
        (REFUSING, HOST_DOWN, "refuses connections"),
        (HOST_DOWN, NO_ROUTE, "No route to host"),
        (SILENT, NO_ROUTE, "timeout while connecting"),
    ],
)
async def test_failure_of_the_attempt_that_got_furthest_is_reported(
    informative: str, other: str, message: str
) -> None:
    """The order of the addresses does not matter."""
    for addresses in permutations((informative, other)):
        assert message in await failure_to_open("redis://db:1", addresses)


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [(REFUSING, SILENT, RedisError), (HOST_DOWN, SILENT, TimeoutError), (REFUSING, HOST, TimeoutError)],
)
async def test_timeout_of_the_whole_attempt_hides_no_more_informative_failure(
    monkeypatch: pytest.MonkeyPatch, first: str, second: str, expected: type[Exception]
) -> None:
    """The second address drops all packets, or accepts the connection and then says nothing."""
    loop = asyncio.get_running_loop()
    connect, real_time = loop.sock_connect, loop.time

    async def resolve(*_: object) -> tuple[str, ...]:
        return first, second

    async def connect_until_timeout(sock: socket.socket, address: tuple[str, int]) -> None:
        if address[0] == first:
            raise OSError(CONNECT_ERRORS[first], "failed")
        await (asyncio.Event().wait() if second == SILENT else connect(sock, address))

    monkeypatch.setattr(CachingDnsResolver, "resolve", resolve)
    monkeypatch.setattr(loop, "sock_connect", connect_until_timeout)
    async with serve(b"") as server:
        endpoint = RedisEndpoint.from_url(f"redis://db:{server.port}", RedisCredentials())
        connector = RedisConnector(endpoint, "test", 1000 * SECOND_NS)
        connector.connect_timeout_s = 100
        attempt = asyncio.create_task(connector.connection())
        await eventually(lambda: server.received if second == HOST else connector._opening)
        monkeypatch.setattr(loop, "time", lambda: real_time() + 101)
        with pytest.raises(expected):
            await attempt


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
