"""Local port reservation and HTTP requests for test servers."""

import socket
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from http.client import HTTPConnection, IncompleteRead
from socketserver import TCPServer
from typing import NamedTuple
from urllib.parse import urlsplit

HTTP_TIMEOUT_S = 10.0


class FetchResponse(NamedTuple):
    """An HTTP response."""

    status: int
    headers: dict[str, str]
    body: bytes


def free_port(host: str = "127.0.0.1", port: int = 0) -> int:
    """Reserve a local port, by default any free one, for the lifetime of this process.

    A bound socket that does not listen keeps the kernel from assigning the port to other servers or outgoing
    connections. A server that sets SO_REUSEADDR can still bind it explicitly.

    Raises:
        OSError: the port is in use.
    """
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as keeper:
        keeper.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        keeper.bind((host, port))
        number = int(keeper.getsockname()[1])
        keeper.detach()
    return number


def reserve_ports(urls: Iterable[str]) -> None:
    """Reserve these servers' ports, so that they stay available before startup and during downtime."""
    for url in urls:
        if port := urlsplit(url).port:
            free_port(port=port)


def fetch(
    port: int, path: str, method: str = "GET", *, host: str = "127.0.0.1", body: bytes | None = None
) -> FetchResponse:
    """Send one request on a new connection.

    Raises:
        OSError: the server is unreachable, or has closed the connection during its response.
    """
    connection = HTTPConnection(host, port, timeout=HTTP_TIMEOUT_S)
    try:
        connection.request(method, path, body, {"Connection": "close"})
        response = connection.getresponse()
        return FetchResponse(response.status, dict(response.headers), response.read())
    except IncompleteRead as error:
        raise ConnectionError("the response is incomplete") from error
    finally:
        connection.close()


@contextmanager
def serving(server: TCPServer) -> Iterator[int]:
    """Run a server in a thread, and yield its port."""
    with server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
            thread.join()
