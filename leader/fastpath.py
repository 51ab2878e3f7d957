"""The `leader is-leader` command, and the socket and HTTP code that all clients share.

The command runs before every cron job, so this module imports only `_socket` and modules that Python has
already loaded; a test enforces that. It prints nothing for exit codes 0 and 1, because cron mails all output.
Rule R6 in `leader/protocol/__init__.py` defines how long a response is valid.
"""

import _socket
import posix
import sys
from _socket import SO_SNDTIMEO, SOL_SOCKET
from os import environ
from time import sleep

from leader.clock import MILLISECOND_NS, SECOND_NS, now_ns
from leader.paths import LONGEST_SOCKET_PATH, choose_client_socket, is_there

LEADS, LEADS_NOT, WRONG, UNKNOWN = 0, 1, 2, 3
LEADING, NOT_THERE, NOT_LEADING = 200, 404, 503
DEFAULT_TIMEOUT_MS = 1000
LONGEST_ANSWER = 65536
HELP = ("--help", "-h")
WITH_VALUE = ("--for", "--timeout", "--socket")


class Usage(Exception):
    """The command-line arguments are invalid."""


class Unknown(Exception):
    """It could not be determined whether this node leads."""


class Outdated(Unknown):
    """The lease in a positive response expired before the response was read."""


def is_leader(arguments: list[str]) -> int | None:
    """Run `leader is-leader` and return its exit code, or None if the full CLI must show help."""
    try:
        options = parse(arguments)
        if options is None:
            return None
        code, words = answer(options)
    except Usage as wrong:
        return complain(WRONG, str(wrong))
    except Unknown as unknown:
        return complain(UNKNOWN, f"unknown: {unknown}")
    if options["--verbose"]:
        say(1, sys.stdout, words)
    return code


def answer(options: "dict[str, str | None]") -> tuple[int, str]:
    """Query the agent and return exit code 0 or 1 with the message for `--verbose`.

    Raises:
        ArgumentError: a value is invalid, or the election does not exist.
        LeadershipUnknownError: the leadership could not be determined.
    """
    path = choose_client_socket(environ, options["--socket"])
    timeout_ms = milliseconds(options, "--timeout", DEFAULT_TIMEOUT_MS)
    for_ms = milliseconds(options, "--for", 0)
    election = options["ELECTION"] or "default"
    deadline_ns = now_ns() + timeout_ms * MILLISECOND_NS
    try:
        return judge(election, *ask(path, election, deadline_ns), for_ms)
    except Outdated:  # the agent may have been restarting, and responds promptly now
        if now_ns() >= deadline_ns:
            raise
    return judge(election, *ask(path, election, deadline_ns), for_ms)


def complain(code: int, words: str) -> int:
    """Print the message to standard error and return `code`."""
    say(2, sys.stderr, f"leader is-leader: {words}")
    return code


def parse(arguments: list[str]) -> "dict[str, str | None] | None":
    """Parse the arguments into values keyed by option name or ELECTION; return None for `--help`.

    Raises:
        ArgumentError: an option or a value is not known.
    """
    options: dict[str, str | None] = dict.fromkeys((*WITH_VALUE, "--verbose", "ELECTION"))
    left = list(arguments)
    only_names = False
    while left:
        word = left.pop(0)
        name, equals, value = word.partition("=")
        if only_names or word == "-" or not word.startswith("-"):
            take_election(options, word)
        elif word in HELP:
            return None
        elif word == "--":
            only_names = True
        elif word in ("--verbose", "-v"):
            options["--verbose"] = "yes"
        elif name in WITH_VALUE:
            options[name] = value if equals else next_word(name, left)
        else:
            raise Usage(f"there is no option {word!r}: there are --for, --timeout, --socket and --verbose")
    return options


def take_election(options: "dict[str, str | None]", word: str) -> None:
    """Store the election argument, rejecting an invalid name or a second election."""
    if options["ELECTION"] is not None:
        raise Usage(f"one election at a time: leave out {word!r} or {options['ELECTION']!r}")
    if not word or not word.isprintable():
        raise Usage(f"{word!r} cannot be the name of an election: name one of those in the configuration")
    options["ELECTION"] = word


def next_word(name: str, left: list[str]) -> str:
    """Remove and return the value that follows an option."""
    if not left:
        raise Usage(f"{name} needs a value, as in {name} {'PATH' if name == '--socket' else '5s'}")
    return left.pop(0)


def milliseconds(options: "dict[str, str | None]", name: str, default_ms: int) -> int:
    """Return a duration option in milliseconds, importing the parser only if the option was given."""
    text = options[name]
    if text is None:
        return default_ms
    from leader.durations import parse_duration_ms  # noqa: PLC0415 - most callers give none

    try:
        return parse_duration_ms(text)
    except ValueError as error:
        raise Usage(f"{name}: {error}") from None


def ask(path: str, election: str, deadline_ns: int) -> tuple[int, dict[str, str], int]:
    """Request the leadership state; return the status, the headers and the time just before sending.

    Raises:
        LeadershipUnknownError: no complete response arrived before the deadline.
    """
    request = build_request("HEAD", f"/v1/elections/{quote(election)}/leader")
    try:
        sock = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
    except OSError as error:
        told = f"no open file is left here ({error.strerror}): raise `ulimit -n`, or try again later"
        raise Unknown(told) from None
    try:
        connect(sock, path, deadline_ns)
        sent_ns = now_ns()
        sock.settimeout(patience_s(deadline_ns))
        sock.sendall(request)
        received = receive(sock, deadline_ns)
    except OSError as error:
        raise Unknown(why_not(path, error)) from None
    finally:
        sock.close()
    try:
        return *parse_response(received)[:2], sent_ns
    except ValueError:
        raise Unknown(
            f"the process at {path} is not a leader agent: check --socket and LEADER_SOCKET"
        ) from None


def receive(sock: _socket.socket, deadline_ns: int) -> bytes:
    """Read at least to the end of the headers, since partial headers could hold truncated numbers."""
    answer = b""
    while b"\r\n\r\n" not in answer:
        sock.settimeout(patience_s(deadline_ns))
        more = sock.recv(LONGEST_ANSWER)
        if not more or len(answer) > LONGEST_ANSWER:
            raise ConnectionResetError
        answer += more
    return answer


def build_request(method: str, target: str, body: bytes | None = None) -> bytes:
    """Encode a request as HTTP/1.0, so that the agent sends no chunks and closes after its response."""
    headers = "" if body is None else f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
    return f"{method} {target} HTTP/1.0\r\nHost: leader\r\n{headers}\r\n".encode() + (body or b"")


def parse_response(data: bytes) -> tuple[int, dict[str, str], bytes]:
    """Split a response into its status, its headers with lower-case names, and the body received so far.

    Raises:
        ValueError: the data is not HTTP.
        ConnectionResetError: the headers are incomplete.
    """
    if not b"HTTP/1.".startswith(data[:7]):
        raise ValueError("the response is not HTTP")
    head, separator, body = data.partition(b"\r\n\r\n")
    if not separator:
        raise ConnectionResetError
    first, *lines = head.decode("latin-1").split("\r\n")
    _, status, *_ = first.split(" ")
    pairs = (line.partition(":") for line in lines)
    return int(status), {name.lower(): value.strip() for name, _, value in pairs}, body


def judge(election: str, status: int, headers: dict[str, str], sent_ns: int, for_ms: int) -> tuple[int, str]:
    """Return the exit code and message for a response, deducting the time since `sent_ns` from the lease.

    Raises:
        ArgumentError: there is no such election.
        LeadershipUnknownError: the response is stale or invalid.
    """
    if status == NOT_THERE and "leader-elections" in headers:
        there = headers["leader-elections"] or "none"
        raise Usage(f"there is no election {election!r} here; there is: {there}")
    remaining = headers.get("leader-remaining-ms", "")
    if status not in (LEADING, NOT_LEADING) or not remaining.isdecimal():
        raise Unknown(f"the agent responded with unexpected status {status}: see its log")
    node, holder = headers.get("leader-node", "this node"), headers.get("leader-holder", "")
    if status == NOT_LEADING:
        unknown = headers.get("leader-unknown")
        who = f"who does is unknown: {unknown}" if unknown else f"{holder or 'nobody'} does"
        return LEADS_NOT, f"{node} does not lead {election}; {who}"
    left_ns = int(remaining) * MILLISECOND_NS - (now_ns() - sent_ns)
    if left_ns <= 0:
        raise Outdated("the answer is too old: the lease may have expired; try again")
    left = f"for {left_ns // MILLISECOND_NS / 1000:.3f} s more at least"
    if left_ns < for_ms * MILLISECOND_NS:
        return LEADS_NOT, f"{node} leads {election}, but only {left}"
    return LEADS, f"{node} leads {election} with term {headers.get('leader-term', '?')}, {left}"


def say(descriptor: int, stream: object, words: str) -> None:
    """Write one unbuffered line, ignoring a closed or full stream."""
    if stream is None:
        return
    try:
        posix.write(descriptor, f"{words}\n".encode("utf-8", "backslashreplace"))
    except OSError:
        return


# Connection handling shared by all clients.

FIRST_PAUSE_S = 0.001
LONGEST_PAUSE_S = 0.02
LONGEST_WAIT_S = 3600.0
WORD_BYTES = 8 if sys.maxsize > 2**32 else 4
"""Size of each field of the kernel's `struct timeval`: seconds and microseconds."""

UNRESERVED = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~"

NO_SOCKET = (
    "no agent has a socket at {path}: start `leader agent`, or name its socket with --socket or LEADER_SOCKET"
)
UNITS = ("/usr/lib/systemd/system/leader.service", "/etc/systemd/system/leader.service")
"""Locations of the systemd unit. If one exists, an agent started by hand would conflict with it."""
START_SERVICE = "start its service with systemctl start leader"
USUAL_SOCKET = "/leader/leader.sock"
"""Suffix of the default socket paths."""
SENTENCES = (
    (FileNotFoundError, NO_SOCKET),
    (NotADirectoryError, NO_SOCKET),
    (
        ConnectionRefusedError,
        "no agent listens at {path}: start `leader agent`, or name its socket with --socket or LEADER_SOCKET",
    ),
    (
        PermissionError,
        "this user may not open {path}: check the permissions of its directory and [api] socket_mode",
    ),
    (
        TimeoutError,
        "the agent at {path} did not answer in time: check whether it is hung, or raise --timeout",
    ),
    (
        ConnectionError,
        "the agent at {path} closed the connection without an answer: try again, or see its log",
    ),
)


def patience_s(deadline_ns: int) -> float:
    """Return the seconds left until the deadline, for use as a socket timeout.

    Raises:
        TimeoutError: no time is left.
    """
    left_ns = deadline_ns - now_ns()
    if left_ns <= 0:
        raise TimeoutError
    return min(left_ns / SECOND_NS, LONGEST_WAIT_S)


def connect(sock: _socket.socket, path: str, deadline_ns: int) -> None:
    """Connect to the agent, retrying with backoff until the deadline while its backlog is full (EAGAIN).

    Raises:
        OSError: the connection failed; see `describe_socket_error`.
    """
    pause_s = FIRST_PAUSE_S
    while True:
        sock.settimeout(patience_s(deadline_ns))
        try:
            return sock.connect(path)
        except BlockingIOError:
            if queue(sock, path, deadline_ns):
                return None
            sleep(min(pause_s, patience_s(deadline_ns)))
            pause_s = min(2 * pause_s, LONGEST_PAUSE_S)


def queue(sock: _socket.socket, path: str, deadline_ns: int) -> bool:
    """Connect by blocking in the kernel's queue; return False on timeout or on systems other than Linux.

    Blocked clients are served first, so many of them could starve a client that only polls.

    Raises:
        OSError: the connection failed.
    """
    if sys.platform != "linux":
        return False
    left_us = int(patience_s(deadline_ns) * 1_000_000)
    time = b"".join(part.to_bytes(WORD_BYTES, sys.byteorder) for part in divmod(left_us, 1_000_000))
    sock.settimeout(None)
    sock.setsockopt(SOL_SOCKET, SO_SNDTIMEO, time)
    try:
        sock.connect(path)
    except BlockingIOError:
        return False
    finally:
        sock.settimeout(patience_s(deadline_ns))
    return True


def quote(election: str) -> str:
    """Percent-encode a name as one URL path segment."""
    name = election.encode("utf-8", "surrogateescape")
    return "".join(chr(byte) if byte in UNRESERVED else f"%{byte:02X}" for byte in name)


def why_not(path: str, error: OSError, units: "tuple[str, ...]" = UNITS) -> str:
    """Explain in one sentence why the agent at `path` did not respond, and how to fix it."""
    for kind, sentence in SENTENCES:
        if isinstance(error, kind):
            if path.endswith(USUAL_SOCKET) and any(map(is_there, units)):
                return sentence.replace("start `leader agent`", START_SERVICE).format(path=path)
            return sentence.format(path=path)
    if len(path.encode("utf-8", "surrogateescape")) > LONGEST_SOCKET_PATH:
        return f"the path {path} is too long for a socket: name one of at most {LONGEST_SOCKET_PATH} bytes"
    from leader.errors import shortage  # noqa: PLC0415 - kept off the hot path

    if told := shortage(error):
        return told
    return f"the agent at {path} cannot be reached ({error.strerror or error}): check the path and the agent"
