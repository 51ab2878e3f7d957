"""A job's view of the agent's lease, and waiting for leadership.

A response counts from just before its request was sent (rule R6), so no pause on either side extends it.
"""

import time

from leader.api.guard import HandoverGuardConnection
from leader.api.lease_policy import JobStopPolicy
from leader.base.clock import MILLISECOND_NS, now_ns
from leader.errors import AgentUnreachable, UnknownElection
from leader.fastpath import (
    EXIT_LEADER,
    ArgumentError,
    LeadershipUnknownError,
    evaluate_response,
    request_leadership,
)
from leader.jobs.start import print_error

POLL_INTERVAL_S = 0.1
REQUEST_TIMEOUT_NS = 1_000 * MILLISECOND_NS
REPORT_AFTER_NS = 2_000 * MILLISECOND_NS
MIN_MARGIN_NS = 50 * MILLISECOND_NS


class JobLeadershipClient:
    """A job's client for the local agent: it queries the leadership and registers the job as running."""

    guard: HandoverGuardConnection | None = None

    def __init__(self, path: str, election: str, *, for_claimed_run: bool = False) -> None:
        self._for_claimed_run = for_claimed_run
        self.path = path
        self.election = election
        self.term, self.until_ns = 0, 0
        """The term and deadline from the last positive response."""
        self.reason = ""
        """The explanation of the last response, for error messages."""

    def query(self, deadline_ns: int) -> int | None:
        """Ask the agent whether this node is the leader, and return the election term number if it is.

        Return 0 if this node is not the leader, or None if no valid response arrives by `deadline_ns`.

        Raises:
            UnknownElection: the election does not exist.
        """
        try:
            status, headers, sent_ns = request_leadership(self.path, self.election, deadline_ns)
            code, self.reason = evaluate_response(self.election, status, headers, sent_ns, 0)
        except ArgumentError as error:
            raise UnknownElection(str(error)) from None
        except LeadershipUnknownError as error:
            self.reason = str(error)
            return None
        if code != EXIT_LEADER:
            return 0
        self.term = int(headers["leader-term"])
        self.until_ns = sent_ns + int(headers["leader-remaining-ms"]) * MILLISECOND_NS
        return self.term

    def open_guard(self, deadline_ns: int) -> HandoverGuardConnection:
        """Open the connection that registers this job with the agent, which can then ask the job to stop.

        Raises:
            AgentUnreachable: the agent times out or accepts no more such connections.
        """
        self.guard = HandoverGuardConnection(
            self.path, self.election, deadline_ns, for_claimed_run=self._for_claimed_run
        )
        return self.guard

    def close_guard(self) -> None:
        """Close this process's copy of the connection that registers the job with the agent."""
        if self.guard is not None:
            self.guard.close()
            self.guard = None

    def create_policy(self, lease_ms: int, grace_ms: int | None = None) -> JobStopPolicy:
        """Create the policy that stops a new job before this node's leader lease expires.

        `lease_ms` is the lease duration. The job gets SIGTERM `grace_ms` before the lease would expire.
        """
        lease_ns = lease_ms * MILLISECOND_NS
        grace_ns = None if grace_ms is None else grace_ms * MILLISECOND_NS
        margin_ns = max(lease_ns // 40, MIN_MARGIN_NS)
        return JobStopPolicy(now_ns(), lease_ns, self.term, self.until_ns, grace_ns, margin_ns)


def wait_to_lead(
    lease: JobLeadershipClient, until_ns: int, program: str, *, retry_unknown: bool = False
) -> HandoverGuardConnection | None:
    """Wait until this node is the leader, then register a running job with the agent.

    Return the connection that keeps the job registered, or None if the deadline `until_ns` passes.
    Leadership is checked again after registering, in case it has just moved. `program` prefixes messages.
    With `retry_unknown`, keep waiting if the election does not exist, since a reload may restore it.

    Raises:
        UnknownElection: the election does not exist, and `retry_unknown` is false.
    """
    began_ns, reported = now_ns(), ""
    while True:
        term = None
        try:
            term = lease.query(now_ns() + REQUEST_TIMEOUT_NS)
            if term:
                guard = lease.open_guard(now_ns() + REQUEST_TIMEOUT_NS)
                if lease.query(now_ns() + REQUEST_TIMEOUT_NS):
                    return guard
                lease.close_guard()
        except AgentUnreachable as error:
            lease.reason = str(error)
        except UnknownElection as error:
            lease.close_guard()
            if not retry_unknown:
                raise
            lease.reason = str(error)
        is_long = now_ns() - began_ns > REPORT_AFTER_NS < until_ns - began_ns
        if term is None and lease.reason != reported and is_long:
            reported = lease.reason
            print_error(program, f"waiting to lead: {reported}")
        time.sleep(max(0, min(POLL_INTERVAL_S, (until_ns - now_ns()) / 1e9)))
        if now_ns() >= until_ns:
            return None
