"""Lease monitoring for `Client.run_while_leader`, in a background thread.

Like the asyncio version, it follows `leader/api/lease_policy.py` and cannot kill the work.
"""

import select
import threading
from collections.abc import Awaitable, Callable
from types import TracebackType
from typing import Self

from leader.api.claims import through
from leader.api.guard import Guard
from leader.api.lease_policy import HANDS_OVER, Judge, Step
from leader.api.transport import SureAnswer
from leader.clock import MILLISECOND_NS, SECOND_NS, now_ns
from leader.errors import AgentUnreachable, LeadershipLost, UnknownElection

FAILED = "monitoring the lease failed"


class KnownLeadership:
    """The election, term and deadline of the leadership under which a block runs."""

    def __init__(self, won: SureAnswer, vigil: Judge) -> None:
        """Wrap a response and its lease policy. The parameter names are public and must not change."""
        self._judge = vigil
        self.election, self.node = won.leadership.election, won.leadership.node
        self.term = vigil.term
        """The term of this leadership: the fencing token for writes made under it."""

    @property
    def deadline(self) -> float:
        """The lease's expiry, in seconds of Linux's `CLOCK_BOOTTIME`, which keeps running during suspend.

        It advances as the agent renews the lease. After it, another node may lead.
        """
        return self._judge.until_ns / SECOND_NS

    def remaining(self) -> float:
        """Return the seconds until the deadline, or 0 if it has passed."""
        return max(0, self._judge.until_ns - now_ns()) / SECOND_NS

    @property
    def reason(self) -> str:
        """The reason why the leadership was lost; empty until then."""
        return self._judge.why or ""


Ask = Callable[[str, int], Awaitable[SureAnswer]]
"""Queries the leadership, given an election and a deadline in nanoseconds."""


class Questioner:
    """Query the agent on behalf of a `LeasePolicy`, from a thread or a task."""

    def __init__(self, ask: Ask, election: str, judge: Judge) -> None:
        self._ask = ask
        self._election = election
        self._judge = judge

    async def question(self, deadline_ns: int) -> None:
        """Query the leadership and pass the result to the policy."""
        try:
            answer = await self._ask(self._election, deadline_ns)
        except UnknownElection:
            self._judge.hear(now_ns(), 0)
        except AgentUnreachable:
            self._judge.hear(now_ns(), None)
        else:
            self._judge.hear(now_ns(), answer.term, answer.until_ns)

    async def goes_on(self) -> bool:
        """Return whether the agent confirms the same term, which proves that the leadership had no gap."""
        try:
            return (await self._ask(self._election, now_ns() + SECOND_NS)).confirms(self._judge.term)
        except (AgentUnreachable, UnknownElection):
            return False


OnLoss = Callable[[str], object]
"""Callback that receives the reason why the leadership was lost."""


class Leading(KnownLeadership):
    """The leadership that a block of `run_while_leader` works under."""

    def __init__(self, won: SureAnswer, vigil: Judge) -> None:
        super().__init__(won, vigil)
        self.lost = threading.Event()
        """Set when the work must stop, because the deadline is near or the agent is handing over."""


class Watch:
    """Context manager that monitors a lease in a thread and notifies the block when it is lost."""

    def __init__(
        self, ask: Ask, path: str, guard: Guard, won: SureAnswer, judge: Judge, on_loss: OnLoss | None
    ) -> None:
        self.leading = Leading(won, judge)
        self._judge = judge
        self._questioner = Questioner(ask, self.leading.election, judge)
        self._path = path
        self._guard: Guard | None = guard
        self._on_loss = on_loss
        self._left = threading.Event()
        self._lock = threading.Lock()
        """Protects the guard, and orders the loss of the lease against the end of the block."""
        self._watches = True

    def __enter__(self) -> Self:
        name = f"leader-{self.leading.election}"
        threading.Thread(target=self._watch, name=name, daemon=True).start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        is_late = now_ns() >= self._judge.until_ns
        lost = self._leave()
        if kind is None and (lost or (is_late and not through(self._questioner.goes_on()))):
            raise lost_error(self.leading)

    def _leave(self) -> bool:
        """Release a pending hand-over; return whether the leadership had already been lost."""
        with self._lock:
            self._left.set()
            if self._guard is not None:
                self._guard.leave()
            if not self._watches:
                self._let_go()
            return self.leading.lost.is_set()

    # These methods run in the monitoring thread.

    def _watch(self) -> None:
        try:
            while not self._left.is_set() and self._judge.why is None:
                self._step(*self._judge.next(now_ns()))
        finally:
            is_lost = self._end()
        if is_lost and self._on_loss is not None:
            self._on_loss(self.leading.reason)

    def _end(self) -> bool:
        """Stop monitoring; return whether the cause is a lost leadership."""
        with self._lock:
            self._watches = False
            if self._left.is_set():
                self._let_go()
                return False
            self._judge.end(FAILED)
            self.leading.lost.set()
            return True

    def _step(self, step: str, until_ns: int) -> None:
        match step:
            case Step.WAIT:
                self._wait(max(0, until_ns - now_ns()))
            case Step.JOIN:
                self._join(until_ns)
            case Step.ASK:
                through(self._questioner.question(until_ns))

    def _wait(self, pause_ns: int) -> None:
        if self._guard is None:
            self._left.wait(pause_ns / SECOND_NS)
            return
        poll = select.poll()
        poll.register(self._guard.fileno(), select.POLLIN)
        if poll.poll(-(-pause_ns // MILLISECOND_NS)):
            self._hear(self._guard)

    def _hear(self, guard: Guard) -> None:
        try:
            if guard.must_end():
                self._judge.end(HANDS_OVER)
        except AgentUnreachable:
            with self._lock:
                self._let_go()
            self._judge.forgotten(now_ns())

    def _join(self, deadline_ns: int) -> None:
        try:
            guard = Guard(self._path, self.leading.election, deadline_ns)
        except AgentUnreachable:
            self._judge.not_joined(now_ns())
            return
        with self._lock:
            self._guard = guard
            if self._left.is_set():
                self._let_go()
                return
        self._judge.joined()
        self._hear(guard)

    def _let_go(self) -> None:
        if self._guard is not None:
            self._guard.close()
            self._guard = None


def lost_error(leading: KnownLeadership) -> LeadershipLost:
    """Build the error for a block whose leadership was lost."""
    why = leading.reason or "the deadline passed before the work had ended"
    return LeadershipLost(
        f"the leadership of {leading.election} with term {leading.term} was lost: {why}; "
        "leave the rest of the work to the next leader"
    )
