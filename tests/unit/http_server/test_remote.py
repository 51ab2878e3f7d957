"""The read-only TCP API: separate limits, and one expensive response at a time."""

import asyncio
import socket
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from leader.base.snapshot import ClusterStatusView
from leader.errors import ConfigurationError
from leader.http_server import binding, listener
from leader.http_server.binding import TcpListener, bind_socket
from leader.http_server.limits import TCP_LIMITS, ClientId, HttpServerLimits, identify_client
from tests.support.polling import eventually
from tests.support.ports import free_port
from tests.unit.api.fakes import FakeSource, fake_server
from tests.unit.api.talking import REQUEST_TIMEOUT_S, get, request
from tests.unit.http_server.idle_clients import IDLE_MS, NEVER_MS, advance_loop_clock, open_idle_connections

CLOSE = "Connection: close\r\n"
TCP_REPAIR = 19
"""A Linux socket option for which Python has no constant."""


class StatusCountingSource(FakeSource):
    """Counts status requests, in total and per event loop iteration."""

    in_this_iteration = 0
    max_per_iteration = 0
    total = 0

    def view(self) -> ClusterStatusView:
        if self.in_this_iteration == 0:
            asyncio.get_running_loop().call_soon(self._next_round)
        self.in_this_iteration += 1
        self.total += 1
        self.max_per_iteration = max(self.max_per_iteration, self.in_this_iteration)
        return super().view()

    def _next_round(self) -> None:
        self.in_this_iteration = 0


@asynccontextmanager
async def served(path: Path, source: FakeSource, limits: HttpServerLimits = TCP_LIMITS) -> AsyncIterator[int]:
    """Serve on a Unix socket and on TCP, and yield the port."""
    listening, port = bind_socket(path), free_port()
    tcp_listener, server = TcpListener.open(f"127.0.0.1:{port}"), fake_server(source)
    assert tcp_listener.listening is not None
    server.serve(listening)
    server.serve_remotely(tcp_listener.listening, limits)
    try:
        yield port
    finally:
        await server.close()
        tcp_listener.close()
        listening.close()


async def ask(port: int, target: str, method: str = "GET") -> bytes:
    """Send a request over TCP and return the whole response."""
    async with asyncio.timeout(REQUEST_TIMEOUT_S):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(request(target, method, CLOSE))
        answer = await reader.read()
        writer.close()
        return answer


async def test_tcp_status_requests_are_served_one_per_loop_iteration(path: Path) -> None:
    """The agent's own work runs in between, so remote clients cannot delay a renewal."""
    source = StatusCountingSource()
    async with served(path, source, HttpServerLimits(waiting=40)) as port:
        answers = await asyncio.gather(*(ask(port, "/v1/status") for _ in range(30)))
    assert all(answer.startswith(b"HTTP/1.1 200 OK") for answer in answers)
    assert (source.total, source.max_per_iteration) == (30, 1)


async def test_tcp_subscribers_do_not_use_unix_socket_stream_slots(path: Path) -> None:
    """A job's guard still finds a slot when remote clients fill all TCP streams."""
    source = FakeSource()
    async with asyncio.timeout(REQUEST_TIMEOUT_S), served(path, source, HttpServerLimits(streams=2)) as port:
        subscribers = [await asyncio.open_connection("127.0.0.1", port) for _ in range(2)]
        for reader, writer in subscribers:
            writer.write(request("/v1/events"))
            await reader.readuntil(b"snapshot")
        assert (await ask(port, "/v1/events")).startswith(b"HTTP/1.1 503")
        reader, writer = await asyncio.open_unix_connection(path)
        writer.write(request("/v1/elections/default/guard"))
        await reader.readuntil(b"guarding")
        assert len(source.guards["default"]) == 1
        for _, each in [*subscribers, (reader, writer)]:
            each.close()
        await eventually(lambda: not source.listeners)


async def test_guards_claims_and_changes_are_refused_over_tcp(path: Path) -> None:
    """The error says that they need the Unix socket."""
    source = FakeSource()
    async with served(path, source) as port:
        for method, target, status in (
            ("GET", "/v1/elections/default/guard", b"403"),
            ("HEAD", "/v1/elections/nope/guard", b"403"),
            ("POST", "/v1/jobs/report/claim", b"405"),
            ("PUT", "/leader", b"405"),
        ):
            answer = await ask(port, target, method)
            assert answer.startswith(b"HTTP/1.1 " + status), target
            assert method == "HEAD" or b"Unix socket only" in answer
        assert (await ask(port, "/metrics")).startswith(b"HTTP/1.1 200 OK")
        assert (await ask(port, "/nope")).startswith(b"HTTP/1.1 404")
    assert source.wishes == []
    assert not source.guards


async def test_full_tcp_port_evicts_idle_clients_without_affecting_unix_socket(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A probe is served as soon as one connection has been idle for too long."""
    limits = HttpServerLimits(connections=3, evictable_ms=IDLE_MS, idle_ms=NEVER_MS)
    async with asyncio.timeout(REQUEST_TIMEOUT_S), served(path, FakeSource(), limits) as port:
        silent = await open_idle_connections(lambda: asyncio.open_connection("127.0.0.1", port), 3)
        assert (await get(path, "/leader")).startswith(b"HTTP/1.1 200 OK")
        advance_loop_clock(monkeypatch, IDLE_MS)
        assert (await ask(port, "/leader")).startswith(b"HTTP/1.1 200 OK")
        for _, writer in silent:
            writer.close()


def test_tcp_listener_survives_exec_and_rebind_to_same_address() -> None:
    """The next process inherits the same socket. Only a new address needs a new one."""
    address = f"127.0.0.1:{free_port()}"
    tcp_listener = TcpListener.open(address)
    assert tcp_listener.rebind(address, 0) is tcp_listener
    again = TcpListener.inherited(tcp_listener.export_for_exec())
    assert again.address == address
    assert again.listening is not None
    assert tcp_listener.listening is not None
    assert again.listening.getsockname() == tcp_listener.listening.getsockname()
    tcp_listener.listening.detach()
    again.close()
    assert TcpListener.open("") == TcpListener.inherited("") == TcpListener()


def test_tcp_listener_rebinds_to_new_address_on_same_port() -> None:
    """Both sockets stay open until the process is replaced, and no other listener gets the port."""
    port = free_port()
    tcp_listener, other = TcpListener.open(f"127.0.0.1:{port}"), TcpListener.open(f"127.0.0.1:{free_port()}")
    moved = tcp_listener.rebind(f"0.0.0.0:{port}", REQUEST_TIMEOUT_S)
    try:
        assert moved.listening is not None
        tcp_listener.close()
        socket.create_connection(("127.0.0.1", port), REQUEST_TIMEOUT_S).close()
        with pytest.raises(ConfigurationError, match="Address already in use"):
            other.rebind(f"127.0.0.1:{port}", REQUEST_TIMEOUT_S)
    finally:
        moved.close()
        other.close()


@pytest.mark.parametrize("address", ["192.0.2.1:80", "no-such-host.invalid:80"])
def test_listening_on_non_local_address_fails_with_remedy(address: str) -> None:
    """The error names the address."""
    with pytest.raises(ConfigurationError, match=f"cannot listen at {address} .*set \\[api\\] listen"):
        TcpListener.open(address)


def test_rebind_times_out_on_hung_resolver(monkeypatch: pytest.MonkeyPatch) -> None:
    """No lease is renewed during a rebind. The old socket stays open; IP addresses skip the resolver."""
    unblocked, system = threading.Event(), socket.getaddrinfo

    def hang(host: str, port: int, *, type: int, flags: int) -> object:  # noqa: A002 - as the system's
        if not flags & socket.AI_NUMERICHOST:
            unblocked.wait()
        return system(host, port, type=type, flags=flags)

    monkeypatch.setattr(socket, "getaddrinfo", hang)
    tcp_listener = TcpListener.open(f"127.0.0.1:{free_port()}")
    try:
        with pytest.raises(ConfigurationError, match="no address of localhost was found"):
            tcp_listener.rebind(f"localhost:{free_port()}", 0.01)
        assert tcp_listener.listening is not None
        assert tcp_listener.listening.fileno() >= 0
    finally:
        unblocked.set()
        tcp_listener.close()


def test_resolver_timeout_raises_configuration_error(monkeypatch: pytest.MonkeyPatch) -> None:
    """This also applies at startup, where only the system's timeout limits the lookup."""

    def give_up(*_: object, flags: int, **__: object) -> None:
        raise socket.gaierror if flags & socket.AI_NUMERICHOST else TimeoutError(110, "Connection timed out")

    monkeypatch.setattr(socket, "getaddrinfo", give_up)
    with pytest.raises(ConfigurationError, match="cannot listen at localhost:80 "):
        TcpListener.open("localhost:80")


def test_listening_on_port_in_use_fails() -> None:
    """Two agents on one machine need two ports."""
    with socket.create_server(("127.0.0.1", 0)) as other:
        address = f"127.0.0.1:{other.getsockname()[1]}"
        with pytest.raises(ConfigurationError, match="Address already in use"):
            TcpListener.open(address)


@pytest.mark.needs("root", "CAP_NET_ADMIN")
@pytest.mark.parametrize("says", [b"", b"GET /v1/events HTTP/1.1\r\nHost: leader\r\n\r\n"])
async def test_tcp_keepalive_closes_connection_of_vanished_client(
    path: Path, monkeypatch: pytest.MonkeyPatch, says: bytes
) -> None:
    """The server sends nothing while nothing changes, so only keepalive probes detect the loss."""
    for name in ("KEEPALIVE_TIMEOUT_S", "PROBE_S"):
        monkeypatch.setattr(binding, name, 1)
    accepted: list[socket.socket] = []

    def record_client(client: socket.socket, address: object) -> ClientId:
        accepted.append(client)
        return identify_client(client, address)

    monkeypatch.setattr(listener, "identify_client", record_client)
    source, limits = FakeSource(), HttpServerLimits(streams=1, idle_ms=NEVER_MS)
    async with asyncio.timeout(REQUEST_TIMEOUT_S), served(path, source, limits) as port:
        client = socket.create_connection(("127.0.0.1", port))
        client.sendall(says)
        await eventually(lambda: len(accepted) == 1 and len(source.listeners) == bool(says))
        client.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)  # in repair mode, close sends no FIN or RST
        client.close()
        await eventually(lambda: accepted[0].fileno() == -1 and not source.listeners)
