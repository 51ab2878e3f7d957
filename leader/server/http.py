"""HTTP request and response values, and their encoding."""

import json
from collections.abc import Awaitable, Callable, Collection
from dataclasses import fields
from functools import cache
from http import HTTPStatus
from typing import Any
from urllib.parse import unquote

import h11

from leader.base.event_bus import EventListener
from leader.base.immutable import immutable
from leader.server.peers import PeerCredentials

READ_METHODS = ("GET", "HEAD", "OPTIONS")
"""Methods allowed on read-only routes; load balancers probe with HEAD or OPTIONS."""

Unsubscribe = Callable[[], None]
"""Cancels a subscription or registration."""


@immutable
class HttpRequest:
    """A fully received HTTP request.

    `peer` identifies the client process, if the kernel reports it. `has_origin` is true if the request has
    an Origin header, which browsers send on behalf of web pages.
    """

    method: str
    target: str
    body: bytes = b""
    peer: PeerCredentials | None = None
    has_origin: bool = False

    @property
    def path(self) -> str:
        """The decoded path, for messages and the log."""
        return "/".join(split_path(self.target))

    @property
    def query(self) -> str:
        """The query string, without the question mark."""
        return self.target.partition("?")[2]


@immutable
class HttpResponse:
    """An HTTP response, which can be immediate, streaming or deferred.

    If `subscribe` is set, the server sends one line per event until either side closes the connection. If
    `produce` is set, the server awaits that callback and sends the response that it returns.
    """

    status: int
    body: bytes = b""
    headers: tuple[tuple[str, str], ...] = ()
    content_type: str = "application/json"
    """The body's media type."""
    subscribe: Callable[[EventListener], Unsubscribe] | None = None
    """Called when the stream starts, with a callback that sends one event."""
    produce: Callable[[], Awaitable["HttpResponse"]] | None = None
    """Produces the actual, non-streaming response; cancelled if the client disconnects."""
    is_shareable: bool = False
    """Whether concurrent requests may share one result of an expensive `produce` call."""
    is_for_job: bool = False
    """Whether the stream or the wait uses a slot that is reserved for jobs, if the client may run jobs."""
    on_job_slots_full: Callable[[int], "HttpResponse"] | None = None
    """Gets the number of those slots and responds at once. If it is None, an ordinary slot is tried."""


def deferred(produce: Callable[[], Awaitable[HttpResponse]]) -> HttpResponse:
    """Build a response that a coroutine will produce later."""
    return HttpResponse(200, produce=produce)


def error_response(status: int, message: str, headers: tuple[tuple[str, str], ...] = ()) -> HttpResponse:
    """Build a JSON error response."""
    return json_response(status, {"error": message}, headers)


def json_response(status: int, content: object, headers: tuple[tuple[str, str], ...] = ()) -> HttpResponse:
    """Build a JSON response from a mapping or a dataclass."""
    return HttpResponse(status, json_line(content), headers)


def headers_of(response: HttpResponse) -> list[tuple[str, str]]:
    """Return the headers of a non-streaming response."""
    return [
        ("Content-Type", response.content_type),
        ("Content-Length", str(len(response.body))),
        ("Cache-Control", "no-store"),
        *response.headers,
    ]


def json_line(content: object) -> bytes:
    """Encode a value as one line of JSON."""
    return json.dumps(content, default=_fields).encode() + b"\n"


def _fields(value: Any) -> dict[str, object]:  # noqa: ANN401 - dataclasses have no common type
    """Return a dataclass's fields without the deep copy of `asdict`, which would stall the event loop."""
    return {name: getattr(value, name) for name in _field_names(value.__class__)}


@cache
def _field_names(model: type) -> tuple[str, ...]:
    return tuple(field.name for field in fields(model))


def split_path(target: str) -> list[str]:
    """Split a request URL into decoded path segments, ignoring any scheme, host and query string."""
    path = target.partition("?")[0]
    if path.startswith("http://"):
        path = "/" + path.removeprefix("http://").partition("/")[2]
    return [unquote(part) for part in path.split("/")]


def sanitize_header(text: str) -> str:
    """Make text safe for a header, so that values written by other agents cannot corrupt a response."""
    return "".join(char if " " <= char <= "~" else "?" for char in text).strip()


def no_such_election(elections: Collection[str], election: str) -> HttpResponse:
    """Build a 404 response that lists the existing elections."""
    names = sorted(elections)
    available = ", ".join(names) or "none"
    content = {"error": f"there is no election {election!r}; there is: {available}", "elections": names}
    return json_response(404, content, (("Leader-Elections", sanitize_header(", ".join(names))),))


STREAM_HEADERS = [("Content-Type", "application/x-ndjson"), ("Cache-Control", "no-store")]


def encode_response(http: h11.Connection, response: HttpResponse, *, with_body: bool) -> bytes:
    """Encode a complete, non-streaming response with h11."""
    head = http.send(_start(response, headers_of(response))) or b""
    body = (http.send(h11.Data(response.body)) or b"") if with_body else b""
    return head + body + (http.send(h11.EndOfMessage()) or b"")


def start_of_stream(response: HttpResponse) -> h11.Response:
    """Return the status line and headers of a streaming response."""
    return _start(response, STREAM_HEADERS)


def _start(response: HttpResponse, headers: list[tuple[str, str]]) -> h11.Response:
    reason = HTTPStatus(response.status).phrase
    return h11.Response(status_code=response.status, headers=headers, reason=reason)
