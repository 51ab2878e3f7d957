"""A question to this node's agent, its answer before one deadline, and what that is worth after a while.

HTTP by hand on the Unix socket: `http.client` would take longer to load than the answer takes to come.
Source: rule R6 of `leader/protocol/__init__.py` for the age of an answer.
"""

import contextlib
import json
import socket
from collections.abc import Iterator, Mapping
from dataclasses import MISSING, dataclass, fields, replace
from typing import Any

from leader.clock import MILLISECOND_NS, now_ns
from leader.errors import AgentUnreachable, Refused, UnknownElection, UsageError
from leader.fastpath import build_request, connect, parse_response, patience_s, quote, receive, why_not
from leader.protocol.snapshot import Leadership

AT_ONCE = 65_536
OK, WRONG, FORBIDDEN, NOT_FOUND, CONFLICT = 200, 400, 403, 404, 409
REQUIRED = {field.name for field in fields(Leadership) if field.default is MISSING}
"""An agent that was not restarted since an upgrade says no more."""


def ask(path: str, target: str, deadline_ns: int, body: bytes | None = None) -> tuple[int, bytes]:
    """The status and the body of the agent's answer; with a body, it is asked to change something.

    Raises:
        OSError: nobody is there, or there was no whole answer before the deadline.
        ValueError: this is not HTTP.
    """
    with contextlib.closing(socket.socket(socket.AF_UNIX)) as sock:
        connect(sock, path, deadline_ns)
        sock.settimeout(patience_s(deadline_ns))
        sock.sendall(request(target, body))
        answer = bytearray()
        while more := sock.recv(AT_ONCE):
            answer += more
            sock.settimeout(patience_s(deadline_ns))
    return understood(bytes(answer))


@contextlib.contextmanager
def following(path: str, target: str, deadline_ns: int) -> Iterator[tuple[int, Iterator[bytes]]]:
    """The status, which comes before the deadline, and the lines of an answer that goes on.

    Raises:
        OSError: nobody is there, or says anything.
        ValueError: this is not HTTP.
    """
    with contextlib.closing(socket.socket(socket.AF_UNIX)) as sock:
        connect(sock, path, deadline_ns)
        sock.settimeout(patience_s(deadline_ns))
        sock.sendall(request(target))
        status, _, body = parse_response(receive(sock, deadline_ns))
        if status == OK:
            sock.settimeout(None)
        yield status, _read_lines(sock, body)


def _read_lines(sock: socket.socket, pending: bytes) -> Iterator[bytes]:
    while True:
        *lines, pending = pending.split(b"\n")
        yield from lines
        if not (more := sock.recv(AT_ONCE)):
            break
        pending += more
    if pending:
        yield pending


def request(target: str, body: bytes | None = None) -> bytes:
    """What is sent; the agent closes the connection at the end of its answer."""
    return build_request("GET" if body is None else "POST", target, body)


def understood(answer: bytes) -> tuple[int, bytes]:
    """The status and the body.

    Raises:
        ValueError: this is not HTTP.
        ConnectionResetError: it was cut off.
    """
    status, headers, body = parse_response(answer)
    if len(body) < int(headers.get("content-length", 0)):
        raise ConnectionResetError
    return status, body


# What it says.


@dataclass(frozen=True, slots=True)
class SureAnswer:
    """The answer to the main question as it was given, and until when it is sure, as of the question."""

    leadership: Leadership
    until_ns: int

    @property
    def term(self) -> int:
        """The term that this node leads with, 0 if it does not lead."""
        return self.leadership.term if self.leadership.leader else 0

    @property
    def is_outdated(self) -> bool:
        """Whether it is a yes that waited for longer than it is worth, as while an agent restarts."""
        return self.leadership.leader and self.until_ns <= now_ns()

    def confirms(self, term: int) -> bool:
        """Whether it says that the leadership with that term goes on."""
        return self.term == term and not self.is_outdated

    def counted_down(self) -> Leadership:
        """The leadership with what remains of it at this moment.

        Raises:
            AgentUnreachable: nothing remains, so that nobody knows.
        """
        remaining_ms = max(0, (self.until_ns - now_ns()) // MILLISECOND_NS)
        if self.leadership.leader and remaining_ms == 0:
            raise AgentUnreachable("the answer is too old: the lease may have ended since; ask again")
        return replace(self.leadership, remaining_ms=remaining_ms)


def path_of(election: str, below: str = "") -> str:
    """Where the agent tells of an election."""
    return f"/v1/elections/{quote(election)}{below}"


def sure(content: Mapping[str, Any], asked_ns: int, socket_path: str) -> SureAnswer:
    """The answer to the main question, which was asked at that instant.

    Raises:
        AgentUnreachable: it says something else.
    """
    try:
        there = content.keys() | REQUIRED
        leadership = Leadership(**{f.name: content[f.name] for f in fields(Leadership) if f.name in there})
    except KeyError as error:
        raise unreachable(socket_path, ValueError(error)) from error
    return SureAnswer(leadership, asked_ns + leadership.remaining_ms * MILLISECOND_NS)


def document(body: bytes) -> dict[str, Any]:
    """The JSON object in an answer.

    Raises:
        ValueError: there is none.
    """
    content = json.loads(body)
    if not isinstance(content, dict):
        raise ValueError("not a JSON object")  # noqa: TRY004 - as what is no JSON at all
    return content


def checked(status: int, content: dict[str, Any], socket_path: str) -> dict[str, Any]:
    """The same document, unless it says what is wrong.

    Raises:
        UnknownElection: there is no such election.
        AgentUnreachable: the agent answers, but not this.
    """
    if status == NOT_FOUND and "elections" in content:
        raise UnknownElection(str(content["error"]))
    if "error" in content:
        raise AgentUnreachable(f"the agent at {socket_path} gave no answer: {content['error']}")
    return content


def carried_out(status: int, content: dict[str, Any], socket_path: str) -> dict[str, Any]:
    """What came of an order.

    Raises:
        Refused: nothing; the agent says why.
        UsageError: it was no order.
        UnknownElection: there is no election of that name.
        AgentUnreachable: the agent answers, but not this.
    """
    if status in (FORBIDDEN, CONFLICT):
        raise Refused(str(content.get("error")))
    if status == WRONG:
        raise UsageError(str(content.get("error")))
    return checked(status, content, socket_path)


def unreachable(socket_path: str, error: Exception) -> AgentUnreachable:
    """The error that says why there was no answer."""
    if isinstance(error, OSError):
        return AgentUnreachable(why_not(socket_path, error))
    return AgentUnreachable(f"what answers at {socket_path} is not a leader agent: check --socket")
