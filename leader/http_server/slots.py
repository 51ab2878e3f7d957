"""The slots for responses that keep a connection open: streams, and responses that are produced later.

Jobs have separate slots, which only users who may run jobs and the lines of system crontabs can take. So
jobs and other clients cannot crowd each other out.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from leader.base.immutable import immutable
from leader.http_server.connection import HttpConnection
from leader.http_server.http import HttpResponse, error_response
from leader.http_server.limits import ClientId, HttpServerLimits
from leader.http_server.peers import PeerCredentials


@immutable
class ClientPrivileges:
    """The checks that decide which slots a client may take."""

    is_exempt_from_quota: Callable[[PeerCredentials | None], bool]
    may_run_jobs: Callable[[PeerCredentials | None], bool]


@dataclass(slots=True)
class SlotPool:
    """A fixed number of slots, and the connections that occupy them."""

    size: int
    connections: set[HttpConnection] = field(default_factory=set)
    counts: Counter[ClientId] = field(default_factory=Counter)
    """The number of occupied slots, by client."""

    @property
    def is_full(self) -> bool:
        """Whether all slots are occupied."""
        return len(self.connections) >= self.size

    def add(self, connection: HttpConnection) -> None:
        """Occupy a slot."""
        self.connections.add(connection)
        self.counts[connection.client_id] += 1

    def discard(self, connection: HttpConnection) -> None:
        """Free a connection's slot, if it has one."""
        if connection in self.connections:
            self.connections.remove(connection)
            self.counts[connection.client_id] -= 1
            if not self.counts[connection.client_id]:
                del self.counts[connection.client_id]


class _SlotsOfOneKind:
    """The pools for either streams or deferred responses."""

    def __init__(self, limits: HttpServerLimits, job_slots: int, ordinary_slots: int, refusal: str) -> None:
        self.jobs = SlotPool(job_slots)
        self.ordinary = SlotPool(ordinary_slots)
        self.unprivileged = SlotPool(ordinary_slots // limits.all_guests)
        """The ordinary slots that unprivileged clients may occupy together."""
        self.quota = max(1, ordinary_slots // limits.guests)
        """The ordinary slots that one unprivileged client may occupy."""
        self.refusal = refusal

    def exceeded_limit(self, client_id: ClientId, *, is_exempt_from_quota: bool) -> str:
        """Describe the limit that keeps a client from an ordinary slot, or return "" if one is free."""
        if self.ordinary.is_full:
            return f"{self.ordinary.size} in all"
        if is_exempt_from_quota:
            return ""
        if self.unprivileged.is_full:
            return f"{self.unprivileged.size} for all unprivileged users"
        return f"{self.quota} per user" if self.unprivileged.counts[client_id] >= self.quota else ""


class ResponseSlots:
    """Assign slots to the streaming and deferred responses of one listener."""

    def __init__(self, limits: HttpServerLimits, privileges: ClientPrivileges) -> None:
        self._privileges = privileges
        self._streams = _SlotsOfOneKind(
            limits,
            limits.job_streams,
            limits.streams,
            "too many clients are streaming (the limit is {}): close one, or poll /v1/status",
        )
        self._waiting = _SlotsOfOneKind(
            limits,
            limits.job_waiting,
            limits.waiting,
            "too many clients are waiting (the limit is {}): try again later",
        )

    @property
    def job_count(self) -> int:
        """The number of connections in the slots for jobs."""
        return len(self._streams.jobs.connections) + len(self._waiting.jobs.connections)

    def exceeds_quota(self, client_id: ClientId, response: HttpResponse) -> bool:
        """Return whether a response needs a slot that an unprivileged client would not get."""
        if response.produce is None and response.subscribe is None:
            return False
        slots = self._waiting if response.produce is not None else self._streams
        return bool(slots.exceeded_limit(client_id, is_exempt_from_quota=False))

    def reserve(self, connection: HttpConnection, response: HttpResponse) -> HttpResponse | None:
        """Reserve a slot for a response. If none is free, return the response to send instead."""
        slots = self._waiting if response.produce is not None else self._streams
        # Anyone may open a guard, so the route alone does not entitle a client to a slot for jobs.
        if response.is_job_authorized or (
            response.is_for_job and self._privileges.may_run_jobs(connection.peer)
        ):
            if not slots.jobs.is_full:
                slots.jobs.add(connection)
                return None
            if response.on_job_slots_full is not None:
                return response.on_job_slots_full(slots.jobs.size)
        is_exempt = self._privileges.is_exempt_from_quota(connection.peer)
        if limit := slots.exceeded_limit(connection.client_id, is_exempt_from_quota=is_exempt):
            return error_response(503, slots.refusal.format(limit))
        slots.ordinary.add(connection)
        if not is_exempt:
            slots.unprivileged.add(connection)
        return None

    def release(self, connection: HttpConnection) -> None:
        """Free a connection's slot, if it has one."""
        for slots in (self._streams, self._waiting):
            for pool in (slots.jobs, slots.ordinary, slots.unprivileged):
                pool.discard(connection)
