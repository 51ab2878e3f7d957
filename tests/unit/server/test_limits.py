"""Who has to make room, and whose turn it is: no party takes another one's place or time."""

import asyncio
import os
import socket
from collections.abc import Callable

import pytest

from leader.base import clock
from leader.server.limits import ConnectionSlotsByClient, FairRequestScheduler, identify_client

NS_PER_MS = 1_000_000


def test_who_makes_room_is_the_longest_there_of_the_party_that_has_the_most() -> None:
    """However long one of a small party has been there."""
    places: ConnectionSlotsByClient[str] = ConnectionSlotsByClient()
    places.put("small", "old", 1)
    for number in range(3):
        places.put("large", f"n{number}", 2 + number)
    assert places.eviction_candidate() == ("n0", 2)
    places.put("large", "n0", 9)
    assert places.eviction_candidate() == ("n1", 3)
    assert (len(places), places.count("large"), places.count("nobody")) == (4, 3, 0)


def test_a_place_that_is_given_back_is_nobodys() -> None:
    """Also twice, also of one who never had any."""
    places: ConnectionSlotsByClient[str] = ConnectionSlotsByClient()
    places.put("p", "a", 1)
    for member in ("a", "a", "b"):
        places.discard("p", member)
    assert (len(places), places.eviction_candidate(), places.oldest_per_client()) == (0, None, [])


@pytest.mark.parametrize(
    ("address", "party"),
    [
        (("10.0.0.1", 5), "10.0.0.1"),
        (("2001:db8:1:2:3::4", 5, 0, 0), 0x2001_0DB8_0001_0002),
        (("fe80::1%eth0", 5, 0, 2), 0xFE80_0000_0000_0000),
    ],
)
def test_over_the_network_a_party_is_an_address_or_the_network_of_one(address: object, party: object) -> None:
    """Whoever has an IPv6 network has all of its addresses."""
    with socket.socket() as client:
        assert identify_client(client, address) == party


def test_on_this_machine_a_party_is_a_user() -> None:
    """As the kernel says, whatever the client claims."""
    here, there = socket.socketpair()
    with here, there:
        assert identify_client(here, "") == os.geteuid()


def busy(turns: FairRequestScheduler, party: str, done: list[str], left: int) -> Callable[[], None]:
    """Work that takes a whole round each time, so often."""

    def work() -> None:
        done.append(party)
        until = clock.now_ns() + 2 * NS_PER_MS
        while clock.now_ns() < until:
            pass
        if left > 1:
            turns.enqueue(party, busy(turns, party, done, left - 1))

    return work


async def test_parties_take_turns_however_much_one_of_them_wants() -> None:
    """A hundred of one user's that wait delay the one of another by no more than one."""
    turns, done = FairRequestScheduler(1), list[str]()
    for _ in range(20):
        turns.enqueue("many", busy(turns, "many", done, 1))
    turns.enqueue("one", busy(turns, "one", done, 1))
    while len(done) < 21:  # noqa: ASYNC110 - each look is a round of the loop
        await asyncio.sleep(0)
    assert done.index("one") <= 2


async def test_a_round_of_the_loop_has_little_time_for_all_of_it() -> None:
    """The agent's own work comes in between: as many rounds as pieces that each take a whole one."""
    turns, done, rounds = FairRequestScheduler(1), list[str](), 0
    turns.enqueue("p", busy(turns, "p", done, 10))
    while len(done) < 10:
        rounds += 1
        await asyncio.sleep(0)
    assert rounds >= 10
