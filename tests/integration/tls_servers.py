"""Real Redis servers with TLS and test certificates."""

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.integration.instances_on_servers import servers
from tests.support.ports import free_port


def tls_options(port: int, pair: Sequence[Path], trusts: Path, clients: str = "no") -> list[str]:
    """Return the server options for TLS: port, certificate and key, trusted CA and client authentication."""
    cert, key = pair
    return [
        *("--tls-port", str(port), "--bind", "127.0.0.1", "--tls-auth-clients", clients),
        *("--tls-cert-file", str(cert), "--tls-key-file", str(key), "--tls-ca-cert-file", str(trusts)),
    ]


@contextlib.contextmanager
def tls_server(pair: Sequence[Path], trusts: Path, clients: str = "no") -> Iterator[int]:
    """Run a Redis server, and yield its TLS port."""
    port = free_port()
    with servers("redis", options=tls_options(port, pair, trusts, clients)):
        yield port
