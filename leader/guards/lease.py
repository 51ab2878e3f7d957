"""A job's view of the agent's lease, and waiting for leadership.

A response counts from just before its request was sent (rule R6), so no pause on either side extends it.
"""

import time

from leader.api.guard import HandoverGuardConnection, guard_query
from leader.api.lease_policy import JobStopPolicy
from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS, format_duration
from leader.errors import AgentUnreachable, UnknownElection, UsageError
from leader.fastpath import (
    EXIT_LEADER,
    ArgumentError,
    LeadershipUnknownError,
    evaluate_response,
    request_leadership,
)
from leader.guards.start import print_error

POLL_INTERVAL_S = 0.1
REQUEST_TIMEOUT_NS = 1_000 * MILLISECOND_NS
REPORT_AFTER_NS = 2_000 * MILLISECOND_NS
MIN_MARGIN_NS = 50 * MILLISECOND_NS


class JobLeadershipClient:
    """A job's client for the local agent: it queries the leadership and registers the job as running."""

    guard: HandoverGuardConnection | None = None

    def __init__(
        self,
        path: str,
        election: str,
        *,
        for_claimed_run: bool = False,
        stops_on_drain: bool = False,
        service: str = "",
        grace_ms: int | None = None,
    ) -> None:
        self.grace_ms = grace_ms
        self._for_claimed_run = for_claimed_run
        self._stops_on_drain = stops_on_drain
        self._service = service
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

    def open_guard(self, deadline_ns: int, *, is_running: bool = False) -> HandoverGuardConnection:
        """Open the connection that registers this job with the agent, which can then ask the job to stop.

        `is_running` means that the job has started, so that even a draining agent must accept it.

        Raises:
            AgentUnreachable: the agent times out or accepts no more such connections.
        """
        query = guard_query(
            is_granted=self._for_claimed_run or is_running,
            stops_on_drain=self._stops_on_drain,
            service=self._service,
        )
        self.guard = HandoverGuardConnection(self.path, self.election, deadline_ns, query=query)
        return self.guard

    def close_guard(self) -> None:
        """End the connection that registers the job with the agent, also for a process that shares it."""
        if self.guard is not None:
            self.guard.leave()
            self.guard.close()
            self.guard = None

    def create_policy(self, lease_ms: int) -> JobStopPolicy:
        """Create the policy that stops a new job before this node's leader lease expires.

        `lease_ms` is the lease duration. The job gets SIGTERM `grace_ms` before the lease would expire.

        Raises:
            UsageError: `grace_ms` exceeds half of the lease duration.
        """
        check_grace(self.grace_ms, lease_ms)
        lease_ns = lease_ms * MILLISECOND_NS
        grace_ns = None if self.grace_ms is None else self.grace_ms * MILLISECOND_NS
        margin_ns = max(lease_ns // 40, MIN_MARGIN_NS)
        return JobStopPolicy(now_ns(), lease_ns, self.term, self.until_ns, grace_ns, margin_ns)


def check_grace(grace_ms: int | None, lease_ms: int) -> None:
    """Validate `--grace`, the time before the lease expires at which the job gets SIGTERM.

    With too large a value, even a slightly late lease renewal would stop the job.

    Raises:
        UsageError: `grace_ms` exceeds half of the lease duration.
    """
    if grace_ms is not None and grace_ms > lease_ms // 2:
        raise UsageError(
            f"--grace {format_duration(grace_ms)} is more than half of the lease, "
            f"{format_duration(lease_ms)}: use a shorter one, or raise quorum.lease"
        )


def try_to_lead(
    lease: JobLeadershipClient, *, retry_unknown: bool
) -> tuple[HandoverGuardConnection | None, str]:
    """Register a running job with the agent if this node leads for longer than the grace period.

    Return the connection that keeps the job registered, or else None and the obstacle. That is empty if the
    node merely does not lead. With `retry_unknown`, an election that does not exist is such an obstacle,
    since a reload may restore it.

    Raises:
        UnknownElection: the election does not exist, and `retry_unknown` is false.
        UsageError: the grace period is too long for the lease.
    """
    try:
        term = lease.query(now_ns() + REQUEST_TIMEOUT_NS)
        if term:
            guard = lease.open_guard(now_ns() + REQUEST_TIMEOUT_NS)
            # The leadership may have moved before the agent knew of this job.
            if term := lease.query(now_ns() + REQUEST_TIMEOUT_NS):
                if lease.create_policy(guard.lease_ms).may_start(now_ns()):
                    return guard, ""
                term, lease.reason = None, "the lease is about to expire, and has not been renewed"
    except AgentUnreachable as error:
        term, lease.reason = None, str(error)
    except UnknownElection as error:
        if not retry_unknown:
            lease.close_guard()
            raise
        term, lease.reason = None, str(error)
    lease.close_guard()
    return None, lease.reason if term is None else ""


def wait_to_lead(
    lease: JobLeadershipClient, until_ns: int, program: str, *, retry_unknown: bool = False
) -> HandoverGuardConnection | None:
    """Repeat `try_to_lead`, and return its connection, or None if the deadline `until_ns` passes.

    `program` prefixes messages.

    Raises:
        UnknownElection: the election does not exist, and `retry_unknown` is false.
        UsageError: the grace period is too long for the lease.
    """
    began_ns, reported = now_ns(), ""
    while True:
        guard, obstacle = try_to_lead(lease, retry_unknown=retry_unknown)
        if guard is not None:
            return guard
        # A short obstacle, such as a restart of the agent, is routine. The caller reports a timeout itself.
        is_long = min(now_ns(), until_ns) - began_ns > REPORT_AFTER_NS
        if obstacle not in ("", reported) and is_long:
            reported = obstacle
            print_error(program, f"waiting to lead: {reported}")
        time.sleep(max(0, min(POLL_INTERVAL_S, (until_ns - now_ns()) / 1e9)))
        if now_ns() >= until_ns:
            return None
