"""Admission, idle timeouts and eviction of the connections on one listening socket.

When the server is full, the client with the most idle connections loses its longest idle one. A user or
address that opens many connections therefore displaces only its own. A connection that has sent nothing costs
little more than a descriptor.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable

from leader.server import probes
from leader.server.connection import Connection
from leader.server.http import Request, Response
from leader.server.limits import Limits, Party, PartyPlaces, Turns, party_of
from leader.server.peers import Peer
from leader.server.source import EventListener, Leave
from leader.server.streams import Streams


class Newcomer:
    """An accepted socket that has not sent any data yet."""

    def __init__(self, client: socket.socket, party: Party, host: "Listener") -> None:
        self.client = client
        self.party = party
        self._host = host
        client.setblocking(False)
        asyncio.get_running_loop().add_reader(client.fileno(), self._hear)

    def has_asked(self) -> bool:
        """Return whether data has arrived that the event loop has not yet handled."""
        try:
            return bool(self.client.recv(1, socket.MSG_PEEK))
        except OSError:
            return False

    def _hear(self) -> None:
        asyncio.get_running_loop().remove_reader(self.client.fileno())
        self._host.spoke(self)

    def retire(self) -> None:
        """Stay open during shutdown, so that the client can still send its request."""

    def close(self) -> None:
        """Close the socket; there is no response to flush."""
        self.abort()

    def abort(self) -> None:
        """Close the socket immediately."""
        if self.client.fileno() >= 0:
            asyncio.get_running_loop().remove_reader(self.client.fileno())
            self.client.close()
            self._host.closed(self)


RETRY_S = 0.1
FREED = 16
"""Retry delay, and idle connections to evict, when descriptors or memory run out (the agent needs some)."""

LAST_QUESTION_S = 0.5
"""Time for connected clients to send their request at shutdown, so that a reload rejects none."""

FAREWELL_S = 1.0
"""Time for clients to read their responses at shutdown."""


Guest = Connection | Newcomer
Trusted = Callable[[Peer | None], bool]
"""Tests whether a peer is privileged. Other peers get only a share of the waiting and stream slots."""


class Listener:
    """Accept connections on one socket and keep them within the limits."""

    def __init__(
        self,
        listening: socket.socket,
        respond: Callable[[Request], Response],
        limits: Limits,
        trusted: Trusted,
    ) -> None:
        self.limits = limits
        self.respond = respond
        self.turns = Turns(limits.turn_ms)
        self.buffer = bytearray(limits.read_bytes)
        self._streams = Streams(limits)
        self._trusted = trusted
        self._listening = listening
        self._loop = asyncio.get_running_loop()
        self._guests: set[Guest] = set()
        self._idle: PartyPlaces[Guest] = PartyPlaces()
        self._waiting: PartyPlaces[Connection] = PartyPlaces()
        self._strangers: dict[str, PartyPlaces[Connection]] = {
            "waiting": PartyPlaces(),
            "streams": PartyPlaces(),
        }
        """The waiting and stream slots that unprivileged clients occupy."""
        self._unread: PartyPlaces[Connection] = PartyPlaces()
        self._unread_bytes: dict[Connection, int] = {}
        self._arriving: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._accepts = False
        self._stopped = False

    def start(self) -> None:
        """Start accepting. The socket must already listen, and the caller must close it."""
        self._listening.settimeout(0)
        self._accept_again()

    async def stop(self) -> None:
        """Stop accepting and close all connections except streams; keep the socket open for a successor.

        Connections that have already been idle for the whole grace period close at once. Repeated calls do
        nothing.
        """
        if self._stopped:
            return
        self._stopped = True
        self._pause()
        if self._timer is not None:
            self._timer.cancel()
        self._cut_off_idle(LAST_QUESTION_S + FAREWELL_S)
        for guest in self._passing():
            guest.retire()
        await self._emptied(LAST_QUESTION_S)
        for guest in self._passing():
            guest.close()
        await self._emptied(FAREWELL_S)
        for guest in self._passing():
            guest.abort()

    def cut_off_all(self) -> None:
        """End all streams and abort the remaining connections.

        Data already in the kernel is still delivered.
        """
        self._streams.end_all()
        for guest in tuple(self._guests):
            self._cut_off(guest)

    def _passing(self) -> list[Guest]:
        """Return all connections except streams whose readers are up to date."""
        return [guest for guest in self._guests if not (isinstance(guest, Connection) and guest.keeps_up)]

    async def _emptied(self, within_s: float) -> None:
        """Wait until the connections being drained have closed, or until the timeout."""
        deadline = self._loop.time() + within_s
        while (self._passing() or self._arriving) and self._loop.time() < deadline:  # noqa: ASYNC110 - once
            await asyncio.sleep(within_s / 100)

    # Callbacks from connections.

    def opened(self, connection: Connection) -> None:
        """Register a new connection and start its idle timeout."""
        self._guests.add(connection)
        if self._stopped:
            connection.retire()
            return
        self.answered(connection)

    def answered(self, connection: Connection) -> None:
        """Mark a connection as idle after a response, and move it to the back of the eviction queue."""
        self._leave_places(connection)
        self._rest(connection)

    def may_defer(self, connection: Connection) -> bool:
        """Reserve a slot for a deferred response and mark the connection busy.

        Return False if none is free.
        """
        if len(self._waiting) >= self.limits.waiting:
            return False
        if not self._admits(connection, "waiting", self.limits.waiting):
            return False
        self._waiting.put(connection.party, connection, self._loop.time())
        self._idle.discard(connection.party, connection)
        return True

    def may_stream(self, connection: Connection) -> bool:
        """Reserve a slot for a streaming response; return False if none is free."""
        return not self._streams.are_full and self._admits(connection, "streams", self.limits.streams)

    def _admits(self, connection: Connection, where: str, most: int) -> bool:
        """Charge an unprivileged client's own and collective quota; return False if either is used up."""
        if self._trusted(connection.peer):
            return True
        strangers = self._strangers[where]
        is_crowded = len(strangers) >= most // self.limits.all_guests
        if is_crowded or strangers.count(connection.party) >= max(1, most // self.limits.guests):
            return False
        strangers.put(connection.party, connection, self._loop.time())
        return True

    def streaming(self, connection: Connection, joins: Callable[[EventListener], Leave]) -> None:
        """Subscribe a streaming connection to its events and exempt it from the idle timeout."""
        self._idle.discard(connection.party, connection)
        self._streams.begin(connection, joins)

    def unread(self, connection: Connection, waiting_bytes: int) -> None:
        """Record a connection's unread bytes, and evict connections while the total exceeds the limit."""
        self._unread.discard(connection.party, connection)
        self._unread_bytes.pop(connection, None)
        if waiting_bytes:
            self._unread.put(connection.party, connection, self._loop.time())
            self._unread_bytes[connection] = waiting_bytes
        while sum(self._unread_bytes.values()) > self.limits.unread_bytes:
            found = self._unread.first_of_most()
            assert found is not None
            self._cut_off(found[0])

    def closed(self, guest: Guest) -> None:
        """Release a closed connection's slots and subscription, and resume accepting."""
        self._forget(guest)
        self._accept_again()

    def _forget(self, guest: Guest) -> None:
        self._guests.discard(guest)
        self._idle.discard(guest.party, guest)
        if isinstance(guest, Connection):
            self._streams.forget(guest)
            self._leave_places(guest)
            self._unread.discard(guest.party, guest)
            self._unread_bytes.pop(guest, None)

    def _leave_places(self, connection: Connection) -> None:
        self._waiting.discard(connection.party, connection)
        for strangers in self._strangers.values():
            strangers.discard(connection.party, connection)

    # Accepting connections.

    @property
    def _full(self) -> bool:
        return len(self._guests) + len(self._arriving) >= self.limits.connections

    def _accept_again(self) -> None:
        if not self._accepts and not self._stopped:
            self._accepts = True
            self._loop.add_reader(self._listening, self._accept)

    def _pause(self) -> None:
        if self._accepts:
            self._accepts = False
            self._loop.remove_reader(self._listening)

    def _accept(self) -> None:
        """Accept pending connections until the time budget is spent, so that other work can run."""
        is_first = True
        while is_first or self.turns.goes_on():
            is_first = False
            if self._full and not self._make_room():
                self._come_back(self.limits.pressed_ms / 1000)
                return
            try:
                client, address = self._listening.accept()
            except (BlockingIOError, ConnectionAbortedError, InterruptedError):
                return
            except OSError:
                for _ in range(FREED):
                    self._make_room()
                self._come_back(RETRY_S)
                return
            self._receive(client, party_of(client, address))

    def _come_back(self, after_s: float) -> None:
        """Pause accepting for `after_s` seconds, while clients wait in the kernel's backlog."""
        self._pause()
        self._loop.call_later(after_s, self._accept_again)

    def _make_room(self) -> bool:
        """Evict the longest idle connection of the client with the most; return False if it is too recent."""
        found = self._idle.first_of_most()
        if found is None or found[1] + self.limits.pressed_ms / 1000 > self._loop.time():
            return False
        guest = found[0]
        if isinstance(guest, Newcomer) and guest.has_asked():
            return False
        self._cut_off(guest)
        return True

    def _cut_off(self, guest: Guest) -> None:
        self._forget(guest)
        guest.abort()

    def _receive(self, client: socket.socket, party: Party) -> None:
        """Respond to a probe directly, attach any other request to the event loop, or wait for data."""
        try:
            said = client.recv(probes.LONGEST, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        except BlockingIOError:
            newcomer = Newcomer(client, party, self)
            self._guests.add(newcomer)
            self._rest(newcomer)
        except OSError:
            client.close()  # it is gone already
        else:
            if not said or self._answered_at_once(client, said):
                client.close()
            else:
                self._welcome(client, party)

    def spoke(self, newcomer: Newcomer) -> None:
        """Turn a pending socket into an HTTP connection now that it is readable."""
        self._forget(newcomer)
        self._welcome(newcomer.client, newcomer.party)

    def _answered_at_once(self, client: socket.socket, said: bytes) -> bool:
        """Respond to a one-shot probe directly on the socket; return whether that was possible.

        This takes half the time of an asyncio connection. The data was only peeked at, so other requests
        remain readable.
        """
        question = probes.read(said)
        if question is None or not question.closes:
            return False
        response = self.respond(Request(question.method, question.target))
        if response.later is not None:
            return False
        answer = probes.write(question, response)
        with contextlib.suppress(OSError):  # it is gone already
            client.recv(probes.LONGEST)  # closing with unread data would reset the connection
            client.send(answer)
        return True

    def _welcome(self, client: socket.socket, party: Party) -> None:
        task = self._loop.create_task(self._attach(client, party))
        self._arriving.add(task)
        task.add_done_callback(self._arriving.discard)

    async def _attach(self, client: socket.socket, party: Party) -> None:
        try:
            await self._loop.connect_accepted_socket(lambda: Connection(self, party), client)
        except OSError:
            client.close()

    # Idle timeouts.

    def _rest(self, guest: Guest) -> None:
        self._idle.put(guest.party, guest, self._loop.time())
        if self._timer is None:
            self._sweep()

    def _sweep(self) -> None:
        """Close connections whose idle timeout has expired, and schedule the next check."""
        self._timer = None
        patience_s = self.limits.idle_ms / 1000
        self._cut_off_idle(patience_s)
        earliest = min((since for _, since in self._idle.firsts()), default=None)
        if earliest is not None:
            self._timer = self._loop.call_at(earliest + patience_s, self._sweep)

    def _cut_off_idle(self, for_s: float) -> None:
        """Close connections that have been idle for at least `for_s` seconds."""
        now = self._loop.time()
        while late := [guest for guest, since in self._idle.firsts() if since + for_s <= now]:
            for guest in late:
                self._cut_off(guest)
