"""Messages that explain why a Redis server cannot vote, and how to fix it.

This module covers DNS, socket, TLS and timeout failures. `error_replies.py` has the table of error
replies.
"""

import errno
import os
import re
import socket
import ssl
from collections.abc import Iterator
from dataclasses import field

from redis.exceptions import InvalidResponse

from leader.base.immutable import immutable
from leader.base.sanitize import printable
from leader.errors import RedisServerUnusableError, describe_error
from leader.redis_client.error_replies import ELIGIBILITIES, ERROR_REPLY_RULES, UNEXPECTED, RedisFailureKind

_UNKNOWN_AUTHORITY = (
    "Redis server {name} presents a certificate from an authority that this node does not trust ({detail}); "
    "set ca_file under [quorum] tls to that authority's certificate, or pinned_file to the server's own; "
    "if its provider offers neither, end the URL with ?ssl_cert_reqs=none"
)
_OTHER_HOST = (
    "Redis server {name}{at} presents a certificate that was made for another host ({detail}); "
    "use the certificate's host name in the URL, or give that server one that has this name as "
    "its subjectAltName"
)
_BAD_EXTENSIONS = (
    "Redis server {name} presents a malformed certificate ({detail}); reissue it, or its "
    "CA certificate, with the required extensions: openssl's v3_ca for an authority, keyUsage and "
    "subjectAltName for a server"
)
_EXPIRED = (
    "Redis server {name} presents a certificate that has expired; renew it there, and let the server load it "
    "(CONFIG SET tls-cert-file, or a restart)"
)
_NOT_YET_VALID = (
    "Redis server {name} presents a certificate that is not valid yet; set the clock of this machine, "
    "or that of the machine that made the certificate"
)
_UNTRUSTED = (
    "Redis server {name} presents a certificate that cannot be trusted ({detail}); see how it was made, "
    "and set ca_file under [quorum] tls to the authority that signed it"
)
_CERTIFICATES = {
    9: _NOT_YET_VALID,
    10: _EXPIRED,
    18: _UNKNOWN_AUTHORITY,
    19: _UNKNOWN_AUTHORITY,
    20: _UNKNOWN_AUTHORITY,
    21: _UNKNOWN_AUTHORITY,
    62: _OTHER_HOST,
    64: _OTHER_HOST,
    **dict.fromkeys((26, 32, 34, 37, 39, 41, 45, *range(79, 95)), _BAD_EXTENSIONS),
}
"""Message templates by certificate verification code. Source: OpenSSL, x509_vfy.h."""

_PLAINTEXT_REASONS = (
    "WRONG_VERSION_NUMBER",
    "RECORD_LAYER_FAILURE",
    "HTTP_REQUEST",
    "PACKET_LENGTH_TOO_LONG",
)
_NOT_TLS = (
    "Redis server {name}{at} does not speak TLS on that port; write redis:// instead of rediss://, "
    "or its TLS port"
)
_CLIENT_CERT_REQUIRED = (
    "Redis server {name} asks for a client certificate; set cert_file and key_file under [quorum] tls"
)
_CLIENT_CERT_REJECTED = (
    "Redis server {name} refuses this node's client certificate ({detail}); set cert_file and key_file under "
    "[quorum] tls to one that is valid and signed by a CA that the server trusts (tls-ca-cert-file there)"
)
_CLIENT_CERT_ALERTS = (
    "ALERT_UNKNOWN_CA",
    "ALERT_BAD_CERTIFICATE",
    "ALERT_UNSUPPORTED_CERTIFICATE",
    "ALERT_CERTIFICATE_",
)
"""TLS alerts that reject a client certificate, without the TLS version prefix."""
_HANDSHAKE_FAILED = (
    "Redis server {name}{at} and this node failed the TLS handshake ({detail}); compare their settings"
)


def explain_tls_error(error: ssl.SSLError) -> tuple[RedisFailureKind, str]:
    """Return the failure kind and message template for a TLS error."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return RedisFailureKind.CERTIFICATE, _CERTIFICATES.get(error.verify_code, _UNTRUSTED)
    reason = getattr(error, "reason", None) or ""
    if reason in _PLAINTEXT_REASONS:
        return RedisFailureKind.PLAIN_PORT, _NOT_TLS
    if "CERTIFICATE_REQUIRED" in reason:
        return RedisFailureKind.CERTIFICATE, _CLIENT_CERT_REQUIRED
    if any(word in reason for word in _CLIENT_CERT_ALERTS):
        return RedisFailureKind.CERTIFICATE, _CLIENT_CERT_REJECTED
    return RedisFailureKind.TLS, _HANDSHAKE_FAILED


MAX_ERROR_CHARS, MAX_QUOTE_CHARS = 1000, 200
"""Characters of an error reply to match and to quote. The reply is untrusted."""
_SUBJECT = "Redis server {name}"
"""Every template begins with this."""


@immutable
class RedisFailure:
    """A fault of one Redis server, and its fix."""

    kind: RedisFailureKind
    fault: str
    advice: str = ""
    predicate: str = field(default="", compare=False)
    """The fault without its subject, as in " refuses connections"."""

    @property
    def message(self) -> str:
        """The whole sentence."""
        return f"{self.fault}; {self.advice}" if self.advice else self.fault

    def __str__(self) -> str:
        return self.message


@immutable
class RedisErrorContext:
    """The server name, address, cluster and user that are filled into error messages."""

    name: str
    location: str
    cluster: str
    user: str = field(default="default", repr=False)
    tls: bool = False


class RedisRequestError(RedisServerUnusableError):
    """A request to a Redis server failed; `failure` describes the cause and suggests a fix."""

    def __init__(self, failure: RedisFailure) -> None:
        self.failure = failure
        super().__init__(failure.message)


class RedisNoReplyError(RedisRequestError):
    """A Redis server sent no valid reply. It may have executed the request, or may execute it later."""


class RedisRefusalError(RedisRequestError):
    """A Redis server replied with an error, or reported that it cannot take part in elections.

    If the request contained several operations, some of them may have been executed.
    """


class RedisTlsFileError(RedisServerUnusableError):
    """A local certificate or key file is unreadable or invalid."""


def explain_error_reply(context: RedisErrorContext, text: str) -> RedisFailure:
    """Convert the Redis error reply `text` to a failure category and a user-facing message.

    The whole text is searched for an error code such as READONLY, because Redis up to 6.2 puts a prefix
    before errors from Lua scripts.
    """
    text = printable(text, MAX_ERROR_CHARS)
    for row in ERROR_REPLY_RULES:
        found = re.search(row.pattern, text)
        if found:
            details = {name: value or "" for name, value in found.groupdict().items()}
            return _build_failure(row.kind, row.template, context, details)
    return _build_failure(RedisFailureKind.UNEXPECTED, UNEXPECTED, context, {"text": text})


def explain_malformed_reply(context: RedisErrorContext) -> RedisFailure:
    """Describe a reply that follows the protocol, but is not what the request returns."""
    return _build_failure(RedisFailureKind.UNEXPECTED, UNEXPECTED, context, {"text": "an unreadable reply"})


def explain_eligibility(context: RedisErrorContext, eligibility: str) -> RedisFailure:
    """Explain to the user why a Redis server cannot vote in elections.

    `eligibility` is the reason code from the server's reply, such as "replica".
    """
    word, _, detail = eligibility.partition(":")
    kind, template = ELIGIBILITIES.get(word, ELIGIBILITIES["mode"])
    return _build_failure(kind, template, context, {"detail": detail})


def explain_timeout(context: RedisErrorContext, phase: str, timeout_ms: int) -> RedisFailure:
    """Describe a timeout in the given connection phase."""
    kind, template = _TIMEOUTS[phase]
    return _build_failure(kind, template, context, {"timeout": str(timeout_ms)})


def explain_failure(context: RedisErrorContext, error: BaseException) -> RedisFailure:
    """Convert a Redis connection error (DNS, socket, TLS or protocol) to a category and a user message."""
    for cause in _causes(error):
        if isinstance(cause, RedisTlsFileError):
            return RedisFailure(
                RedisFailureKind.UNUSABLE_FILE,
                f"Redis server {context.name}: {cause}",
                "correct tls under [quorum]",
            )
        if isinstance(cause, InvalidResponse):
            return _build_failure(RedisFailureKind.PROTOCOL, _NOT_REDIS, context, {})
        if isinstance(cause, OSError):
            kind, template = _classify_os_error(cause, context)
            return _build_failure(kind, template, context, {"detail": _detail(cause)})
    kind, template = _describe_disconnect(context)
    return _build_failure(kind, template, context, {})


def _build_failure(
    kind: RedisFailureKind, template: str, context: RedisErrorContext, details: dict[str, str]
) -> RedisFailure:
    """Fill in a template of the form "fault; advice". It is split first, since a detail may be any text."""
    details = {key: printable(value, MAX_QUOTE_CHARS) for key, value in details.items()}
    named = details.get("command", "").lower()
    command = _SUBCOMMANDS.get(named, named)
    known = {
        "name": context.name,
        "place": context.location,
        # A server's default name already has its address, without the brackets of IPv6.
        "at": ""
        if context.name.startswith(re.sub(r"[][]", "", context.location))
        else f" at {context.location}",
        "cluster": context.cluster,
        "user": context.user,
        **details,
        "command": command,
        "COMMAND": command.upper().replace("|", " "),
    }
    fault, _, advice = template.partition("; ")
    return RedisFailure(
        kind, *(part.format_map(known) for part in (fault, advice, fault.removeprefix(_SUBJECT)))
    )


def _causes(error: BaseException) -> Iterator[BaseException]:
    """Yield the exception and its chain of causes, innermost last."""
    current: BaseException | None = error
    while current is not None:
        yield current
        current = current.__cause__ or current.__context__


def _detail(error: OSError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return error.verify_message
    if isinstance(error, ssl.SSLError):
        # Without a reason, Python's text has the file and line of its own source.
        return (getattr(error, "reason", None) or "no reason was given").lower().replace("_", " ")
    if isinstance(error, socket.gaierror) or not error.errno:
        return describe_error(error)
    return os.strerror(error.errno)  # asyncio replaces it with "Connect call failed ('10.0.0.11', 7380)"


def _classify_os_error(error: OSError, context: RedisErrorContext) -> tuple[RedisFailureKind, str]:
    if isinstance(error, ssl.SSLError):
        return explain_tls_error(error)
    if isinstance(error, socket.gaierror):
        return _UNRESOLVED
    if context.location.startswith("/") and error.errno in _SOCKETS:
        return _SOCKETS[error.errno]
    if isinstance(error, _DISCONNECT_ERRORS):  # asyncio's own have no errno
        return _describe_disconnect(context)
    return _REFUSED if error.errno == errno.ECONNREFUSED else _UNREACHABLE


def _describe_disconnect(context: RedisErrorContext) -> tuple[RedisFailureKind, str]:
    """Describe, for the user, a connection that the Redis server closed unexpectedly.

    With TLS, the cause may be a missing client certificate even if the server sent no TLS error.
    """
    if context.tls:
        return (
            RedisFailureKind.CONNECTION_LOST,
            _CLOSED + "if it wants a client certificate, set cert_file and key_file under [quorum] tls "
            "to one that it trusts",
        )
    # twemproxy sends no error either: it disconnects at any command that it lacks, such as CLIENT or SELECT.
    return (
        RedisFailureKind.CONNECTION_LOST,
        _CLOSED + "if that is a TLS port, write rediss://; "
        "if it is a proxy such as twemproxy (nutcracker), use the address of Redis itself",
    )


# Redis up to 6.2 omits the subcommand. These are the only ones that we use.
_SUBCOMMANDS = {"script": "script|load", "client": "client|setname"}

_NOT_REDIS = (
    "Redis server {name}{at} does not speak the Redis protocol; correct its URL, "
    "or, if that is a TLS port, write rediss://"
)
_CLOSED = (
    "Redis server {name}{at} closed the connection; see its log for why (a restart, maxclients reached); "
)

_UNRESOLVED = (
    RedisFailureKind.NAME_NOT_FOUND,
    (
        "Redis server {name}: the name in {place} has no address ({detail}); "
        "correct it, or fix this node's resolver"
    ),
)
_UNREACHABLE = (
    RedisFailureKind.UNREACHABLE,
    "Redis server {name}{at} cannot be reached ({detail}); check network and firewall",
)
_DISCONNECT_ERRORS = (ConnectionResetError, BrokenPipeError, ConnectionAbortedError)

_REFUSED = (
    RedisFailureKind.REFUSED,
    "Redis server {name} refuses connections{at}; start its server, or correct the URL",
)
_SOCKETS = {
    errno.ENOENT: (
        RedisFailureKind.NO_SOCKET,
        "Redis server {name}: there is no socket {place}; start its server, or correct the URL",
    ),
    errno.ECONNREFUSED: (
        RedisFailureKind.REFUSED,
        "Redis server {name}: nothing is listening on the socket {place}; start its server",
    ),
    errno.EACCES: (
        RedisFailureKind.SOCKET_FORBIDDEN,
        (
            "Redis server {name}: this user may not open the socket {place}; "
            "add it to the group of Redis, and set unixsocketperm 770 there"
        ),
    ),
    errno.ENOTSOCK: (
        RedisFailureKind.NO_SOCKET,
        "Redis server {name}: {place} is not a socket; correct the URL",
    ),
}

_TIMEOUTS = {
    "resolving": (
        RedisFailureKind.RESOLVER_HUNG,
        (
            "Redis server {name}: no resolver answered for {place} within {timeout} ms; "
            "fix this node's name resolution, or write an address"
        ),
    ),
    "connecting": (
        RedisFailureKind.TIMEOUT,
        (
            "Redis server {name}{at} did not let this node connect within {timeout} ms; "
            "check that its machine runs, and the network and firewalls in between"
        ),
    ),
    "handshaking": (
        RedisFailureKind.PLAIN_PORT,
        (
            "Redis server {name} did not answer{at} in TLS within {timeout} ms; "
            "if that is a plain port, write redis:// instead of rediss://, else check the server's load"
        ),
    ),
    "answering": (
        RedisFailureKind.TIMEOUT,
        (
            "Redis server {name} did not answer within {timeout} ms; "
            "check its machine and the network; leader doctor shows whether it is only slow"
        ),
    ),
}
