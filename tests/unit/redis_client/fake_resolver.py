"""A fake of the system's name resolver."""

import socket
import threading


class FakeResolver:
    """Replaces the system resolver. It replies, fails, or hangs until `may_reply` is set."""

    def __init__(self) -> None:
        self.addresses = ["10.0.0.1"]
        self.error: OSError | None = None
        self.lookup_count = 0
        self._count_lock = threading.Lock()
        self.may_reply = threading.Event()
        self.may_reply.set()

    def getaddrinfo(self, host: str, port: int, *, type: int = 0, flags: int = 0) -> list[object]:  # noqa: A002
        """Imitate `socket.getaddrinfo`."""
        if host[0].isdigit():
            return [(socket.AF_INET, type, 6, "", (host, port))]
        if flags & socket.AI_NUMERICHOST:
            raise socket.gaierror(socket.EAI_NONAME, host)
        with self._count_lock:
            self.lookup_count += 1
        self.may_reply.wait()  # the fixture sets it at the end of the test
        if self.error:
            raise self.error
        return [(socket.AF_INET, type, 6, "", (address, port)) for address in self.addresses]
