"""Where the agent listens: a Unix socket that no second agent takes from it, and on TCP if wanted.

Abstract sockets have no permissions, so it is a file. The caller holds a lock on it: of two agents that
start at once, each would find nobody listening.
"""

import contextlib
import os
import socket
import stat
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Self

from leader.errors import AlreadyRunning, ConfigurationError, Refused
from leader.paths import LONGEST_SOCKET_PATH
from leader.server.peers import group_id
from leader.threads import start_deaf

BACKLOG = 4096
"""With 100, of a thousand clients at once nine hundred are turned away; the kernel's own limit counts too."""

DIRECTORY_MODE = 0o755
SOCKET_MODE = 0o666


def make_place(path: Path) -> None:
    """See that the socket's directory is there, open to everybody if it is made.

    Raises:
        Refused: the system does not allow it.
    """
    try:
        make_directory(path.parent)
    except OSError as error:
        raise cannot_listen(path, error) from error


def bind_socket(path: str | os.PathLike[str], mode: int = SOCKET_MODE, group: str = "") -> socket.socket:
    """A listening Unix socket at that path, with that mode whatever the umask, and of that group.

    It is made beside its place and moved there when it listens, so that no client ever finds it half
    done; a socket that nobody listens at is replaced.

    Raises:
        ConfigurationError: the path is too long for a socket.
        AlreadyRunning: somebody listens there.
        Refused: there is something else, or the system does not allow it.
    """
    target = Path(path)
    beside = target.with_name(".new")
    check_length(target, beside)
    try:
        make_directory(target.parent)
        make_way(target)
        return listen(beside, target, mode, group)
    except OSError as error:
        raise cannot_listen(target, error) from error


def cannot_listen(target: Path, error: OSError) -> Refused:
    """What the system did not allow, and what to do."""
    return Refused(
        f"the agent cannot listen at {target}: {error.strerror or error}; "
        "give this user the directory, or name another socket with --socket or LEADER_SOCKET"
    )


def remove_socket(path: str | os.PathLike[str]) -> None:
    """Take the socket's file away at a clean end, so that clients are told that there is no agent."""
    Path(path).unlink(missing_ok=True)


def check_length(target: Path, beside: Path) -> None:
    """Refuse a path that the kernel would refuse, with the limit in the sentence."""
    longest = max(len(os.fsencode(target)), len(os.fsencode(beside)))
    if longest > LONGEST_SOCKET_PATH:
        raise ConfigurationError(
            f"the socket's path {target} is {longest} bytes long and may have {LONGEST_SOCKET_PATH}: "
            "name a shorter one with --socket or LEADER_SOCKET"
        )


def make_directory(directory: Path) -> None:
    """Make what is missing of a directory, open to everybody whatever the umask."""
    if directory.is_dir():
        return
    make_directory(directory.parent)
    directory.mkdir(exist_ok=True)
    directory.chmod(DIRECTORY_MODE)


def make_way(target: Path) -> None:
    """See that nothing of value stands where the socket goes."""
    try:
        kind = target.lstat().st_mode
    except FileNotFoundError:
        return
    if not stat.S_ISSOCK(kind):
        raise Refused(
            f"{target} exists and is not a socket: move it away, or name another socket with --socket"
        )
    if is_listening(target):
        raise AlreadyRunning(f"another agent listens at {target}: stop it, or give this one another --socket")


def is_listening(target: Path) -> bool:
    """Whether a process still has that socket open; a full backlog is a process too."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(0)
        try:
            probe.connect(str(target))
        except BlockingIOError:
            return True
        except (ConnectionRefusedError, FileNotFoundError):
            return False
    return True


@contextlib.contextmanager
def _made_with(mode: int) -> Iterator[None]:
    """What is made meanwhile has this mode at once: set later, by name, a link could lead it elsewhere."""
    before = os.umask(~mode & 0o777)
    try:
        yield
    finally:
        os.umask(before)


def set_rights(path: Path, mode: int, group: str) -> None:
    """Let the mode and the group say who may ask; the group if it is there and this user can give it away.

    Raises:
        OSError: there is no such file, or it is not ours.
    """
    give(path, group)
    path.chmod(mode)


def give(path: Path, group: str) -> None:
    """Let that group have the file, if it is there and this user can give it away."""
    number = group_id(group)
    if number is not None:
        with contextlib.suppress(PermissionError):
            os.lchown(path, -1, number)


def listen(beside: Path, target: Path, mode: int, group: str) -> socket.socket:
    """A socket that listens, moved to its place when it does."""
    beside.unlink(missing_ok=True)
    listening = socket.socket(socket.AF_UNIX)
    try:
        with _made_with(mode):
            listening.bind(str(beside))
        give(beside, group)
        listening.listen(BACKLOG)
        beside.rename(target)
    except OSError:
        listening.close()
        raise
    return listening


# The address of `[api] listen`.

ALL_ADDRESSES = "::"

VANISHED_S = 30
"""How long a follower's machine may be silent before it is asked for a sign of life; and how long it may owe
one, or the receipt of what it was sent, until it counts as gone."""
PROBE_S = 10

Found = Sequence[tuple[socket.AddressFamily, socket.SocketKind, int, str, Any]]


@dataclass(frozen=True, slots=True)
class Door:
    """A socket that listens at an address of `[api] listen`; none where that is empty."""

    address: str = ""
    listening: socket.socket | None = None

    @classmethod
    def opened(cls, address: str, patience_s: float | None = None) -> Self:
        """A door that listens there; None waits for the host's address as long as the system does.

        Raises:
            ConfigurationError: the system does not allow it; another program has the port, say.
        """
        return cls(address, bind_tcp(address, patience_s)) if address else cls()

    def moved(self, address: str, patience_s: float) -> "Door":
        """This door if that is its address, else another one; this one stays open.

        Raises:
            ConfigurationError: the system does not allow it, or does not know the host's address in time.
        """
        if address == self.address:
            return self
        if self.listening is None or address.rpartition(":")[2] != self.address.rpartition(":")[2]:
            return Door.opened(address, patience_s)
        self.listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        return Door(address, bind_tcp(address, patience_s, shares_port=True))

    def close(self) -> None:
        """Listen no more."""
        if self.listening is not None:
            self.listening.close()

    # For the process that takes this one's place.

    def handed_on(self) -> str:
        """What `inherited` understands, with the socket open in what is executed next."""
        if self.listening is None:
            return ""
        os.set_inheritable(self.listening.fileno(), True)
        return f"{self.listening.fileno()} {self.address}"

    @classmethod
    def inherited(cls, text: str) -> Self:
        """The door that the process before has handed on."""
        if not text:
            return cls()
        descriptor, _, address = text.partition(" ")
        os.set_inheritable(int(descriptor), False)
        return cls(address, socket.socket(fileno=int(descriptor)))


def bind_tcp(address: str, patience_s: float | None = None, *, shares_port: bool = False) -> socket.socket:
    """A TCP socket that listens at `host:port`; the host may be a name, or an IPv6 address in brackets.

    `shares_port`: another socket of this user may have the port, if that allows it, too. Source: socket(7).

    Raises:
        ConfigurationError: the system does not allow it.
    """
    host, _, port = address.rpartition(":")
    host = host.removeprefix("[").removesuffix("]")
    try:
        family, kind, protocol, _, where = look_up(host, int(port), patience_s)[0]
        with contextlib.ExitStack() as undo:
            listening = undo.enter_context(socket.socket(family, kind, protocol))
            listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, int(shares_port))
            if family is socket.AF_INET6:
                listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, int(host != ALL_ADDRESSES))
            notice_who_vanishes(listening)
            listening.bind(where)
            listening.listen(BACKLOG)
            undo.pop_all()
    except OSError as error:
        raise ConfigurationError(
            f"the agent cannot listen at {address} ({error.strerror or error}): "
            "set [api] listen to an address of this machine whose port is free"
        ) from error
    return listening


def look_up(host: str, port: int, patience_s: float | None) -> Found:
    """What `getaddrinfo` finds to listen at; a name is looked up aside, since a resolver may hang.

    Raises:
        OSError: there is no such host, or nobody says so in time.
    """
    ask = partial(socket.getaddrinfo, host, port, type=socket.SOCK_STREAM)
    with contextlib.suppress(socket.gaierror):
        return ask(flags=socket.AI_PASSIVE | socket.AI_NUMERICHOST)
    found: Future[Found] = Future()

    def answer() -> None:
        try:
            found.set_result(ask(flags=socket.AI_PASSIVE))
        except OSError as error:
            found.set_exception(error)

    start_deaf(threading.Thread(target=answer, name=f"resolve {host}", daemon=True))
    try:
        return found.result(patience_s)
    except TimeoutError:
        raise TimeoutError(f"no address of {host} was found in time") from None


def notice_who_vanishes(listening: socket.socket) -> None:
    """Have the kernel end connections of machines that left without a word; those accepted here inherit it.

    Where nothing changes, nothing is sent to who follows the changes, so nobody else would ever notice.
    """
    listening.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in (
        (socket.TCP_KEEPIDLE, VANISHED_S),
        (socket.TCP_KEEPINTVL, PROBE_S),
        (socket.TCP_KEEPCNT, VANISHED_S // PROBE_S),
        (socket.TCP_USER_TIMEOUT, VANISHED_S * 1000),
    ):
        listening.setsockopt(socket.IPPROTO_TCP, option, value)
