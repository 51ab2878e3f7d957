"""DNS lookups run in threads: a hung one has a timeout, and the last good address stays in use."""

import asyncio
import socket
from collections.abc import Iterator

import pytest

from leader.redis_client.resolver import CachingDnsResolver
from tests.support.polling import WAIT_TIMEOUT_S, eventually
from tests.unit.redis_client.fake_resolver import FakeResolver


@pytest.fixture
def system(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeResolver]:
    """Replace the system resolver with a fake."""
    fake = FakeResolver()
    monkeypatch.setattr(socket, "getaddrinfo", fake.getaddrinfo)
    yield fake
    fake.may_reply.set()


async def test_ip_address_needs_no_dns_lookup() -> None:
    """Numeric addresses are returned unchanged."""
    assert await CachingDnsResolver("127.0.0.1", 6379).resolve(WAIT_TIMEOUT_S) == ("127.0.0.1",)
    assert await CachingDnsResolver("::1", 6379).resolve(WAIT_TIMEOUT_S) == ("::1",)


async def test_hostname_is_looked_up_on_every_resolve(system: FakeResolver) -> None:
    """A changed address is therefore picked up."""
    resolver = CachingDnsResolver("db", 6379)
    assert await resolver.resolve(WAIT_TIMEOUT_S) == ("10.0.0.1",)
    system.addresses = ["10.0.0.2", "10.0.0.3"]
    assert await resolver.resolve(WAIT_TIMEOUT_S) == ("10.0.0.2", "10.0.0.3")


async def test_failed_dns_lookup_returns_last_good_address(system: FakeResolver) -> None:
    """A name server outage does not make a Redis server unreachable."""
    resolver = CachingDnsResolver("db", 6379)
    await resolver.resolve(WAIT_TIMEOUT_S)
    system.error = socket.gaierror(socket.EAI_AGAIN, "Temporary failure")
    assert await resolver.resolve(WAIT_TIMEOUT_S) == ("10.0.0.1",)


async def test_failed_dns_lookup_without_cached_address_raises(system: FakeResolver) -> None:
    """The error keeps its reason."""
    system.error = socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    with pytest.raises(socket.gaierror, match="not known"):
        await CachingDnsResolver("db", 6379).resolve(WAIT_TIMEOUT_S)


async def test_hung_dns_lookup_times_out_and_uses_one_thread(system: FakeResolver) -> None:
    """No second lookup starts while one hangs. The last good address is used meanwhile."""
    resolver = CachingDnsResolver("db", 6379)
    await resolver.resolve(WAIT_TIMEOUT_S)
    system.may_reply.clear()
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        assert await resolver.resolve(0) == ("10.0.0.1",)
        hung_lookup = resolver._lookup
        await eventually(lambda: system.lookup_count == 2)
        for _ in range(2):
            assert await resolver.resolve(0) == ("10.0.0.1",)
    assert resolver._lookup is hung_lookup
    assert system.lookup_count == 2


async def test_hung_dns_lookups_do_not_delay_other_hosts(system: FakeResolver) -> None:
    """Each lookup has its own thread, because the shared pool would be full."""
    system.may_reply.clear()
    hung = [
        asyncio.create_task(CachingDnsResolver(f"hung{number}", 1).resolve(WAIT_TIMEOUT_S))
        for number in range(40)
    ]
    await eventually(lambda: system.lookup_count == len(hung))
    assert await CachingDnsResolver("127.0.0.1", 1).resolve(WAIT_TIMEOUT_S) == ("127.0.0.1",)
    system.may_reply.set()
    assert await asyncio.gather(*hung) == [("10.0.0.1",)] * len(hung)


async def test_last_working_address_is_tried_first(system: FakeResolver) -> None:
    """This holds as long as the name still resolves to that address."""
    system.addresses = ["10.0.0.1", "10.0.0.2"]
    resolver = CachingDnsResolver("db", 6379)
    await resolver.resolve(WAIT_TIMEOUT_S)
    resolver.prefer("10.0.0.2")
    system.error = socket.gaierror(socket.EAI_AGAIN, "Temporary failure")
    assert await resolver.resolve(WAIT_TIMEOUT_S) == ("10.0.0.2", "10.0.0.1")
    system.error = None
    assert await resolver.resolve(WAIT_TIMEOUT_S) == ("10.0.0.2", "10.0.0.1")
    system.addresses = ["10.0.0.3"]
    assert await resolver.resolve(WAIT_TIMEOUT_S) == ("10.0.0.3",)


async def test_late_dns_lookup_still_updates_the_cache(system: FakeResolver) -> None:
    """Otherwise a name server that is always slow would hide a new address forever."""
    resolver = CachingDnsResolver("slow", 6379)
    await resolver.resolve(WAIT_TIMEOUT_S)
    system.may_reply.clear()
    system.addresses = ["10.0.0.2"]
    assert await resolver.resolve(0) == ("10.0.0.1",)
    system.may_reply.set()
    await resolver._lookup
    system.may_reply.clear()
    assert await resolver.resolve(0) == ("10.0.0.2",)
