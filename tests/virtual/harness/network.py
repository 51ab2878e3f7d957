"""Real Redis servers with a virtual clock, and the sockets through which the machines reach them.

A server has an address from a range that is reserved for documentation. No packet is sent there: the
connection goes to the server's Unix socket.
"""

import asyncio
import errno
import fcntl
import itertools
import os
import socket
import struct
import termios
from contextlib import suppress
from socket import socket as real_socket

from tests.support.redis_servers import RedisServers
from tests.virtual.harness.loop import CURRENT_PROCESS
from tests.virtual.harness.process import wait_readable
from tests.virtual.harness.users import UIDS

PORT = 7380
TIME_COMMAND = ("HMGET", "virtual-clock", "s", "us")
"""What agents and scripts send instead of TIME. Its reply has the same form."""
LARGE_REPLY_BYTES = 16_384
"""A server may write a larger reply in several parts."""
SO_PEERGROUPS = 59
CLIENT_ADDRESS_PREFIX = b"\0virtual-client "
_client_numbers = itertools.count()


class RedisServer:
    """One server of the quorum."""

    def __init__(self, cluster, servers: RedisServers, index: int) -> None:
        self.address = f"192.0.2.{11 + index}", PORT
        self.url = f"redis://{self.address[0]}:{PORT}/0"
        self.path = servers.urls[index].removeprefix("unix://")
        self._cluster, self._servers, self._index = cluster, servers, index
        self._control = None
        self._clock_us = 0
        self._other_databases: set[int] = set()
        self._connect()

    def url_of_database(self, database: int) -> str:
        """Return the URL of another database, which gets the virtual clock from now on."""
        self._other_databases.add(database)
        return f"{self.url.removesuffix('/0')}/{database}"

    @property
    def accepts_clients(self) -> bool:
        """Whether the server runs, and has a free client slot."""
        if not self._control:
            return False
        max_clients = int(self.execute("CONFIG", "GET", "maxclients").split()[-1])
        return self.execute("CLIENT", "LIST").count(" name=") < max_clients

    @property
    def is_empty(self) -> bool:
        return int(self.execute("DBSIZE").removeprefix(":")) <= 1  # the virtual clock is one key

    def kill(self) -> None:
        """Kill the server, so that connections are refused."""
        self._servers.kill(self._index)
        self.close()

    def start(self, *, keep_data: bool = False) -> None:
        """Start or restart the server, empty or with the data of the last `save`."""
        self.kill()
        self._servers.restart(self._index, keep_data=keep_data)
        self._connect()

    def save(self) -> None:
        self.execute("SAVE")

    def execute(self, *command: str) -> str:
        """Run a command that has a short reply, and return that in Redis's wire format."""
        words = [word.encode() for word in command]
        self._clock_us = 0  # the command may delete the clock
        request = b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
        return self._exchange(request).decode()

    def _connect(self) -> None:
        # This connection stays open, so it also works on a server that has no client slot left.
        self._control, self._clock_us = real_socket(socket.AF_UNIX), 0
        self._control.connect(self.path)

    def _exchange(self, request: bytes) -> bytes:
        self._control.sendall(request)
        return self._control.recv(65_536)

    def set_clock(self) -> None:
        """Store the virtual time where the scripts read it."""
        now_us = self._cluster.wall_ns() // 1000
        if self._control and now_us != self._clock_us:
            self._clock_us = now_us
            self._exchange(b"HSET virtual-clock s %d us %d\r\n" % divmod(now_us, 10**6))
            for database in self._other_databases:
                self._exchange(b"COPY virtual-clock virtual-clock DB %d REPLACE\r\n" % database)

    def wait_until_idle(self, sock: real_socket) -> None:
        """Wait, in real time, until the server has replied to all that it got through a socket."""
        is_read = False
        while self._control and not is_read:
            is_read = fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)) == bytes(4)
            # Redis writes all replies before it polls again, so this one follows those to earlier requests.
            self._exchange(b"PING\r\n")

    def close(self) -> None:
        if self._control:
            self._control.close()
            self._control = None


class VirtualSocket(real_socket):
    """A process's socket. It blocks in virtual time, and holds its data back while its link is cut."""

    server: RedisServer | None = None
    is_abandoned = False
    """Whether its process was killed."""
    _unsent = b""

    def __init__(self, *arguments, **options) -> None:
        super().__init__(*arguments, **options)
        self._process = CURRENT_PROCESS.get()
        if self._process:
            self._process.sockets.add(self)
            self._process.loop.sockets[self.fileno()] = self

    @property
    def is_cut(self) -> bool:
        return self.server is not None and not self._process.machine.reaches(self.server)

    def connect(self, address) -> None:
        assert self.family == socket.AF_UNIX, f"{address} is outside the virtual network"
        if self._process and not self.getsockname():
            # The kernel knows only the one real process. So the client's address names the virtual one.
            numbers = os.getpid(), next(_client_numbers), self._process.pid
            self.bind(CLIENT_ADDRESS_PREFIX + b"%d %d %d" % numbers)
        super().connect(address)

    def getsockopt(self, level, option, *arguments):
        """Give a server the credentials of the virtual client, also if that has ended meanwhile."""
        if level == socket.SOL_SOCKET and option in (socket.SO_PEERCRED, SO_PEERGROUPS):
            address = self.getpeername()
            if isinstance(address, bytes) and address.startswith(CLIENT_ADDRESS_PREFIX):
                client = self._process.loop.processes[int(address.split()[-1])]
                uid = gid = UIDS[client.user]
                return struct.pack("iII", client.pid, uid, gid) if option == socket.SO_PEERCRED else b""
        return super().getsockopt(level, option, *arguments)

    async def connect_to_server(self, address: tuple[str, int]) -> None:
        """Connect to the Unix socket of the server that has this address."""
        servers = {server.address: server for server in self._process.machine.cluster.servers}
        self.server = (servers | self._process.machine.routes).get(address)
        while self.is_cut:  # noqa: ASYNC110 - as the kernel does
            await asyncio.sleep(1)
        with real_socket(socket.AF_UNIX) as connection:
            if self.server is None or connection.connect_ex(self.server.path):
                raise OSError(errno.ECONNREFUSED, f"Connect call failed {address}")
            os.dup2(connection.fileno(), self.fileno(), inheritable=False)
        self.setblocking(False)
        self.server.wait_until_idle(self)

    def setsockopt(self, level, *arguments) -> None:
        if not (self.server and level == socket.IPPROTO_TCP):
            super().setsockopt(level, *arguments)

    def send(self, data, flags=0) -> int:
        if self.server is None:
            return super().send(data, flags)
        if self.is_cut:
            self._unsent += data
            return len(data)
        self.server.set_clock()
        count = super().send(data, flags)
        self.server.wait_until_idle(self)
        return count

    def sendmsg(self, buffers, *_) -> int:
        return self.send(b"".join(buffers))

    def retransmit(self) -> None:
        """Deliver what was sent while the link was cut."""
        with suppress(OSError):  # either end has closed the connection meanwhile
            while self._unsent and not self.is_cut:
                self._unsent = self._unsent[self.send(self._unsent) :]

    def recv(self, size, flags=0) -> bytes:
        may_block = self._process and self.gettimeout() != 0 and not flags & socket.MSG_DONTWAIT
        if may_block and not wait_readable(self.fileno(), self.gettimeout()):
            raise TimeoutError("timed out")
        data = super().recv(size, flags)
        if self.server and len(data) >= LARGE_REPLY_BYTES:
            self.server.wait_until_idle(self)
        return data
