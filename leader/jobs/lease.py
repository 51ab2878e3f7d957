"""A job's view of the agent's lease, and waiting for leadership.

A response counts from just before its request was sent (rule R6), so no pause on either side extends it.
"""

import time

from leader.api.guard import Guard
from leader.api.lease_policy import Judge
from leader.clock import MILLISECOND_NS, now_ns
from leader.errors import AgentUnreachable, UnknownElection
from leader.fastpath import LEADS, Unknown, Usage, ask, judge
from leader.jobs.start import complain

PAUSE_S = 0.1
ASK_NS = 1_000 * MILLISECOND_NS
TELL_AFTER_NS = 2_000 * MILLISECOND_NS
SHORTEST_MARGIN_NS = 50 * MILLISECOND_NS


class Lease:
    """A job's view of the agent's lease, and the guard connection that registers the job."""

    guard: Guard | None = None

    def __init__(self, path: str, election: str) -> None:
        self.path = path
        self.election = election
        self.term, self.until_ns = 0, 0
        """The term and deadline from the last positive response."""
        self.why = ""
        """The explanation of the last response, for error messages."""

    def ask(self, deadline_ns: int) -> int | None:
        """Query the agent; return this node's term, 0 if it does not lead, or None if unknown.

        Raises:
            UnknownElection: the election does not exist.
        """
        try:
            status, headers, sent_ns = ask(self.path, self.election, deadline_ns)
            code, self.why = judge(self.election, status, headers, sent_ns, 0)
        except Usage as error:
            raise UnknownElection(str(error)) from None
        except Unknown as error:
            self.why = str(error)
            return None
        if code != LEADS:
            return 0
        self.term = int(headers["leader-term"])
        self.until_ns = sent_ns + int(headers["leader-remaining-ms"]) * MILLISECOND_NS
        return self.term

    def join(self, deadline_ns: int) -> Guard:
        """Register the job with the agent by opening a guard connection.

        Raises:
            AgentUnreachable: the agent times out or accepts no more guards.
        """
        self.guard = Guard(self.path, self.election, deadline_ns)
        return self.guard

    def leave(self) -> None:
        """Close this process's copy of the guard connection."""
        if self.guard is not None:
            self.guard.close()
            self.guard = None

    def judge(self, lease_ms: int, grace_ms: int | None = None) -> Judge:
        """Create the policy for a job starting now; SIGTERM comes `grace_ms` before the deadline."""
        lease_ns = lease_ms * MILLISECOND_NS
        grace_ns = None if grace_ms is None else grace_ms * MILLISECOND_NS
        margin_ns = max(lease_ns // 40, SHORTEST_MARGIN_NS)
        return Judge(now_ns(), lease_ns, self.term, self.until_ns, grace_ns, margin_ns)


def wait_to_lead(lease: Lease, until_ns: int, program: str, *, may_return: bool = False) -> Guard | None:
    """Wait until this node leads and return a guard connection, or None on timeout.

    Leadership is checked again after connecting, to detect a hand-over in between. With `retry_unknown`, a
    missing election is retried, since a reload may restore it.

    Raises:
        UnknownElection: the election does not exist.
    """
    began_ns, told = now_ns(), ""
    while True:
        term = None
        try:
            term = lease.ask(now_ns() + ASK_NS)
            if term:
                guard = lease.join(now_ns() + ASK_NS)
                if lease.ask(now_ns() + ASK_NS):
                    return guard
                lease.leave()
        except AgentUnreachable as error:
            lease.why = str(error)
        except UnknownElection as error:
            lease.leave()
            if not may_return:
                raise
            lease.why = str(error)
        is_long = now_ns() - began_ns > TELL_AFTER_NS < until_ns - began_ns
        if term is None and lease.why != told and is_long:
            told = lease.why
            complain(program, f"waiting to lead: {told}")
        time.sleep(max(0, min(PAUSE_S, (until_ns - now_ns()) / 1e9)))
        if now_ns() >= until_ns:
            return None
