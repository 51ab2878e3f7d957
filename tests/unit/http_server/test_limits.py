"""Connection eviction and request scheduling: no client takes another's slots or time."""

import asyncio
import os
import socket
from collections.abc import Callable

import pytest

from leader.base import clock
from leader.http_server.limits import ConnectionSlotsByClient, FairRequestScheduler, identify_client

MILLISECOND_NS = 1_000_000


def test_eviction_picks_oldest_connection_of_client_with_most() -> None:
    """An older connection of a client with fewer connections is kept."""
    slots: ConnectionSlotsByClient[str] = ConnectionSlotsByClient()
    slots.put("small", "old", 1)
    for number in range(3):
        slots.put("large", f"n{number}", 2 + number)
    assert slots.eviction_candidate() == ("n0", 2)
    slots.put("large", "n0", 9)
    assert slots.eviction_candidate() == ("n1", 3)
    assert slots.oldest_per_client() == [("old", 1), ("n1", 3)]


def test_discarded_slot_is_freed() -> None:
    """Discarding it twice, or discarding an unknown connection, does no harm."""
    slots: ConnectionSlotsByClient[str] = ConnectionSlotsByClient()
    slots.put("p", "a", 1)
    for member in ("a", "a", "b"):
        slots.discard("p", member)
    assert (slots.eviction_candidate(), slots.oldest_per_client()) == (None, [])


@pytest.mark.parametrize(
    ("address", "client_id"),
    [
        (("10.0.0.1", 5), "10.0.0.1"),
        (("2001:db8:1:2:3::4", 5, 0, 0), 0x2001_0DB8_0001_0002),
        (("fe80::1%eth0", 5, 0, 2), 0xFE80_0000_0000_0000),
    ],
)
def test_tcp_client_is_identified_by_ipv4_address_or_ipv6_network(address: object, client_id: object) -> None:
    """The owner of an IPv6 network controls all of its addresses."""
    with socket.socket() as client:
        assert identify_client(client, address) == client_id


def test_ipv4_clients_of_a_dual_stack_listener_are_distinct():
    """Their mapped addresses all lie in one IPv6 /64 network."""
    hosts = ["192.0.2.1", "192.0.2.2"]
    assert [identify_client(None, (f"::ffff:{host}", 1, 0, 0)) for host in hosts] == hosts


def test_unix_socket_client_is_identified_by_uid() -> None:
    """The uid comes from the kernel, not from the client."""
    here, there = socket.socketpair()
    with here, there:
        assert identify_client(here, "") == os.geteuid()


def busy(scheduler: FairRequestScheduler, client_id: str, done: list[str], left: int) -> Callable[[], None]:
    """Return work that uses a whole iteration's time budget, and runs `left` times."""

    def work() -> None:
        done.append(client_id)
        until = clock.now_ns() + 2 * MILLISECOND_NS
        while clock.now_ns() < until:
            pass
        if left > 1:
            scheduler.enqueue(client_id, busy(scheduler, client_id, done, left - 1))

    return work


async def test_scheduler_alternates_between_clients() -> None:
    """One client's long queue barely delays another client's request."""
    scheduler, done = FairRequestScheduler(1), list[str]()
    for _ in range(20):
        scheduler.enqueue("many", busy(scheduler, "many", done, 1))
    scheduler.enqueue("one", busy(scheduler, "one", done, 1))
    while len(done) < 21:  # noqa: ASYNC110 - each check is one loop iteration
        await asyncio.sleep(0)
    assert done.index("one") <= 2


async def test_scheduler_yields_to_event_loop_when_budget_is_spent() -> None:
    """The agent's own work runs between requests that each use a whole budget."""
    scheduler, done, rounds = FairRequestScheduler(1), list[str](), 0
    scheduler.enqueue("p", busy(scheduler, "p", done, 10))
    while len(done) < 10:
        rounds += 1
        await asyncio.sleep(0)
    assert rounds >= 10
