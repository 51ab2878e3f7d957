"""Operations shared by the blocking and asyncio clients: queries, waits, guards and control requests.

They are coroutines. The blocking client supplies I/O that never suspends, and uses `run_blocking`.
"""

import json
import os
from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Any, Generic, Protocol, TypeVar

from leader.api.lease_policy import NS_PER_MS, Judge
from leader.api.queries import Asker
from leader.api.token import own_work, token
from leader.api.transport import SureAnswer, carried_out, checked, document, path_of, sure, unreachable
from leader.clock import SECOND_NS, now_ns
from leader.durations import format_duration
from leader.errors import AgentUnreachable, LeadershipLost, UsageError
from leader.protocol.snapshot import Leadership

POLL_S = 0.1
RESUMES_S = 0.05
"""Retry interval while a restarted agent has not yet resumed its lease."""
NEVER_NS = 2**63
DEFAULT_PATIENCE_S = 300.0
"""Default timeout of a hand-over, including the wait for running jobs."""

MARGIN_S = 5.0
"""Extra time for a control request, added to the agent's own wait or to the query timeout."""


class StandingGuard(Protocol):
    """The interface common to blocking and asyncio guard connections."""

    lease_ms: int

    def close(self) -> None:
        """Close the connection."""


GuardKind = TypeVar("GuardKind", bound=StandingGuard)


class Patience:
    """The deadline, last response and last error of one wait for leadership."""

    def __init__(self, timeout: float | None) -> None:
        """Start a wait of `timeout` seconds; None waits forever, and 0 allows a single request."""
        self._timeout = timeout
        self._asks_once = timeout is not None and timeout <= 0
        self._until_ns = NEVER_NS if timeout is None else now_ns() + int(timeout * SECOND_NS)
        self._last: Leadership | None = None
        self._silence: AgentUnreachable | None = None

    def question_ns(self, question_s: float) -> int:
        """Return the deadline for a request sent now."""
        until_ns = now_ns() + int(question_s * SECOND_NS)
        return until_ns if self._asks_once else min(until_ns, self._until_ns)

    def hear(self, leadership: Leadership) -> None:
        """Record the latest response."""
        self._last = leadership

    def miss(self, error: AgentUnreachable) -> None:
        """Record a failed request. A timeout caused by the end of the wait does not hide an earlier error."""
        if self._silence is None or now_ns() < self._until_ns:
            self._silence = error

    def pause_s(self) -> float | None:
        """Return the seconds to sleep before the next request, or None if the wait has timed out.

        Raises:
            AgentUnreachable: the agent never responded before the timeout.
        """
        left_s = (self._until_ns - now_ns()) / SECOND_NS
        if left_s > 0:
            return min(POLL_S, left_s)
        if self._last is None and self._silence is not None:
            raise self._silence
        return None

    def over(self, election: str) -> TimeoutError:
        """Build the timeout error, naming the actual leader or the reason why this node was not usable."""
        if self._last is None or self._last.leader:
            reason = str(self._silence or "its leadership ended meanwhile")
        else:
            reason = self._last.who("leads it")
        return TimeoutError(f"this node did not lead {election} within {self._timeout:g} s: {reason}")


class Steps(Asker, ABC, Generic[GuardKind]):
    """Client logic independent of the I/O model. The public methods document the exceptions."""

    @abstractmethod
    async def _fetch(self, path: str, deadline_ns: int, body: bytes | None = None) -> tuple[int, bytes]:
        """Send a GET, or a POST if there is a body, and return the response's status and body."""

    @abstractmethod
    async def _guard(self, election: str, deadline_ns: int) -> GuardKind:
        """Open a guard connection for an election."""

    @abstractmethod
    async def _rest(self, pause_s: float) -> None:
        """Sleep for the given number of seconds."""

    # Queries.

    async def _content(
        self, path: str, deadline_ns: int, body: bytes | None = None
    ) -> tuple[int, dict[str, Any]]:
        try:
            status, answer = await self._fetch(path, deadline_ns, body)
            return status, document(answer)
        except (OSError, ValueError) as error:
            raise unreachable(self.socket_path, error) from error

    async def _shown(self, path: str, deadline_ns: int) -> dict[str, Any]:
        return checked(*await self._content(path, deadline_ns), self.socket_path)

    async def _sure(self, election: str, deadline_ns: int) -> SureAnswer:
        """Query the leadership, counting its validity from just before the request."""
        asked_ns = now_ns()
        return sure(await self._shown(path_of(election, "/leader"), deadline_ns), asked_ns, self.socket_path)

    async def _leadership(self, election: str) -> Leadership:
        deadline_ns = self._deadline_ns()
        answer = await self._sure(election, deadline_ns)
        if answer.is_outdated and now_ns() < deadline_ns:
            answer = await self._sure(election, deadline_ns)
        return answer.counted_down()

    async def _check(self, election: str | None, term: int | None, for_s: float) -> Leadership:
        own, deadline_ns = token(os.environ, election, term), self._deadline_ns()
        while True:
            leadership = (await self._sure(own.election, deadline_ns)).counted_down()
            doubt = own.doubt(leadership, for_s)
            if not doubt:
                return leadership
            if not own.may_come_back(leadership) or now_ns() + int(RESUMES_S * SECOND_NS) >= deadline_ns:
                raise LeadershipLost(doubt)
            await self._rest(RESUMES_S)

    async def _wait(self, election: str, timeout: float | None, *, any_node: bool) -> Leadership | None:  # noqa: ASYNC109 - expiry returns None instead of raising
        patience = Patience(timeout)
        while True:
            try:
                leadership = (await self._sure(election, patience.question_ns(self.timeout))).counted_down()
            except AgentUnreachable as error:
                patience.miss(error)
            else:
                patience.hear(leadership)
                if leadership.leader or (any_node and leadership.holder):
                    return leadership
            pause_s = patience.pause_s()
            if pause_s is None:
                return None
            await self._rest(pause_s)

    # Work under a leadership.

    async def _lead(
        self, election: str, patience: Patience, grace_s: float | None
    ) -> tuple[GuardKind, SureAnswer, Judge]:
        """Wait until this node leads and a guard is open; return the guard, response and lease policy."""
        while True:
            try:
                leadership = (await self._sure(election, patience.question_ns(self.timeout))).counted_down()
                patience.hear(leadership)
                joined = await self._join(election, patience, grace_s) if leadership.leader else None
            except AgentUnreachable as error:
                patience.miss(error)
                joined = None
            if joined:
                return joined
            pause_s = patience.pause_s()
            if pause_s is None:
                raise patience.over(election)
            await self._rest(pause_s)

    async def _join(
        self, election: str, patience: Patience, grace_s: float | None
    ) -> tuple[GuardKind, SureAnswer, Judge] | None:
        """Open a guard, then confirm the leadership, so that a hand-over in between is detected."""
        guard = await self._guard(election, patience.question_ns(self.timeout))
        try:
            won = await self._sure(election, patience.question_ns(self.timeout))
            if won.leadership.leader:
                return guard, won, judge_of(won, guard.lease_ms, grace_s)
        except BaseException:
            guard.close()
            raise
        guard.close()
        return None

    # Control requests.

    async def _order(
        self, path: str, body: Mapping[str, object], patience_s: float | None = None
    ) -> dict[str, Any]:
        """Send a control request and return its result. The default timeout is a little above a query's."""
        patience_s = self.timeout + MARGIN_S if patience_s is None else patience_s
        deadline_ns = now_ns() + int(patience_s * SECOND_NS)
        status, content = await self._content(path, deadline_ns, json.dumps(body).encode())
        return carried_out(status, content, self.socket_path)

    async def _step_down(
        self,
        election: str,
        to: str | None,
        patience_s: float,
        *,
        drain: bool,
        force: bool,
    ) -> dict[str, Any]:
        body = {"to": to, "drain": drain, "force": force, "timeout_ms": int(patience_s * 1000)}
        body |= own_work(os.environ, election)
        return await self._order(path_of(election, "/step-down"), body, patience_s + MARGIN_S)


def judge_of(won: SureAnswer, lease_ms: int, grace_s: float | None) -> Judge:
    """Create the lease policy for work that starts now and needs `grace_s` seconds to stop.

    Raises:
        UsageError: the grace leaves no room for a renewal that is late.
    """
    if grace_s is not None and not 0 <= grace_s <= lease_ms / 2000:
        raise UsageError(
            f"a grace of {grace_s:g} s is not between 0 and half of the lease, "
            f"{format_duration(lease_ms)}: "
            "use a shorter one, or raise quorum.lease"
        )
    grace_ns = None if grace_s is None else int(grace_s * SECOND_NS)
    return Judge(now_ns(), lease_ms * NS_PER_MS, won.leadership.term, won.until_ns, grace_ns)
