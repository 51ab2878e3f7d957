"""Watches one leadership from a thread, while the program works under it; standard library alone.

It does what `leader/api/lease_policy.py` says, as its twin on asyncio does; nobody can be killed here.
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

FAILED = "watching it failed"


class KnownLeadership:
    """One leadership under which this program works."""

    def __init__(self, won: SureAnswer, vigil: Judge) -> None:
        """Both from the library alone; the names of a public class's parameters stay as they are."""
        self._judge = vigil
        self.election, self.node = won.leadership.election, won.leadership.node
        self.term = vigil.term
        """The number of this leadership: the fencing token for what is written under it."""

    @property
    def deadline(self) -> float:
        """Until when it is sure, in seconds of the clock that goes on in suspend: Linux's `CLOCK_BOOTTIME`.

        It moves on while the agent renews the lease. After it another node may lead.
        """
        return self._judge.until_ns / SECOND_NS

    def remaining(self) -> float:
        """The seconds until the deadline; 0 when it has passed."""
        return max(0, self._judge.until_ns - now_ns()) / SECOND_NS

    @property
    def reason(self) -> str:
        """Why it was lost, in words; empty while it was not."""
        return self._judge.why or ""


Ask = Callable[[str, int], Awaitable[SureAnswer]]
"""Asks the main question about an election, until an instant."""


class Questioner:
    """Asks about one leadership for its judge, the same for a thread, which goes `through` it, and a task."""

    def __init__(self, ask: Ask, election: str, judge: Judge) -> None:
        self._ask = ask
        self._election = election
        self._judge = judge

    async def question(self, deadline_ns: int) -> None:
        """Tell the judge what the agent says."""
        try:
            answer = await self._ask(self._election, deadline_ns)
        except UnknownElection:
            self._judge.hear(now_ns(), 0)
        except AgentUnreachable:
            self._judge.hear(now_ns(), None)
        else:
            self._judge.hear(now_ns(), answer.term, answer.until_ns)

    async def goes_on(self) -> bool:
        """Whether the agent says that the leadership was never interrupted, however long we stood still."""
        try:
            return (await self._ask(self._election, now_ns() + SECOND_NS)).confirms(self._judge.term)
        except (AgentUnreachable, UnknownElection):
            return False


OnLoss = Callable[[str], object]
"""Called with the reason, in words."""


class Leading(KnownLeadership):
    """The leadership that a block of `run_while_leader` works under."""

    def __init__(self, won: SureAnswer, vigil: Judge) -> None:
        super().__init__(won, vigil)
        self.lost = threading.Event()
        """Set when the work must end: in time before the deadline, or because the agent hands over."""


class Watch:
    """A block that works under a leadership, and the thread that watches it meanwhile."""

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
        """Held by who takes, leaves or closes the guard, or says which came first: the loss, or the end."""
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
        """Let a hand-over go on; whether the leadership was lost before."""
        with self._lock:
            self._left.set()
            if self._guard is not None:
                self._guard.leave()
            if not self._watches:
                self._let_go()
            return self.leading.lost.is_set()

    # In the thread.

    def _watch(self) -> None:
        try:
            while not self._left.is_set() and self._judge.why is None:
                self._step(*self._judge.next(now_ns()))
        finally:
            is_lost = self._end()
        if is_lost and self._on_loss is not None:
            self._on_loss(self.leading.reason)

    def _end(self) -> bool:
        """Watch no more; whether that is because the leadership was lost."""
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
    """The error that ends a block."""
    why = leading.reason or "the deadline passed before the work had ended"
    return LeadershipLost(
        f"the leadership of {leading.election} with term {leading.term} was lost: {why}; "
        "leave the rest of the work to the next leader"
    )
