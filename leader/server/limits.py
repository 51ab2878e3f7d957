"""How much one API server takes on, and who gets how much of it.

No client may harm the agent, and no user or address, here a party, push out another. Knows nothing of what is
shared out: places, or moments of the event loop.
"""

import asyncio
import socket
from collections import deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from ipaddress import IPv6Address
from typing import Generic, TypeVar

from leader import clock
from leader.server.peers import user_of

Party = Hashable
Member = TypeVar("Member")
BITS_OF_A_SITE = 64


@dataclass(frozen=True, slots=True)
class Limits:
    """Bounds per listening socket, and per connection.

    `pressed_ms` is the idle time after which a connection may have to make room when there are no more.
    `waiting` is how many may wait for an answer that takes its time, as a claim by `leader once` does. Of
    those places and of streams, one party without rights may have one in `guests`, all one in `all_guests`.
    `turn_ms` is how long connections are accepted and requests worked off in one round of the event loop,
    `steps` how much of one connection's input is before others have their turn.
    `read_bytes` is how much of that is read at once, `sent_bytes` what the kernel keeps of the answers to one
    client, `unread_bytes` what else all clients together may leave unread, and `discard_bytes` how much a
    connection may send that nobody reads any more.
    """

    connections: int = 2000
    streams: int = 1024
    waiting: int = 512
    guests: int = 8
    all_guests: int = 2
    turn_ms: int = 1
    steps: int = 16
    idle_ms: int = 30_000
    pressed_ms: int = 20
    header_bytes: int = 16_384
    body_bytes: int = 16_384
    read_bytes: int = 16_384
    sent_bytes: int = 32_768
    unread_bytes: int = 33_554_432
    stream_bytes: int = 262_144
    discard_bytes: int = 1_048_576


REMOTE = Limits(connections=256, streams=16, waiting=16)
"""On TCP fewer than on the Unix socket: strangers must neither starve the agent nor fill its memory."""


def party_of(client: socket.socket, address: object) -> Party:
    """The user of a process on this machine, as the kernel says; else the address, or network with IPv6."""
    match address:
        case (str(host), int(), int(), int()):
            return int(IPv6Address(host.partition("%")[0])) >> BITS_OF_A_SITE if ":" in host else host
        case (str(host), int()):
            return host
        case _:
            return user_of(client)


class PartyPlaces(Generic[Member]):
    """Who has a place, by party, and since when; in each party the longest there comes first."""

    def __init__(self) -> None:
        self._parties: dict[Party, dict[Member, float]] = {}
        self._size = 0

    def __len__(self) -> int:
        return self._size

    def count(self, party: Party) -> int:
        """How many places one party has."""
        return len(self._parties.get(party, ()))

    def put(self, party: Party, member: Member, since: float) -> None:
        """Give a place; who has one already is the last of its party from now on."""
        self.discard(party, member)
        self._parties.setdefault(party, {})[member] = since
        self._size += 1

    def discard(self, party: Party, member: Member) -> None:
        """Take the place back, if there is one."""
        members = self._parties.get(party, {})
        if members.pop(member, None) is not None:
            self._size -= 1
            if not members:
                del self._parties[party]

    def first_of_most(self) -> tuple[Member, float] | None:
        """Who has to make room: the longest there of the party that has the most; None if nobody is there."""
        most = max(self._parties.values(), key=len, default=None)
        return None if most is None else next(iter(most.items()))

    def firsts(self) -> list[tuple[Member, float]]:
        """The longest there of each party."""
        return [next(iter(members.items())) for members in self._parties.values()]


class Turns:
    """What is worked off in one round of the event loop, so that the agent's own work comes in between.

    What finds no time left waits for the next round, the parties one after the other.
    """

    def __init__(self, turn_ms: float) -> None:
        self._turn_ns = int(turn_ms * clock.MILLISECOND_NS)
        self._until_ns: int | None = None
        self._waiting: dict[Party, deque[Callable[[], None]]] = {}

    def goes_on(self) -> bool:
        """Whether there is time left in this round."""
        now = clock.now_ns()
        if self._until_ns is None:
            self._until_ns = now + self._turn_ns
            asyncio.get_running_loop().call_soon(self._begin)
        return now < self._until_ns

    def wait(self, party: Party, work: Callable[[], None]) -> None:
        """Do this in one of the next rounds."""
        self._waiting.setdefault(party, deque()).append(work)
        self.goes_on()

    def _begin(self) -> None:
        """A round begins, and who waits comes first."""
        self._until_ns = None
        while self._waiting and self.goes_on():
            party, queue = next(iter(self._waiting.items()))
            work = queue.popleft()
            del self._waiting[party]
            if queue:
                self._waiting[party] = queue
            work()
