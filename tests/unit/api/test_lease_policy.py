"""`JobStopPolicy` decides when a leader's job must stop. The tests pass the time in."""

from leader.api.lease_policy import (
    NEVER_NS,
    REASON_HANDOVER,
    REASON_NOT_LEADER,
    REASON_TIME_LIMIT,
    REASON_UNCONFIRMED,
    JobStopPolicy,
    JobSupervisionAction,
)
from leader.base.durations import MILLISECOND_NS

LEASE_MS = 9000
START = 10**15
TERM = 7


def at(milliseconds: float) -> int:
    """Convert milliseconds since the start of the test to a clock reading."""
    return START + int(milliseconds * MILLISECOND_NS)


def cooperative_policy(grace_ms: int | None = None) -> JobStopPolicy:
    """Return the policy of a job that cannot be killed, with 0.9 of the lease confirmed."""
    grace_ns = None if grace_ms is None else grace_ms * MILLISECOND_NS
    return JobStopPolicy(at(0), LEASE_MS * MILLISECOND_NS, TERM, at(8100), grace_ns)


def killable_policy() -> JobStopPolicy:
    """Return the policy of a job that is killed 200 ms before the deadline."""
    return JobStopPolicy(at(0), LEASE_MS * MILLISECOND_NS, TERM, at(8100), margin_ns=200 * MILLISECOND_NS)


def test_policy_queries_ten_times_per_lease_and_extends_deadline() -> None:
    """Each query times out when the next one is due."""
    policy = cooperative_policy()
    assert policy.next_action(at(0)) == (JobSupervisionAction.WAIT, at(900))
    assert policy.next_action(at(900)) == (JobSupervisionAction.QUERY, at(1800))
    policy.record_response(at(901), TERM, at(9000))
    assert (policy.stop_reason, policy.deadline_ns) == (None, at(9000))
    assert policy.next_action(at(901)) == (JobSupervisionAction.WAIT, at(1800))


def test_late_confirmation_does_not_shorten_deadline() -> None:
    """Lease time that was confirmed stays confirmed."""
    policy = cooperative_policy()
    policy.record_response(at(10), TERM, at(8000))
    assert policy.deadline_ns == at(8100)


def test_unconfirmed_job_stops_one_grace_period_before_deadline() -> None:
    """The default grace is a third of the lease, and regular queries time out when it begins."""
    for policy, end in ((cooperative_policy(), 5100), (cooperative_policy(100), 8000)):
        assert policy.next_action(at(end - 100)) == (JobSupervisionAction.QUERY, at(end))
        policy.record_response(at(end - 1), None)
        assert policy.next_action(at(end - 1)) == (JobSupervisionAction.WAIT, at(end))
        assert policy.next_action(at(end)) == (JobSupervisionAction.QUERY, at(end + 50))
        policy.record_response(at(end), None)
        assert policy.next_action(at(end))[0] == JobSupervisionAction.STOP
        assert policy.stop_reason == REASON_UNCONFIRMED


def test_query_timeout_at_grace_start_is_retried_only_for_killable_job() -> None:
    """A cooperative job needs its whole grace period; a command can be killed, so it can wait."""
    for policy, step in (
        (cooperative_policy(), JobSupervisionAction.STOP),
        (killable_policy(), JobSupervisionAction.QUERY),
    ):
        policy.next_action(at(5000))
        policy.record_response(at(5100), None)
        assert policy.next_action(at(5100))[0] == step


def test_stalled_job_gets_one_last_query() -> None:
    """The job continues if the same leadership lasted through the stall."""
    for policy, timeout_ms in ((cooperative_policy(), 50), (killable_policy(), 1)):
        assert policy.next_action(at(20_000)) == (JobSupervisionAction.QUERY, at(20_000 + timeout_ms))
        policy.record_response(at(20_001), TERM, at(28_000))
        assert policy.next_action(at(20_001))[0] == JobSupervisionAction.WAIT


def test_new_term_stops_job_without_extending_deadline() -> None:
    """The new term's deadline does not apply to this job."""
    policy = cooperative_policy()
    policy.record_response(at(900), 8, at(20_000))
    assert policy.stop_reason == "this node leads with term 8 now"
    assert policy.deadline_ns == at(8100)


def test_not_leader_response_is_ignored_while_guard_is_connected() -> None:
    """A restarted agent answers "not leader" until it resumes; a handover sends a stop event."""
    policy = cooperative_policy()
    policy.record_response(at(900), 0)
    assert policy.stop_reason is None


def test_lost_guard_reconnects_before_next_query() -> None:
    """It reconnects at once with half the query timeout, and retries at ten times the query rate."""
    policy = cooperative_policy()
    policy.guard_lost(at(100))
    assert policy.next_action(at(100)) == (JobSupervisionAction.CONNECT, at(550))
    policy.guard_failed(at(101))
    assert policy.next_action(at(101))[0] == JobSupervisionAction.QUERY
    policy.record_response(at(102), None)
    assert policy.next_action(at(102)) == (JobSupervisionAction.WAIT, at(191))
    assert policy.next_action(at(191))[0] == JobSupervisionAction.CONNECT
    policy.guard_connected()
    assert policy.next_action(at(192))[0] == JobSupervisionAction.QUERY


def test_not_leader_response_stops_job_only_if_reconnect_fails_again() -> None:
    """An agent that restarts during a query answers late, so the reconnect gets a full timeout."""
    for comes_back in (True, False):
        policy = killable_policy()
        policy.guard_lost(at(900))
        policy.next_action(at(900))
        policy.guard_failed(at(900))
        policy.record_response(at(1800), 0)
        assert policy.next_action(at(1800)) == (JobSupervisionAction.CONNECT, at(2700))
        if comes_back:
            policy.guard_connected()
            assert policy.next_action(at(1801))[0] == JobSupervisionAction.QUERY
        else:
            policy.guard_failed(at(1801))
            assert (policy.next_action(at(1801))[0], policy.stop_reason) == (
                JobSupervisionAction.STOP,
                REASON_NOT_LEADER,
            )


def test_first_stop_reason_is_kept() -> None:
    """Later reasons are consequences of the first."""
    policy = cooperative_policy()
    policy.end(REASON_HANDOVER)
    policy.record_response(at(9000), None)
    assert policy.stop_reason == REASON_HANDOVER


def test_signalled_job_is_killed_after_grace_period() -> None:
    """The kill is always early enough that no process survives until the deadline."""
    for now, kill in ((1000, 4000), (7000, 7900), (8000, 7900)):
        policy = killable_policy()
        policy.end(REASON_HANDOVER)
        assert policy.next_action(at(now))[0] == JobSupervisionAction.STOP
        policy.stop_signalled(at(now))
        assert policy.next_action(at(now)) == (
            JobSupervisionAction.WAIT if now < kill else JobSupervisionAction.KILL,
            at(kill),
        )
        assert policy.next_action(at(kill))[0] == JobSupervisionAction.KILL


def test_job_stops_at_time_limit_with_or_without_lease() -> None:
    """Without a lease, the agent is never queried."""
    without_lease = JobStopPolicy(
        at(0), NEVER_NS, grace_ns=40 * MILLISECOND_NS, margin_ns=30 * MILLISECOND_NS
    )
    assert without_lease.next_action(at(10**9))[0] == JobSupervisionAction.WAIT
    for policy in (without_lease, killable_policy()):
        policy.ends_by_ns = at(500)
        assert policy.next_action(at(499)) == (JobSupervisionAction.WAIT, at(500))
        assert (policy.next_action(at(500))[0], policy.stop_reason) == (
            JobSupervisionAction.STOP,
            REASON_TIME_LIMIT,
        )
    without_lease.stop_signalled(at(500))
    assert without_lease.next_action(at(500)) == (JobSupervisionAction.WAIT, at(510))
    assert without_lease.deadline_ns == at(540)


def test_signalled_job_reconnects_a_lost_guard_until_it_is_killed() -> None:
    """Otherwise a restarted agent would release the lease under it. No attempt delays the kill."""
    policy = killable_policy()
    policy.end(REASON_HANDOVER)
    policy.stop_signalled(at(1000))
    policy.guard_lost(at(1100))
    assert policy.next_action(at(1100)) == (JobSupervisionAction.CONNECT, at(2000))
    policy.guard_failed(at(1101))
    assert policy.next_action(at(1101)) == (JobSupervisionAction.WAIT, at(1191))
    assert policy.next_action(at(1191))[0] == JobSupervisionAction.CONNECT
    policy.guard_connected()
    assert policy.next_action(at(1192)) == (JobSupervisionAction.WAIT, at(4000))

    policy.guard_lost(at(3900))
    assert policy.next_action(at(3900)) == (JobSupervisionAction.CONNECT, at(4000))
    policy.guard_failed(at(3999))
    assert policy.next_action(at(3999)) == (JobSupervisionAction.WAIT, at(4000))
    assert policy.next_action(at(4000))[0] == JobSupervisionAction.KILL
