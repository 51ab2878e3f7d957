"""TLS with a private CA: which certificates are trusted, and the message for each misconfiguration."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from leader.election.rules.calls import LeaseVerdict, ObserveLease
from leader.redis_client.endpoint import RedisCredentials
from leader.redis_client.error_replies import RedisFailureKind
from leader.redis_client.failures import RedisFailure, RedisNoReplyError
from tests.integration.instances_on_servers import lease_client, servers
from tests.integration.tls_servers import tls_server
from tests.support.agents import short_directory
from tests.support.certificates import VALID_NAMES, Authority, encrypted, self_signed_certificate

pytestmark = pytest.mark.needs("redis-server", "openssl")  # the embedded server has no TLS


@pytest.fixture(scope="module")
def authority() -> Iterator[Authority]:
    """One for all tests: making keys takes a while."""
    with short_directory() as directory:
        yield Authority(directory)


@contextlib.contextmanager
def tls_server_signed_by(
    authority: Authority, names: str = VALID_NAMES, days: int = 2, clients: str = "no"
) -> Iterator[int]:
    """The TLS port of a server whose certificate is for these names."""
    with tls_server(authority.issue("server", names, days), authority.ca_file, clients) as port:
        yield port


async def can_vote(url: str, credentials: RedisCredentials) -> bool:
    """Return whether a request to the URL succeeds."""
    async with lease_client(url, credentials=credentials) as client:
        return (await client.ask(ObserveLease())).verdict is LeaseVerdict.OBSERVED


async def connection_failure(url: str, credentials: RedisCredentials) -> RedisFailure:
    """Send a request that must fail, and return the failure."""
    async with lease_client(url, credentials=credentials) as client:
        with pytest.raises(RedisNoReplyError) as unanswered:
            await client.send()
        return unanswered.value.failure


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
async def test_server_signed_by_configured_ca_is_trusted(authority: Authority, host: str) -> None:
    """The certificate is valid for both the host name and the address."""
    with tls_server_signed_by(authority) as port:
        assert await can_vote(f"rediss://{host}:{port}", RedisCredentials(ca_file=authority.ca_file))


async def test_renewed_certificates_are_used_without_restart(authority: Authority, tmp_path: Path) -> None:
    """The CA file and the client certificate are reread for each new connection."""
    other = Authority(authority.directory, "other")
    files = [tmp_path / name for name in ("ca", "cert", "key")]

    def write(by: Authority) -> None:
        for file, source in zip(files, (by.ca_file, *by.issue("client")), strict=True):
            file.write_bytes(source.read_bytes())

    write(other)
    with tls_server_signed_by(authority, clients="yes") as port:
        async with lease_client(
            f"rediss://localhost:{port}", credentials=RedisCredentials("", "", "", *files)
        ) as client:
            with pytest.raises(RedisNoReplyError):
                await client.send()
            write(authority)
            assert (await client.ask(ObserveLease())).verdict is LeaseVerdict.OBSERVED


async def test_server_signed_by_unknown_ca_is_rejected(authority: Authority) -> None:
    """The message names the `ca_file` setting."""
    with tls_server_signed_by(authority) as port:
        failure = await connection_failure(f"rediss://localhost:{port}", RedisCredentials())
        assert failure.kind is RedisFailureKind.CERTIFICATE
        assert "ca_file" in failure.message


async def test_certificate_for_another_host_name_is_rejected(authority: Authority) -> None:
    """The host name is verified although the connection uses the resolved address."""
    with tls_server_signed_by(authority, names="DNS:elsewhere.example") as port:
        failure = await connection_failure(
            f"rediss://localhost:{port}", RedisCredentials(ca_file=authority.ca_file)
        )
        assert failure.kind is RedisFailureKind.CERTIFICATE
        assert "localhost" in failure.message


async def test_certificate_with_wrong_key_usage_is_rejected(authority: Authority) -> None:
    """The message mentions the extensions that a server certificate needs."""
    with tls_server_signed_by(authority, names=f"{VALID_NAMES}\nextendedKeyUsage=clientAuth") as port:
        failure = await connection_failure(
            f"rediss://localhost:{port}", RedisCredentials(ca_file=authority.ca_file)
        )
        assert failure.kind is RedisFailureKind.CERTIFICATE
        assert "with the required extensions" in failure.message


async def test_expired_server_certificate_is_rejected(authority: Authority) -> None:
    """The message says where to renew it."""
    with tls_server_signed_by(authority, days=-1) as port:
        failure = await connection_failure(
            f"rediss://localhost:{port}", RedisCredentials(ca_file=authority.ca_file)
        )
        assert failure.kind is RedisFailureKind.CERTIFICATE
        assert "has expired; renew it there" in failure.message


async def test_ca_file_replaces_the_system_trust_store(
    authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A CA that only the system trusts is rejected."""
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.ca_file))
    other = Authority(authority.directory, "other")
    with tls_server_signed_by(authority) as port:
        assert await can_vote(f"rediss://localhost:{port}", RedisCredentials())
        failure = await connection_failure(
            f"rediss://localhost:{port}", RedisCredentials(ca_file=other.ca_file)
        )
        assert "from an authority that this node does not trust" in failure.message


@pytest.mark.parametrize("days", [2, -1])
async def test_pinned_certificate_is_trusted_regardless_of_name_and_expiry(tmp_path: Path, days: int) -> None:
    """The server's clock may be wrong. Any other certificate is rejected."""
    pinned, other = (
        self_signed_certificate(tmp_path, "pinned", days),
        self_signed_certificate(tmp_path, "pinned-too", days),
    )
    with tls_server((pinned, pinned), pinned) as port:
        assert await can_vote(f"rediss://localhost:{port}", RedisCredentials(pinned_file=pinned))
        failure = await connection_failure(f"rediss://localhost:{port}", RedisCredentials(pinned_file=other))
        assert failure.kind is RedisFailureKind.CERTIFICATE
        assert "or pinned_file to the server's own" in failure.message


async def test_rejected_client_certificate_is_reported(authority: Authority) -> None:
    """It is from another CA, or expired. The connection reset may arrive before the TLS alert."""
    other = Authority(authority.directory, "other")
    with tls_server_signed_by(authority, clients="yes") as port:
        for cert, key in (other.issue("stranger"), authority.issue("late", days=-1)):
            credentials = RedisCredentials(ca_file=authority.ca_file, cert_file=cert, key_file=key)
            failure = await connection_failure(f"rediss://localhost:{port}", credentials)
            assert failure.kind in {RedisFailureKind.CERTIFICATE, RedisFailureKind.CONNECTION_LOST}
            assert "set cert_file and key_file under [quorum] tls to one that" in failure.message


async def test_encrypted_key_is_reported_without_a_passphrase_prompt(authority: Authority) -> None:
    """By default, OpenSSL would block on a prompt."""
    cert, key = authority.issue("client")
    credentials = RedisCredentials(ca_file=authority.ca_file, cert_file=cert, key_file=encrypted(key))
    with tls_server_signed_by(authority) as port:
        failure = await connection_failure(f"rediss://localhost:{port}", credentials)
        assert failure.kind is RedisFailureKind.UNUSABLE_FILE
        assert "has a passphrase, which an agent cannot enter" in failure.message


async def test_required_client_certificate_is_reported_until_configured(authority: Authority) -> None:
    """With the certificate, the server votes."""
    cert, key = authority.issue("client")
    with tls_server_signed_by(authority, clients="yes") as port:
        url = f"rediss://localhost:{port}"
        failure = await connection_failure(url, RedisCredentials(ca_file=authority.ca_file))
        assert failure.kind in {
            RedisFailureKind.CERTIFICATE,
            RedisFailureKind.CONNECTION_LOST,
        }  # a reset may overtake the reason
        assert "cert_file" in failure.message
        assert await can_vote(url, RedisCredentials(ca_file=authority.ca_file, cert_file=cert, key_file=key))


async def test_tls_connection_to_plaintext_port_is_reported(authority: Authority) -> None:
    """The message suggests the correct URL scheme."""
    with servers("redis", transport="tcp") as quorum:
        url = quorum.urls[0].replace("redis://", "rediss://")
        failure = await connection_failure(url, RedisCredentials(ca_file=authority.ca_file))
        assert failure.kind is RedisFailureKind.PLAIN_PORT  # it waits for the end of a line, and says nothing
        assert "redis:// instead of rediss://" in failure.message


async def test_plaintext_connection_to_tls_port_is_reported(authority: Authority) -> None:
    """The server disconnects or sends a TLS alert. Both messages suggest the cause."""
    with tls_server_signed_by(authority) as port:
        failure = await connection_failure(f"redis://localhost:{port}", RedisCredentials())
        assert failure.kind in {RedisFailureKind.PROTOCOL, RedisFailureKind.CONNECTION_LOST}
        assert "if that is a TLS port" in failure.message


async def test_missing_ca_file_is_reported_at_the_first_call(tmp_path: Path) -> None:
    """The file may be fixed or rotated while the agent runs."""
    with servers("redis", transport="tcp") as quorum:
        url = quorum.urls[0].replace("redis://", "rediss://")
        failure = await connection_failure(url, RedisCredentials(ca_file=tmp_path / "missing.pem"))
        assert failure.kind is RedisFailureKind.UNUSABLE_FILE
        assert "missing.pem" in failure.message
