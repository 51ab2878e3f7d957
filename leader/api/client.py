"""How a program asks and steers this node's agent, on the standard library alone, always with a deadline.

Source: rule R6 of `leader/protocol/__init__.py` for what an answer is worth after a while.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from time import sleep
from typing import Any

from leader.api.claims import OnceCall, OnceRun, decide, through
from leader.api.guard import Guard
from leader.api.once import DEFAULT_GAP_S, ClaimedTick, Overlap, RunningBlock, Terms, claimed
from leader.api.operations import DEFAULT_PATIENCE_S, Patience, Steps
from leader.api.queries import DEFAULT_TIMEOUT_S, Questions
from leader.api.transport import ask, document, following, unreachable
from leader.api.watch import Leading, OnLoss, Watch
from leader.errors import AgentUnreachable
from leader.fastpath import quote
from leader.protocol.snapshot import Leadership


class Client(Questions, Steps[Guard]):
    """Asks one agent. It holds no connection between two questions, and may be shared by threads."""

    def is_leader(self, election: str = "default") -> bool:
        """Whether this node leads the election now.

        Raises:
            UnknownElection: there is none of that name.
            AgentUnreachable: nobody knows; that is not a no.
        """
        return self.leadership(election).leader

    def leadership(self, election: str = "default") -> Leadership:
        """Whether this node leads, with `remaining_ms` counted down to this moment.

        Raises:
            UnknownElection: there is none of that name.
            AgentUnreachable: no answer, or one that is too old to be worth anything.
        """
        return through(self._leadership(election))

    def check(self, election: str | None = None, *, term: int | None = None, for_s: float = 0) -> Leadership:
        """The leadership, if this node still leads with that very term, and surely so for `for_s` seconds.

        Without them, election and term are those that `leader run` says in the environment. An agent that was
        restarted a moment ago is asked again, for as long as one question may take.

        Raises:
            LeadershipLost: this node no longer leads, or with another term, or not for so long.
            UsageError: the program was not started under a leadership, or there is none of that name.
            AgentUnreachable: nobody knows; that is not a no.
        """
        return through(self._check(election, term, for_s))

    def events(self) -> Iterator[dict[str, object]]:
        """A snapshot, then each change as it happens, until the agent ends the stream; it may be silent long.

        Raises:
            AgentUnreachable: there is no agent, or it is gone.
        """
        try:
            with following(self.socket_path, "/v1/events", self._deadline_ns()) as (status, lines):
                if status != HTTPStatus.OK:
                    why = document(b"".join(lines)).get("error")
                    raise AgentUnreachable(f"the agent does not report its changes: {why}")
                yield from map(json.loads, lines)
        except (OSError, ValueError) as error:
            raise unreachable(self.socket_path, error) from error

    def wait(
        self, election: str = "default", *, any_node: bool = False, timeout: float | None = None
    ) -> Leadership | None:
        """The leadership, once this node leads (`any_node`: once some node does); None if time ran out first.

        `timeout` is seconds: None for ever, 0 asks once. While the agent is down it goes on trying.

        Raises:
            UnknownElection: there is none of that name.
            AgentUnreachable: time ran out, and no answer ever came.
        """
        return through(self._wait(election, timeout, any_node=any_node))

    @contextmanager
    def run_while_leader(
        self,
        election: str = "default",
        *,
        timeout: float | None = None,
        grace: float | None = None,
        on_loss: OnLoss | None = None,
    ) -> Iterator[Leading]:
        """A block that works only while this node leads: wait to lead, and tell the block when it must end.

        No thread can be killed from outside, so the block has to end by itself: before the deadline, and so
        within `grace` seconds after `lost` is set and `on_loss(reason)` is called from a thread of its own.
        That happens when nobody can say any more that this node leads, `grace` before the deadline (a third
        of the lease without it), and when the agent hands over, which then waits for the block, at most
        until the deadline. An agent that restarts and resumes in time is not noticed. `timeout` is how many
        seconds to wait to lead: None for ever, 0 asks once.

        What the block raises goes on as it is. If it ends by itself although the leadership was lost, it
        may not have done all of its work, so that it raises LeadershipLost.

        Raises:
            TimeoutError: this node did not lead in time.
            LeadershipLost: it was lost before the block had ended.
            UnknownElection: there is none of that name.
            UsageError: the grace is longer than half of the lease.
            AgentUnreachable: time ran out, and no answer ever came.
        """
        guard, won, judge = through(self._lead(election, Patience(timeout), grace))
        with Watch(self._sure, self.socket_path, guard, won, judge, on_loss) as watch:
            yield watch.leading

    @contextmanager
    def once(
        self,
        job: str,
        *,
        gap: float = DEFAULT_GAP_S,
        wait: float | None = None,
        election: str = "default",
        overlap: Overlap = "allow",
        rerun_interrupted: bool = False,
    ) -> Iterator[ClaimedTick | None]:
        """A block that runs once per tick in the whole cluster; it gets None where it is not to run.

        Every node calls it at the same tick, as it would `leader once`. The one that leads claims the tick
        for its block; the others get None, and so does a tick that would overlap with the last run if
        `overlap` is "skip". While nobody leads this waits: `wait` seconds, or two leases, at most `gap` less
        15 s. The claim outlives the block: it refuses a second start for `gap` seconds.

        A block that ends is written down as done, one that raises as failed, or as stopped if that is
        LeadershipLost; what it raises goes on as it is. To write it down, an agent that is away is waited
        for, at most 10 s. If the program dies, the tick is shown as interrupted, and only
        `rerun_interrupted`, which may start it twice, lets another node run it. A block runs on when its
        node loses the leadership; one that may not calls `check(tick.election, term=tick.term)` before each
        step.

        Raises:
            Undecided: nobody claimed the tick in time, or nobody can tell; it is worth another try.
            Refused: this user may not claim; the message says what to do.
            UsageError: a value is wrong; UnknownElection: there is no election of that name.
            AgentUnreachable: time ran out, and no answer ever came.
        """
        call = OnceCall(self.socket_path, job, election)
        asking = Terms(gap, wait, overlap, rerun_interrupted).asking(call)
        tick = claimed(call, decide(asking))
        if tick is None:
            yield None
        else:
            with RunningBlock(OnceRun(call, tick.term)):
                yield tick

    # Orders: each comes back when it is carried out, and may take longer than a question.

    def step_down(
        self,
        election: str = "default",
        *,
        to: str | None = None,
        drain: bool = False,
        force: bool = False,
        timeout: float = DEFAULT_PATIENCE_S,
    ) -> dict[str, Any]:
        """Hand the leadership over, to that node or to the best; who was named, once it is over here.

        `drain` waits until no job of it runs here, `timeout` seconds at most. `force`: although no other node
        seems able to lead.

        Raises:
            Refused: this node does not lead, nobody could follow, or this user may not; it says which.
            UnknownElection: there is no election of that name.
            AgentUnreachable: no answer, so that nobody knows.
        """
        steps = self._step_down(election, to, timeout, drain=drain, force=force)
        return through(steps)

    def pause(
        self, reason: str = "", for_ms: int | None = None, *, timeout: float | None = None
    ) -> dict[str, Any]:
        """Keep this node from leading, until it is resumed or that time is over; the pause as it is now.

        Raises:
            Refused: this user may not, or it cannot be kept.
            AgentUnreachable: no answer, so that nobody knows.
        """
        return through(self._order("/v1/pause", {"reason": reason, "for_ms": for_ms}, timeout))

    def resume(self, *, timeout: float | None = None) -> bool:
        """Let this node lead again; False if it was not paused.

        Raises:
            Refused: this user may not, or the pause cannot be ended.
            AgentUnreachable: no answer, so that nobody knows.
        """
        return bool(through(self._order("/v1/resume", {}, timeout))["resumed"])

    def forget(self, node: str, *, timeout: float | None = None) -> None:
        """Drop a node that is gone from the registry.

        Raises:
            Refused: it is alive or unknown, this user may not, or an instance did not answer.
            AgentUnreachable: no answer, so that nobody knows.
        """
        through(self._order(f"/v1/nodes/{quote(node)}/forget", {}, timeout))

    # How a thread does it.

    async def _fetch(self, path: str, deadline_ns: int, body: bytes | None = None) -> tuple[int, bytes]:
        return ask(self.socket_path, path, deadline_ns, body)

    async def _guard(self, election: str, deadline_ns: int) -> Guard:
        return Guard(self.socket_path, election, deadline_ns)

    async def _rest(self, pause_s: float) -> None:
        sleep(pause_s)  # noqa: ASYNC251 - no event loop waits for it


def is_leader(election: str = "default", *, timeout: float = DEFAULT_TIMEOUT_S) -> bool:
    """Whether this node leads the election now; the agent is found as `leader is-leader` finds it.

    Raises:
        UnknownElection: there is none of that name.
        AgentUnreachable: nobody knows; that is not a no.
    """
    return Client(timeout=timeout).is_leader(election)


def check(election: str | None = None, *, term: int | None = None, for_s: float = 0) -> Leadership:
    """The leadership, if this node still leads with the term that this program was started under.

    As `Client.check`, with the agent that `leader run` names.

    Raises:
        LeadershipLost: this node no longer leads, or with another term, or not for `for_s` seconds.
        UsageError: the program was not started under a leadership, or there is none of that name.
        AgentUnreachable: nobody knows; that is not a no.
    """
    return Client().check(election, term=term, for_s=for_s)
