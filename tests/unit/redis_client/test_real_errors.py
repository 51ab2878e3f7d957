"""Real failures of a connection are described without Python's text."""

import asyncio
import errno
import os
import socket
import ssl
from pathlib import Path

import pytest

from leader.redis_client.failures import RedisErrorContext, explain_failure
from tests.unit.python_errors import PYTHON_TEXT

CONTEXT = RedisErrorContext("10.0.0.11:7380/0", "10.0.0.11:7380", "prod", tls=True)


async def test_failed_connect_of_asyncio_has_the_systems_text() -> None:
    """Only a refusal can be provoked on loopback, so the test keeps its text and changes its number."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(OSError, match="Connect call failed") as caught:
            await asyncio.open_connection(*closed.getsockname())
    problem = explain_failure(CONTEXT, OSError(errno.EHOSTUNREACH, caught.value.strerror))
    cause = os.strerror(errno.EHOSTUNREACH)
    assert problem.fault == f"Redis server 10.0.0.11:7380/0 cannot be reached ({cause})"


@pytest.mark.parametrize("reply", [b"", b"-ERR unknown command\r\n", b"\x15\x03\x03\x00\x02\x02\x28"])
def test_failed_tls_handshake_does_not_quote_pythons_source(reply: bytes) -> None:
    """The server closes the connection, speaks plain text, or sends an alert."""
    incoming = ssl.MemoryBIO()
    incoming.write(reply)
    incoming.write_eof()
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(incoming, ssl.MemoryBIO(), server_hostname="x")
    with pytest.raises(ssl.SSLError, match="_ssl") as caught:
        client.do_handshake()
    assert not PYTHON_TEXT.search(explain_failure(CONTEXT, caught.value).message)


def test_tls_error_without_a_reason_does_not_quote_pythons_source() -> None:
    """Older versions of OpenSSL report a closed connection like this."""
    error = ssl.SSLEOFError(ssl.SSL_ERROR_EOF, "EOF occurred in violation of protocol (_ssl.c:1006)")
    assert not PYTHON_TEXT.search(explain_failure(CONTEXT, error).message)


def test_failed_lookup_and_socket_have_the_systems_text(tmp_path: Path) -> None:
    """The lookup asks no name server. Its error numbers are not those of `errno`."""
    with pytest.raises(socket.gaierror) as lookup:
        socket.getaddrinfo("redis", 1, flags=socket.AI_NUMERICHOST)
    assert f"has no address ({lookup.value.strerror})" in explain_failure(CONTEXT, lookup.value).fault
    with socket.socket(socket.AF_UNIX) as client, pytest.raises(OSError, match="too long") as connect:
        client.connect(str(tmp_path / ("x" * 200)))
    assert not PYTHON_TEXT.search(explain_failure(CONTEXT, connect.value).message)
