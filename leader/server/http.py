"""A request and an answer as values, and as bytes where h11 is not needed.

What load balancers ask, a connection each, is exactly a question for the leader, whole, with nothing but
simple headers: h11 would take most of the time of such a request. So it is recognised by one pattern, and
everything else is h11's, whatever it is: this file never refuses anything. Its answers are h11's own, byte
by byte, as a test shows.
"""

import json
import re
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass, fields
from http import HTTPStatus
from typing import Any
from urllib.parse import unquote

import h11

from leader import clock
from leader.protocol.gap import LONGEST_GAP_MS
from leader.sanitize import NAME_RULE, is_name
from leader.server.peers import Peer
from leader.server.source import EventListener, Leave

READ = ("GET", "HEAD", "OPTIONS")
"""The methods of every route that is read; load balancers check with HEAD or OPTIONS."""


@dataclass(frozen=True, slots=True)
class Request:
    """One request, whole; `peer` is None where the kernel does not tell who asks.

    `is_of_page`: a browser sends it for a web page, by its Origin header.
    """

    method: str
    target: str
    body: bytes = b""
    peer: Peer | None = None
    is_of_page: bool = False


@dataclass(frozen=True, slots=True)
class Response:
    """One answer; if it `joins` something, the body goes on line by line until one side ends it.

    If it comes `later`, it is what that returns, and the rest is nothing yet.
    """

    status: int
    body: bytes = b""
    headers: tuple[tuple[str, str], ...] = ()
    kind: str = "application/json"
    """The body's media type."""
    joins: Callable[[EventListener], Leave] | None = None
    """Called with what sends one more line, when the stream begins."""
    later: Callable[[], Awaitable["Response"]] | None = None
    """Called when the request is there; cancelled when its client is gone. What it returns is sent whole."""
    is_common: bool = False
    """Whether the same answer does for all who ask before it is worked out: what comes `later` costs much."""


def deferred(later: Callable[[], Awaitable[Response]]) -> Response:
    """An answer that takes its time."""
    return Response(200, later=later)


def refusal(status: int, sentence: str, headers: tuple[tuple[str, str], ...] = ()) -> Response:
    """An answer that says what is wrong and what to do."""
    return document(status, {"error": sentence}, headers)


def document(status: int, content: object, headers: tuple[tuple[str, str], ...] = ()) -> Response:
    """An answer in JSON, of a mapping or of a value of the read model."""
    return Response(status, line(content), headers)


def headers_of(response: Response) -> list[tuple[str, str]]:
    """The headers of an answer that is sent whole."""
    return [
        ("Content-Type", response.kind),
        ("Content-Length", str(len(response.body))),
        ("Cache-Control", "no-store"),
        *response.headers,
    ]


def line(content: object) -> bytes:
    """One line of JSON."""
    return json.dumps(content, default=_fields).encode() + b"\n"


def _fields(value: Any) -> dict[str, object]:  # noqa: ANN401 - a dataclass, which has no name for its kind
    """A value of the read model as JSON may hold it; a deep copy would hold up the agent's loop for long."""
    return {field.name: getattr(value, field.name) for field in fields(value)}


def parts_of(target: str) -> list[str]:
    """The parts of a target's path, without the query, and without the origin that a proxy leaves in."""
    path = target.partition("?")[0]
    if path.startswith("http://"):
        path = "/" + path.removeprefix("http://").partition("/")[2]
    return [unquote(part) for part in path.split("/")]


def printable(text: str) -> str:
    """The text as a header may hold it: what other agents wrote must not break an answer."""
    return "".join(char if " " <= char <= "~" else "?" for char in text).strip()


def no_such_election(elections: Collection[str], election: str) -> Response:
    """404, with the names that do exist."""
    names = sorted(elections)
    there = ", ".join(names) or "none"
    content = {"error": f"there is no election {election!r}; there is: {there}", "elections": names}
    return document(404, content, (("Leader-Elections", printable(", ".join(names))),))


LONGEST_MS = 2**53
LARGEST_INSTANT = 2**63


class Unfit(ValueError):
    """The body does not say what it must; the text is one sentence."""


class Body:
    """The JSON object in a request; what is missing has a default, what is wrong is `Unfit`."""

    def __init__(self, data: bytes) -> None:
        try:
            content = json.loads(data or b"{}")
        except (ValueError, RecursionError):
            content = None
        if not isinstance(content, dict):
            raise Unfit("the body is no JSON object: send one, such as {}")
        self._content: Mapping[str, object] = content

    def number(self, name: str, default: int, greatest: int = LONGEST_MS) -> int:
        """A whole number from 0 on."""
        value = self._content.get(name, default)
        if not isinstance(value, int) or isinstance(value, bool) or not 0 <= value <= greatest:
            raise Unfit(f"{name} must be a whole number from 0 to {greatest}")
        return value

    def name(self, name: str, default: str) -> str:
        """A name, such as that of an election."""
        return name_of(self._content.get(name, default), name)

    def flag(self, name: str) -> bool:
        """True or false."""
        value = self._content.get(name, False)
        if not isinstance(value, bool):
            raise Unfit(f"{name} must be true or false")
        return value

    def choice(self, name: str, choices: tuple[str, ...]) -> str:
        """One of these; the first is the default."""
        value = self._content.get(name, choices[0])
        if value not in choices:
            raise Unfit(f"{name} must be one of {', '.join(choices)}")
        return str(value)

    def called_at(self) -> int:
        """When `once` was called, by this host's boot clock; now, if that was not said, or cannot be."""
        now = clock.now_ns()
        said = self.number("called_at_ns", now, LARGEST_INSTANT)
        return said if now - LONGEST_GAP_MS * clock.MILLISECOND_NS < said <= now else now

    def text(self, name: str, longest: int) -> str:
        """Words for people, on one line; empty if none were said."""
        value = self._content.get(name, "")
        if not isinstance(value, str) or len(value) > longest or not value.isprintable():
            raise Unfit(f"{name} must be one line of at most {longest} characters")
        return value.strip()

    def has(self, name: str) -> bool:
        """Whether it was said; null is as if it was not."""
        return self._content.get(name) is not None


def name_of(value: object, what: str) -> str:
    """The value, if it can be a name of something.

    Raises:
        Unfit: it cannot.
    """
    if not isinstance(value, str) or not is_name(value):
        raise Unfit(f"{what} {value!r} cannot be a name: use {NAME_RULE}")
    return value


# Plain questions.

LONGEST = 2048
"""Bytes that are looked at; a request is shorter."""

_VALUE = rb" ?[!-~](?:[ -~]*[!-~])?\r\n"
_OTHERS = (
    rb"(?i:(?:User-Agent|Accept|Accept-Encoding|Accept-Language|Cache-Control|Pragma):" + _VALUE + rb")*"
)
_REQUEST = re.compile(
    rb"(GET|HEAD|OPTIONS) (/leader|/v1/elections/[A-Za-z0-9._-]+/leader) HTTP/1\.([01])\r\n"
    + _OTHERS
    + rb"((?i:Host): ?[A-Za-z0-9.:\[\]_-]+\r\n)?"
    + _OTHERS
    + rb"((?i:Connection: ?(?:close|keep-alive))\r\n)?"
    + _OTHERS
    + rb"\r\n"
)


@dataclass(frozen=True, slots=True)
class Plain:
    """One such request; `closes`: the connection ends with its answer."""

    method: str
    target: str
    closes: bool


def read(data: bytes) -> Plain | None:
    """The request that these bytes are, if they are just one and of that kind."""
    if len(data) >= LONGEST:
        return None
    found = _REQUEST.fullmatch(data)
    if found is None:
        return None
    method, target, minor, host, connection = found.groups()
    if minor == b"1" and host is None:
        return None
    closes = minor == b"0" or (connection is not None and connection.lower().endswith(b"close\r\n"))
    return Plain(method.decode(), target.decode(), closes)


def write(plain: Plain, response: Response) -> bytes:
    """The answer's bytes."""
    reason = HTTPStatus(response.status).phrase
    lines = [f"HTTP/1.1 {response.status} {reason}", *(f"{n}: {v}" for n, v in headers_of(response))]
    if plain.closes:
        lines.append("Connection: close")
    head = "\r\n".join([*lines, "\r\n"]).encode("latin-1")
    return head if plain.method == "HEAD" else head + response.body


STREAM_HEADERS = [("Content-Type", "application/x-ndjson"), ("Cache-Control", "no-store")]


def whole(http: h11.Connection, response: Response, *, with_body: bool) -> bytes:
    """All bytes of an answer that is sent whole."""
    head = http.send(_start(response, headers_of(response))) or b""
    body = (http.send(h11.Data(response.body)) or b"") if with_body else b""
    return head + body + (http.send(h11.EndOfMessage()) or b"")


def start_of_stream(response: Response) -> h11.Response:
    """The status line and the headers of an answer that goes on."""
    return _start(response, STREAM_HEADERS)


def _start(response: Response, headers: list[tuple[str, str]]) -> h11.Response:
    reason = HTTPStatus(response.status).phrase
    return h11.Response(status_code=response.status, headers=headers, reason=reason)
