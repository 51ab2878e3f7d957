"""Three Redis servers that agents reach with TLS and a password."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.integration.tls_servers import tls_options
from tests.support.certificates import Authority
from tests.support.ports import free_port
from tests.support.redis_servers import RedisServers

SERVERS = 3
USER, PASSWORD = "agent", "password"


class TlsQuorum:
    """The servers and their certificate authority. Each also has a Unix socket that needs no password."""

    def __init__(self, directory: Path) -> None:
        """Create the certificates and the password file, without starting the servers."""
        authority = Authority(directory)
        self.ca_file = authority.ca_file
        self.ports = [free_port() for _ in range(SERVERS)]
        self._password_file = directory / "password"
        self._password_file.touch(0o600)
        self._password_file.write_text(PASSWORD)
        pair = authority.issue("server")
        user = ("--user", USER, "on", f">{PASSWORD}", "~*", "&*", "+@all")
        self.servers = [
            RedisServers(directory / str(port), 1, options=[*tls_options(port, pair, self.ca_file), *user])
            for port in self.ports
        ]

    def settings(self, *, system_trust: bool = False) -> str:
        """Return an agent's settings for `[quorum]`. With `system_trust`, they name no CA file."""
        credentials = f'username = "{USER}"\npassword_file = "{self._password_file}"\n'
        return credentials if system_trust else f'{credentials}tls = {{ca_file = "{self.ca_file}"}}\n'

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Suspend all servers during the block."""
        for server in self.servers:
            server.hang(0)
        yield
        for server in self.servers:
            server.resume(0)

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Kill all servers, and start them without data after the block."""
        for server in self.servers:
            server.kill(0)
        yield
        # All at once, since each start waits until the server is ready.
        with ThreadPoolExecutor(SERVERS) as pool:
            list(pool.map(RedisServers.start, self.servers))


def tls_url(port: int) -> str:
    """Return the URL of a TLS server, or of a proxy to it, on this loopback port."""
    return f"rediss://127.0.0.1:{port}"


@contextmanager
def tls_quorum(directory: Path) -> Iterator[TlsQuorum]:
    """Run the servers during the block."""
    quorum = TlsQuorum(directory)
    with ExitStack() as stack:
        for server in quorum.servers:
            stack.enter_context(server)
        yield quorum
