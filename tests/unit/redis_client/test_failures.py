"""Every reason why a Redis server cannot vote has a one-sentence message with a remedy."""

import errno
import re
import socket
import ssl
from pathlib import Path

import pytest
from redis import exceptions
from redis.exceptions import InvalidResponse

from leader.redis_client.error_replies import ELIGIBILITIES, ERROR_REPLY_RULES, MINIMAL_ACL, RedisFailureKind
from leader.redis_client.failures import (
    RedisErrorContext,
    RedisFailure,
    explain_eligibility,
    explain_error_reply,
    explain_failure,
    explain_timeout,
)

TCP_CONTEXT = RedisErrorContext("a", "10.0.0.11:6379", "prod", "agent")
ACL = MINIMAL_ACL.format(cluster="prod")
UNIX_CONTEXT = RedisErrorContext("a", "/run/redis.sock", "prod")

RECORDED_ERRORS = [
    line.split("\t")
    for line in (Path(__file__).parent / "error_texts.txt").read_text().splitlines()
    if not line.startswith("#")
]

HANDWRITTEN_ERRORS = {
    RedisFailureKind.SENTINEL: "LEADERSENTINEL",
    RedisFailureKind.INCOMPLETE_INFO: "ERR LEADERINFO run_id",
    RedisFailureKind.LOADING: "LOADING Redis is loading the dataset in memory",
    RedisFailureKind.CLUSTER: "MOVED 3999 127.0.0.1:6381",
    RedisFailureKind.DATABASE: "ERR DB index is out of range",
    RedisFailureKind.PROTECTED: (
        "DENIED Redis is running in protected mode because protected mode is enabled and no password is set "
        "for the default user. In this mode connections are only accepted from the loopback interface."
    ),
    RedisFailureKind.UNKNOWN_COMMAND: "ERR unknown command 'EVALSHA', with args beginning with: '2f' '2'",
    RedisFailureKind.KEY: "ERR user_script:63: LEADERKEY wrongtype leader:prod:nodes "
    "script: on @user_script:63.",
    RedisFailureKind.NO_PASSWORD_SET: "ERR Client sent AUTH, but no password is set",
    RedisFailureKind.SCRIPT_WRITES: "ERR Write commands not allowed after non deterministic commands.",
    RedisFailureKind.UNEXPECTED: "ERR something that no version says today",
}


def is_well_formed_message(failure: RedisFailure) -> bool:
    """Check that the message names the server, has no placeholder left, and has a remedy or a hint."""
    sentence = failure.message
    return (
        "Redis server a" in sentence
        and not re.search(r"[{}\n]|\.$", sentence)
        and bool(re.search(r"; \w|: ACL SETUSER", sentence))
    )


@pytest.mark.parametrize(("kind", "versions", "text"), RECORDED_ERRORS)
def test_every_recorded_redis_error_is_classified_and_explained(kind: str, versions: str, text: str) -> None:
    """The error code may appear anywhere in the text, because Redis up to 6.2 wraps script errors."""
    failure = explain_error_reply(TCP_CONTEXT, text)
    assert failure.kind == kind, versions
    assert is_well_formed_message(failure), failure.message


@pytest.mark.parametrize(("kind", "text"), HANDWRITTEN_ERRORS.items())
def test_hard_to_reproduce_redis_errors_are_classified_and_explained(
    kind: RedisFailureKind, text: str
) -> None:
    """Loading, another slot, protected mode, a Sentinel, a foreign key, an unknown error."""
    failure = explain_error_reply(TCP_CONTEXT, text)
    assert failure.kind == kind
    assert is_well_formed_message(failure), failure.message


@pytest.mark.parametrize(
    ("text", "rule"),
    [
        ("NOPERM User agent has no permissions to run the 'evalsha' command", "ACL SETUSER agent +evalsha"),
        ("NOPERM this user has no permissions to run the 'script|load' command", "agent +script|load"),
        ("ERR LEADERCOMMAND INFO ERR The user executing the script can't run this command", "agent +info"),
        ("ERR LEADERCOMMAND HSET ERR ACL failure in script: User agent has no permissions to run", "+hset"),
        ("NOPERM No permissions to access a key", "ACL SETUSER agent ~leader:prod:*"),
        ("NOPERM No permissions to access a channel", "ACL SETUSER agent &leader:prod:*"),
        ("ERR The user executing the script can't run this command or subcommand", ACL),
    ],
)  # fmt: skip
def test_missing_permission_message_includes_acl_rule(text: str, rule: str) -> None:
    """The rule names the missing permission and can be pasted."""
    assert explain_error_reply(TCP_CONTEXT, text).message.endswith(rule)


@pytest.mark.parametrize(
    "text",
    [
        "ERR LEADERKEY wrongtype a;$(reboot)",
        "ERR LEADERKEY unreadable a;$(reboot)",
        "NOPERM this user has no permissions to run the 'get nopass $(reboot)' command",
    ],
)
def test_error_reply_puts_only_a_name_into_a_recommended_command(text: str) -> None:
    """A hostile server chooses the reply."""
    assert "reboot" not in explain_error_reply(TCP_CONTEXT, text).message


def test_foreign_key_message_includes_del_command() -> None:
    """The key's name comes from the script's error."""
    sentence = explain_error_reply(
        TCP_CONTEXT, "ERR LEADERKEY unreadable leader:prod:nodes script: x"
    ).message
    assert sentence.endswith("DEL leader:prod:nodes")


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        (
            "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.",
            "FUNCTION KILL or SHUTDOWN NOSAVE",
        ),
        ("BUSY somebody else's words", "SCRIPT KILL"),
        ("MISCONF Errors writing to the AOF file: No space left on device", "CONFIG SET appendonly no"),
        ("ERR Write commands not allowed after non deterministic commands.", "lua-replicate-commands yes"),
    ],
)
def test_redis_error_message_suggests_matching_remedy(text: str, remedy: str) -> None:
    """The server's own advice is used if it gives any. Otherwise each cause has its own setting."""
    assert remedy in explain_error_reply(TCP_CONTEXT, text).message


@pytest.mark.parametrize("eligibility", ["replica", "cluster", "sentinel", "evicts:allkeys-lru", "mode:odd"])
def test_ineligible_server_message_explains_reason(eligibility: str) -> None:
    """Each status that the script returns has a message."""
    failure = explain_eligibility(TCP_CONTEXT, eligibility)
    assert failure.kind == ELIGIBILITIES[eligibility.split(":", maxsplit=1)[0]][0]
    assert is_well_formed_message(failure), failure.message


def test_eviction_message_names_the_policy() -> None:
    """The operator can then find it in the server's configuration."""
    assert "allkeys-lru" in explain_eligibility(TCP_CONTEXT, "evicts:allkeys-lru").message


def certificate_error() -> ssl.SSLCertVerificationError:
    """Build the error that ssl raises for a host name mismatch."""
    error = ssl.SSLCertVerificationError(1, "certificate verify failed")
    error.verify_message = "Hostname mismatch"
    error.verify_code = 62
    return error


def tls_error(reason: str) -> ssl.SSLError:
    """Build the error that ssl raises for an OpenSSL reason code."""
    error = ssl.SSLError(1, f"[SSL: {reason}] …")
    error.reason = reason
    return error


TCP_ERRORS = {
    ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused"): RedisFailureKind.REFUSED,
    OSError(errno.EHOSTUNREACH, "No route to host"): RedisFailureKind.UNREACHABLE,
    OSError(errno.ENETUNREACH, "Network is unreachable"): RedisFailureKind.UNREACHABLE,
    ConnectionResetError(errno.ECONNRESET, "Connection reset by peer"): RedisFailureKind.CONNECTION_LOST,
    socket.gaierror(socket.EAI_NONAME, "Name or service not known"): RedisFailureKind.NAME_NOT_FOUND,
    certificate_error(): RedisFailureKind.CERTIFICATE,
    tls_error("WRONG_VERSION_NUMBER"): RedisFailureKind.PLAIN_PORT,
    tls_error("TLSV13_ALERT_CERTIFICATE_REQUIRED"): RedisFailureKind.CERTIFICATE,
    tls_error("NO_PROTOCOLS_AVAILABLE"): RedisFailureKind.TLS,
    InvalidResponse("b'H'"): RedisFailureKind.PROTOCOL,
    exceptions.ConnectionError("closed by the server"): RedisFailureKind.CONNECTION_LOST,
}
UNIX_ERRORS = {
    FileNotFoundError(errno.ENOENT, "No such file or directory"): RedisFailureKind.NO_SOCKET,
    PermissionError(errno.EACCES, "Permission denied"): RedisFailureKind.SOCKET_FORBIDDEN,
    ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused"): RedisFailureKind.REFUSED,
}


@pytest.mark.parametrize(("error", "kind"), (TCP_ERRORS | UNIX_ERRORS).items())
def test_connection_errors_are_classified_and_explained(error: Exception, kind: RedisFailureKind) -> None:
    """This covers DNS, socket, TLS and protocol errors, also when a connection error wraps them."""
    wrapped = exceptions.ConnectionError("not connected")
    wrapped.__cause__ = error
    for shown in (error, wrapped):
        failure = explain_failure(TCP_CONTEXT if error in TCP_ERRORS else UNIX_CONTEXT, shown)
        assert failure.kind is kind
        assert is_well_formed_message(failure), failure.message


@pytest.mark.parametrize("phase", ["resolving", "connecting", "handshaking", "answering"])
def test_timeout_in_each_phase_is_explained_with_its_duration(phase: str) -> None:
    """Resolving, connecting and waiting for the reply each have a different remedy."""
    failure = explain_timeout(TCP_CONTEXT, phase, 1000)
    assert "1000 ms" in failure.message
    assert is_well_formed_message(failure)


def test_every_error_reply_rule_is_reachable() -> None:
    """No pattern is shadowed by earlier ones: each kind occurs among the sample errors."""
    reached = {row[0] for row in RECORDED_ERRORS} | set(HANDWRITTEN_ERRORS)
    assert {row.kind for row in ERROR_REPLY_RULES.values()} <= reached


@pytest.mark.parametrize(
    ("name", "location"),
    [("10.0.0.22:7380/0", "10.0.0.22:7380"), ("::1:7380/0", "[::1]:7380"), ("a", "b:7380")],
)
def test_address_of_a_dead_server_appears_once(name: str, location: str) -> None:
    """A default name already has it."""
    context = RedisErrorContext(name, location, "prod")
    refusal = explain_failure(context, OSError(errno.ECONNREFUSED, "Connection refused"))
    for failure in (refusal, explain_timeout(context, "connecting", 1000)):
        assert failure.message.count(":7380") == 1


@pytest.mark.parametrize("phase", ["connecting", "answering"])
def test_timeout_is_not_answered_with_a_longer_lease(phase: str) -> None:
    """The link may be dead. Only the doctor measures whether a server is slow."""
    assert "lease" not in explain_timeout(TCP_CONTEXT, phase, 1000).message
