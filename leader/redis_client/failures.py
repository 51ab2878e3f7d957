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
from leader.base.sentence import Sentence, fill, join
from leader.errors import RedisServerUnusableError, describe_error
from leader.redis_client.error_replies import (
    ELIGIBILITIES,
    ERROR_REPLY_RULES,
    UNEXPECTED,
    FailureTemplate,
    RedisFailureKind,
)

MAX_ERROR_CHARS, MAX_QUOTE_CHARS = 1000, 200
"""Characters of an error reply to match and to quote. The reply is untrusted."""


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
        return join("; ", (self.fault, self.advice))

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
    for pattern, template in ERROR_REPLY_RULES.items():
        if found := re.search(pattern, text):
            return _build_failure(template, context, **found.groupdict(""))
    return _build_failure(UNEXPECTED, context, text=text)


def explain_malformed_reply(context: RedisErrorContext) -> RedisFailure:
    """Describe a reply that follows the protocol, but is not what the request returns."""
    return _build_failure(UNEXPECTED, context, text="an unreadable reply")


def explain_eligibility(context: RedisErrorContext, eligibility: str) -> RedisFailure:
    """Explain to the user why a Redis server cannot vote in elections.

    `eligibility` is the reason code from the server's reply, such as "replica".
    """
    word, _, detail = eligibility.partition(":")
    return _build_failure(ELIGIBILITIES.get(word, ELIGIBILITIES["mode"]), context, detail=detail)


def explain_timeout(context: RedisErrorContext, phase: str, timeout_ms: int) -> RedisFailure:
    """Describe a timeout in the given connection phase."""
    return _build_failure(_TIMEOUTS[phase], context, timeout=str(timeout_ms))


def explain_failure(context: RedisErrorContext, error: BaseException) -> RedisFailure:
    """Convert a Redis connection error (DNS, socket, TLS or protocol) to a category and a user message."""
    for cause in _causes(error):
        if isinstance(cause, RedisTlsFileError):
            fault = Sentence(t"Redis server {context.name:server}: {cause}")
            return RedisFailure(RedisFailureKind.UNUSABLE_FILE, fault, "correct tls under [quorum]")
        if isinstance(cause, InvalidResponse):
            return _build_failure(_NOT_REDIS, context)
        if isinstance(cause, OSError):
            return _build_failure(_classify_os_error(cause, context), context, detail=_detail(cause))
    return _build_failure(_CLOSED_WITH_TLS if context.tls else _CLOSED, context)


def _build_failure(template: FailureTemplate, context: RedisErrorContext, **details: str) -> RedisFailure:
    details = {key: printable(value, MAX_QUOTE_CHARS) for key, value in details.items()}
    named = details.get("command", "").lower()
    command = _SUBCOMMANDS.get(named, named)
    host, colon, port = context.location.rpartition(":")
    place = Sentence(t"{host:node}{colon}{port}")  # the host may be a node, which has a short name
    # A server's default name already has its address, without the brackets of IPv6.
    is_place_in_name = context.name.startswith(re.sub(r"[][]", "", context.location))
    values = details | {
        "place": place,
        "at": "" if is_place_in_name else " at " + place,
        "cluster": context.cluster,
        "user": context.user,
        "command": command,
        "COMMAND": command.upper().replace("|", " "),
    }
    predicate, advice = fill(template.predicate, **values), fill(template.advice, **values)
    fault = Sentence(t"Redis server {context.name:server}{predicate}")
    return RedisFailure(template.kind, fault, advice, predicate)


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


def _classify_os_error(error: OSError, context: RedisErrorContext) -> FailureTemplate:
    if isinstance(error, ssl.SSLError):
        return _classify_tls_error(error)
    if isinstance(error, socket.gaierror):
        return _UNRESOLVED
    if context.location.startswith("/") and error.errno in _SOCKETS:
        return _SOCKETS[error.errno]
    if isinstance(error, _DISCONNECT_ERRORS):  # asyncio's own have no errno
        return _CLOSED_WITH_TLS if context.tls else _CLOSED
    return _REFUSED if error.errno == errno.ECONNREFUSED else _UNREACHABLE


def _classify_tls_error(error: ssl.SSLError) -> FailureTemplate:
    if isinstance(error, ssl.SSLCertVerificationError):
        return _CERTIFICATES.get(error.verify_code, _UNTRUSTED)
    reason = getattr(error, "reason", None) or ""
    return next(
        (template for words, template in _TLS_REASONS.items() if re.search(words, reason)), _HANDSHAKE
    )


# Redis up to 6.2 omits the subcommand. These are the only ones that we use.
_SUBCOMMANDS = {"script": "script|load", "client": "client|setname"}

_NOT_REDIS = FailureTemplate(
    RedisFailureKind.PROTOCOL,
    "{at} does not speak the Redis protocol",
    "correct its URL, or, if that is a TLS port, write rediss://",
)
# twemproxy sends no error: it disconnects at any command that it lacks, such as CLIENT or SELECT.
_CLOSED = FailureTemplate(
    RedisFailureKind.CONNECTION_LOST,
    "{at} closed the connection",
    "see its log for why (a restart, maxclients reached); if that is a TLS port, write rediss://; if it "
    "is a proxy such as twemproxy (nutcracker), use the address of Redis itself",
)
# The cause may be a missing client certificate even if the server sent no TLS error.
_CLOSED_WITH_TLS = _CLOSED._replace(
    advice="see its log for why (a restart, maxclients reached); if it wants a client certificate, set "
    "cert_file and key_file under [quorum] tls to one that it trusts"
)
_UNRESOLVED = FailureTemplate(
    RedisFailureKind.NAME_NOT_FOUND,
    ": the name in {place} has no address ({detail})",
    "correct it, or fix this node's resolver",
)
_UNREACHABLE = FailureTemplate(
    RedisFailureKind.UNREACHABLE, "{at} cannot be reached ({detail})", "check network and firewall"
)
_REFUSED = FailureTemplate(
    RedisFailureKind.REFUSED, " refuses connections{at}", "start its server, or correct the URL"
)
_DISCONNECT_ERRORS = (ConnectionResetError, BrokenPipeError, ConnectionAbortedError)
_SOCKETS = {
    errno.ENOENT: FailureTemplate(
        RedisFailureKind.NO_SOCKET, ": there is no socket {place}", "start its server, or correct the URL"
    ),
    errno.ECONNREFUSED: FailureTemplate(
        RedisFailureKind.REFUSED, ": nothing is listening on the socket {place}", "start its server"
    ),
    errno.EACCES: FailureTemplate(
        RedisFailureKind.SOCKET_FORBIDDEN,
        ": this user may not open the socket {place}",
        "add it to the group of Redis, and set unixsocketperm 770 there",
    ),
    errno.ENOTSOCK: FailureTemplate(
        RedisFailureKind.NO_SOCKET, ": {place} is not a socket", "correct the URL"
    ),
}
_TIMEOUTS = {
    "resolving": FailureTemplate(
        RedisFailureKind.RESOLVER_HUNG,
        ": no resolver answered for {place} within {timeout} ms",
        "fix this node's name resolution, or write an address",
    ),
    "connecting": FailureTemplate(
        RedisFailureKind.TIMEOUT,
        "{at} did not let this node connect within {timeout} ms",
        "check that its machine runs, and the network and firewalls in between",
    ),
    "handshaking": FailureTemplate(
        RedisFailureKind.PLAIN_PORT,
        " did not answer{at} in TLS within {timeout} ms",
        "if that is a plain port, write redis:// instead of rediss://, else check the server's load",
    ),
    "answering": FailureTemplate(
        RedisFailureKind.TIMEOUT,
        " did not answer within {timeout} ms",
        "check its machine and the network; leader doctor shows whether it is only slow",
    ),
}

_UNKNOWN_AUTHORITY = FailureTemplate(
    RedisFailureKind.CERTIFICATE,
    " presents a certificate from an authority that this node does not trust ({detail})",
    "set ca_file under [quorum] tls to that authority's certificate, or pinned_file to the server's own;"
    " if its provider offers neither, end the URL with ?ssl_cert_reqs=none",
)
_OTHER_HOST = FailureTemplate(
    RedisFailureKind.CERTIFICATE,
    "{at} presents a certificate that was made for another host ({detail})",
    "use the certificate's host name in the URL, or give that server one that has this name as its "
    "subjectAltName",
)
_BAD_EXTENSIONS = FailureTemplate(
    RedisFailureKind.CERTIFICATE,
    " presents a malformed certificate ({detail})",
    "reissue it, or its CA certificate, with the required extensions: openssl's v3_ca for an authority, "
    "keyUsage and subjectAltName for a server",
)
_UNTRUSTED = FailureTemplate(
    RedisFailureKind.CERTIFICATE,
    " presents a certificate that cannot be trusted ({detail})",
    "see how it was made, and set ca_file under [quorum] tls to the authority that signed it",
)
_CERTIFICATES = {
    9: FailureTemplate(
        RedisFailureKind.CERTIFICATE,
        " presents a certificate that is not valid yet",
        "set the clock of this machine, or that of the machine that made the certificate",
    ),
    10: FailureTemplate(
        RedisFailureKind.CERTIFICATE,
        " presents a certificate that has expired",
        "renew it there, and let the server load it (CONFIG SET tls-cert-file, or a restart)",
    ),
    **dict.fromkeys((18, 19, 20, 21), _UNKNOWN_AUTHORITY),
    **dict.fromkeys((62, 64), _OTHER_HOST),
    **dict.fromkeys((26, 32, 34, 37, 39, 41, 45, *range(79, 95)), _BAD_EXTENSIONS),
}
"""By certificate verification code. Source: OpenSSL, x509_vfy.h."""

_TLS_REASONS = {
    "^(?:WRONG_VERSION_NUMBER|RECORD_LAYER_FAILURE|HTTP_REQUEST|PACKET_LENGTH_TOO_LONG)$": FailureTemplate(
        RedisFailureKind.PLAIN_PORT,
        "{at} does not speak TLS on that port",
        "write redis:// instead of rediss://, or its TLS port",
    ),
    "CERTIFICATE_REQUIRED": FailureTemplate(
        RedisFailureKind.CERTIFICATE,
        " asks for a client certificate",
        "set cert_file and key_file under [quorum] tls",
    ),
    "ALERT_(?:UNKNOWN_CA|BAD_CERTIFICATE|UNSUPPORTED_CERTIFICATE|CERTIFICATE_)": FailureTemplate(
        RedisFailureKind.CERTIFICATE,
        " refuses this node's client certificate ({detail})",
        "set cert_file and key_file under [quorum] tls to one that is valid and signed by a CA that the "
        "server trusts (tls-ca-cert-file there)",
    ),
}
"""By a pattern for OpenSSL's reason; the first match wins. The name of an alert follows a TLS version."""
_HANDSHAKE = FailureTemplate(
    RedisFailureKind.TLS, "{at} and this node failed the TLS handshake ({detail})", "compare their settings"
)
