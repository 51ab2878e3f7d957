"""The policy that decides whether a command or a library block may keep working under a lease.

It is pure: times and responses go in, and the next action comes out. A driver (`guards/supervisor.py`,
`api/watch.py`, `api/async_watch.py`) performs the action and reports the result. The rules:

1. **A positive response** sets the deadline until which the lease is valid. It never moves back. The agent
   is queried ten times per lease.
2. **A different term** is a different leadership: the work must stop.
3. **A hand-over waits** while the work has a guard connection (`guard.py`), on which the agent requests the
   stop. A restarted agent has no guards: the work reconnects at once, and retries at ten times the query
   rate.
4. **A negative response** counts only if the guard is disconnected and then fails to reconnect: a restarted
   agent denies leading until it has resumed, and one that is handing over waits.
5. **No response** stops the work, after a last query, when only the grace period is left before the deadline.
   No work starts then either, until the lease has been renewed.
6. **A run time limit** stops the work regardless of leadership.
7. **Work that must stop** is signalled once. If it can be killed, it is killed after the grace period, and
   early enough to be gone by the deadline. Until then it reconnects a lost guard.

A stop without a time limit, as for a drain, is no event here. That work remains subject to all the rules.

| Action  | The driver must                         | It then calls                                    |
| ------- | --------------------------------------- | ------------------------------------------------ |
| WAIT    | wait for the given time or the guard    | `end` on a stop request, or `guard_lost`         |
| CONNECT | open a guard by the given time          | `guard_connected` or `guard_failed`              |
| QUERY   | query the leadership by the given time  | `record_response`                                |
| STOP    | signal the work; see `stop_reason`      | `stop_signalled`, if the work can be killed      |
| KILL    | kill the work now                       |                                                  |
"""

from leader.base.durations import MILLISECOND_NS
from leader.model.stop_causes import StopCause, StopReason


class JobSupervisionAction:
    """The next action for a job's supervisor: wait, reconnect, query the agent, or stop or kill the job."""

    WAIT = "wait"
    CONNECT = "join"
    QUERY = "ask"
    STOP = "tell"
    KILL = "kill"


CONNECT_AFTER_DENIAL = "join after a no"

REASON_HANDOVER = StopReason("this node hands its leadership over", StopCause.HANDOVER)
REASON_DRAIN = "this node is drained"
REASON_NOT_LEADER = StopReason("this node no longer leads", StopCause.LEADERSHIP_LOST)
REASON_UNCONFIRMED = StopReason(
    "it is no longer certain that this node leads", StopCause.LEADERSHIP_UNCONFIRMED
)
REASON_TIME_LIMIT = StopReason("it ran for longer than it may", StopCause.TIME_LIMIT)

NEVER_NS = 2**63
MIN_QUERY_TIMEOUT_NS = 50 * MILLISECOND_NS
"""Minimum request timeout for work that cannot be killed, so that a program can continue after a stall."""


class JobStopPolicy:
    """State machine that decides when a job must stop, given the leader's lease and the job's time limit."""

    ends_by_ns = NEVER_NS
    """The time at which the work exceeds its run time limit, regardless of leadership."""

    def __init__(
        self,
        now: int,
        lease_ns: int,
        term: int = 0,
        until_ns: int = NEVER_NS,
        grace_ns: int | None = None,
        margin_ns: int | None = None,
    ) -> None:
        """Start tracking a job that may run only while this node holds the leader's lease.

        `term` identifies the leadership period. `lease_ns` is the lease's full duration, and `until_ns` is
        its current expiry. The job gets `grace_ns` to exit (default: a third of the lease). It is killed at
        the latest `margin_ns` before the expiry; None means that it cannot be killed.
        """
        self.term = term
        self.until_ns = until_ns
        self.stop_reason: str | None = None
        """The reason why the work must stop; empty if it finished by itself, None while it may continue."""
        self._grace_ns = lease_ns // 3 if grace_ns is None else grace_ns
        self._margin_ns = self._grace_ns if margin_ns is None else margin_ns
        self._min_timeout_ns = MIN_QUERY_TIMEOUT_NS if margin_ns is None else MILLISECOND_NS
        self._poll_interval_ns = lease_ns // 10
        self._last_query_ns, self._next_query_ns = now, now + self._poll_interval_ns
        self._step = JobSupervisionAction.WAIT
        self._has_guard = True
        self._kill_at_ns: int | None = None

    @property
    def deadline_ns(self) -> int:
        """The time by which the job must have exited, unless the lease is extended."""
        return min(self.until_ns, self.ends_by_ns + self._grace_ns)

    def may_start(self, now: int) -> bool:
        """Return whether more than the grace period is left. Otherwise rule 5 would stop the work at once."""
        return now < self.deadline_ns - self._grace_ns

    def next_action(self, now: int) -> tuple[str, int]:
        """Return the job supervisor's next action (wait, connect, query, stop or kill) and its deadline."""
        if self._kill_at_ns is not None:
            return self._next_action_while_stopping(now, self._kill_at_ns)
        if now >= self.ends_by_ns:
            self.end(REASON_TIME_LIMIT)
        if self.stop_reason is not None:
            return JobSupervisionAction.STOP, now
        if self._step == JobSupervisionAction.WAIT:
            moment = min(self._next_query_ns, self.deadline_ns - self._grace_ns)
            if now < moment:
                return JobSupervisionAction.WAIT, moment
            self._step = JobSupervisionAction.QUERY if self._has_guard else JobSupervisionAction.CONNECT
            self._last_query_ns, self._next_query_ns = now, now + self._poll_interval_ns
        left_ns = self.deadline_ns - self._margin_ns - now
        timeout_ns = min(self._poll_interval_ns, max(left_ns, self._min_timeout_ns))
        if self._step == JobSupervisionAction.CONNECT:  # leave time for the query that follows
            return JobSupervisionAction.CONNECT, now + timeout_ns // 2
        if self._step == CONNECT_AFTER_DENIAL:
            return JobSupervisionAction.CONNECT, now + timeout_ns
        return JobSupervisionAction.QUERY, now + timeout_ns

    def _next_action_while_stopping(self, now: int, kill_at_ns: int) -> tuple[str, int]:
        if now >= kill_at_ns:
            return JobSupervisionAction.KILL, kill_at_ns
        if self._has_guard:
            return JobSupervisionAction.WAIT, kill_at_ns
        # A restarted agent that knows nothing of this work would release the lease while it still runs.
        if now < self._next_query_ns:
            return JobSupervisionAction.WAIT, min(self._next_query_ns, kill_at_ns)
        return JobSupervisionAction.CONNECT, min(now + self._poll_interval_ns, kill_at_ns)

    def record_response(self, now: int, term: int | None, until_ns: int = 0) -> None:
        """Record the result of a leadership query to the agent.

        `term` is this node's term, 0 if it does not lead, or None if the agent did not respond. `until_ns` is
        the expiry of the lease.
        """
        self._step = JobSupervisionAction.WAIT
        if term == 0 and not self._has_guard:
            self._step = CONNECT_AFTER_DENIAL
            return
        if term == self.term:
            self.until_ns = max(self.until_ns, until_ns)
        elif term:
            self.end(StopReason(f"this node leads with term {term} now", StopCause.LEADERSHIP_LOST))
        grace_ns = self.deadline_ns - self._grace_ns
        if now >= grace_ns and (self._last_query_ns >= grace_ns or now >= self.deadline_ns - self._margin_ns):
            self.end(REASON_UNCONFIRMED)

    def guard_connected(self) -> None:
        """Record that the job has reconnected to the agent, so leadership hand-overs wait for it again."""
        self._has_guard = True
        is_query_due = self._step == JobSupervisionAction.CONNECT
        self._step = JobSupervisionAction.QUERY if is_query_due else JobSupervisionAction.WAIT

    def guard_failed(self, now: int) -> None:
        """Record a failed attempt to reconnect to the agent, and schedule a retry.

        If the agent has just reported that this node is not the leader, the job must stop instead.
        """
        if self._step == CONNECT_AFTER_DENIAL:
            self.end(REASON_NOT_LEADER)
        self._step = JobSupervisionAction.QUERY
        self._next_query_ns = now + self._poll_interval_ns // 10

    def guard_lost(self, now: int) -> None:
        """Record that the connection to the agent was lost, so the agent no longer tracks the job."""
        self._has_guard = False
        self._next_query_ns = now

    def end(self, reason: str) -> None:
        """Record the reason why the job must stop, unless one is already recorded.

        An empty `reason` means that the job has finished by itself.
        """
        if self.stop_reason is None:
            self.stop_reason = reason

    def stop_signalled(self, now: int) -> None:
        """Record that the job was asked to stop, and set the time to kill it if it has not exited."""
        self._kill_at_ns = min(now + self._grace_ns, self.deadline_ns - self._margin_ns)
