"""A fast path for the leadership probes of load balancers, which open one connection per request.

It needs less than half the CPU time of h11 on an asyncio connection. One pattern recognizes complete probes
with simple headers. Everything else goes to h11, so this module never rejects a request. A test checks that
its responses equal those of h11 byte for byte.
"""

import re
from http import HTTPStatus

from leader.base.immutable import immutable
from leader.server.http import HttpResponse, headers_of

MAX_PROBE_BYTES = 2048
"""Requests of this many bytes or more are left to h11."""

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


@immutable
class LeadershipProbeRequest:
    """An HTTP request that asks whether this node is the leader and is simple enough for a fast path.

    `closes` is true if the connection ends after the response.
    """

    method: str
    target: str
    closes: bool


def parse_probe(data: bytes) -> LeadershipProbeRequest | None:
    """Parse a simple HTTP request that asks whether this node is the leader.

    Return None unless `data` holds exactly one complete request of that kind.
    """
    if len(data) >= MAX_PROBE_BYTES:
        return None
    found = _REQUEST.fullmatch(data)
    if found is None:
        return None
    method, target, minor, host, connection = found.groups()
    if minor == b"1" and host is None:
        return None
    closes = minor == b"0" or (connection is not None and connection.lower().endswith(b"close\r\n"))
    return LeadershipProbeRequest(method.decode(), target.decode(), closes)


def encode_probe_response(probe: LeadershipProbeRequest, response: HttpResponse) -> bytes:
    """Encode the HTTP response to a simple leadership check."""
    reason = HTTPStatus(response.status).phrase
    lines = [f"HTTP/1.1 {response.status} {reason}", *(f"{n}: {v}" for n, v in headers_of(response))]
    if probe.closes:
        lines.append("Connection: close")
    head = "\r\n".join([*lines, "\r\n"]).encode("latin-1")
    return head if probe.method == "HEAD" else head + response.body
