"""The TLS context is built once, off the event loop, and again when a file changes."""

import asyncio
import threading
from pathlib import Path

import pytest

from leader.redis_client import tls_contexts
from leader.redis_client.endpoint import RedisCredentials
from leader.redis_client.failures import RedisTlsFileError
from leader.redis_client.tls_contexts import get_tls_context
from tests.support.certificates import self_signed_certificate


@pytest.fixture
def builds(monkeypatch: pytest.MonkeyPatch) -> list[threading.Thread]:
    """The thread of each build, starting with an empty cache."""
    threads, build = [], tls_contexts.client_context
    monkeypatch.setattr(tls_contexts, "_contexts", {})
    monkeypatch.setattr(
        tls_contexts,
        "client_context",
        lambda *paths, verify: threads.append(threading.current_thread()) or build(*paths, verify=verify),
    )
    return threads


async def test_tls_verifies_certificate_and_hostname() -> None:
    """There is no option to disable verification."""
    context = await get_tls_context(RedisCredentials())
    assert context.check_hostname
    assert context.verify_mode.name == "CERT_REQUIRED"


async def test_all_connections_share_one_build_in_another_thread(builds: list[threading.Thread]) -> None:
    """The servers' passwords differ, and they connect at the same time."""
    first = await asyncio.gather(*(get_tls_context(RedisCredentials(password=word)) for word in "abc"))
    assert {*first} == {await get_tls_context(RedisCredentials())}
    assert len(builds) == 1
    assert builds != [threading.current_thread()]


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("source", ["ca_file", "system"])
async def test_replaced_certificate_is_loaded(
    source: str, builds: list[threading.Thread], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The same holds for an update of the system's trust store."""
    trusted = self_signed_certificate(tmp_path, "old")
    if source == "system":
        monkeypatch.setenv("SSL_CERT_FILE", str(trusted))
    credentials = RedisCredentials(ca_file=trusted if source == "ca_file" else None)
    before = await get_tls_context(credentials)
    self_signed_certificate(tmp_path, "new").replace(trusted)
    assert await get_tls_context(credentials) is not before
    assert len(builds) == 2


async def test_unusable_tls_file_is_named_in_error(tmp_path: Path) -> None:
    """The file is missing or is not a certificate."""
    garbage = tmp_path / "ca.pem"
    garbage.write_text("no certificate")
    for credentials in (
        RedisCredentials(ca_file=tmp_path / "missing.pem"),
        RedisCredentials(ca_file=garbage),
        RedisCredentials(cert_file=garbage, key_file=garbage),
    ):
        with pytest.raises(RedisTlsFileError, match=r"\.pem cannot be used"):
            await get_tls_context(credentials)
