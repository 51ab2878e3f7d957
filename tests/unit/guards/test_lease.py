"""Waiting for the leadership, and the policy under which a job then starts, in virtual time."""

import pytest

from leader.api.lease_policy import NEVER_NS, JobSupervisionAction
from leader.errors import UnknownElection, UsageError
from leader.guards.lease import JobLeadershipClient, check_grace, try_to_lead, wait_to_lead
from tests.unit.guards.virtual_agent import response
from tests.unit.guards.virtual_clock import at_ns


@pytest.fixture
def lease(agent):  # noqa: ARG001
    """Provide a client whose job has a grace period of 3 s."""
    lease = JobLeadershipClient("agent.sock", "default", grace_ms=3000)
    yield lease
    lease.close_guard()


def test_new_client_knows_of_no_lease(lease) -> None:
    """A caller may print the reason before any response has arrived."""
    assert (lease.term, lease.until_ns, lease.reason, lease.guard) == (0, 0, "", None)


@pytest.mark.parametrize(
    ("options", "is_running", "query"),
    [
        ({}, False, "guard "),
        ({}, True, "guard?claimed "),
        ({"for_claimed_run": True}, False, "guard?claimed "),
        ({"stops_on_drain": True, "service": "worker"}, False, "guard?stop-on-drain&service=worker "),
    ],
)
def test_guard_request_describes_the_work(agent, options, is_running, query) -> None:
    """A draining agent decides on that."""
    lease = JobLeadershipClient("agent.sock", "default", **options)
    lease.open_guard(at_ns(1), is_running=is_running)
    assert f"/default/{query}".encode() in agent.guards[0].request
    lease.close_guard()


def test_closed_guard_ends_although_another_process_shares_it(lease, agent) -> None:
    """The supervisor inherits the descriptor."""
    guard = lease.open_guard(at_ns(1))
    with guard._socket.dup():
        lease.close_guard()
        assert (agent.has_guard, guard.fileno(), lease.guard) == (False, -1, None)


@pytest.mark.parametrize(("lease_ms", "margin_s"), [(10_000, 0.25), (1000, 0.05)])
def test_policy_kills_a_fortieth_of_the_lease_before_its_end_but_at_least_50_ms(
    agent, lease_ms, margin_s
) -> None:
    """The lease counts from the time of the request."""
    agent.remaining_ms = 300
    lease = JobLeadershipClient("agent.sock", "default")
    assert lease.query(at_ns(1)) == 7
    policy = lease.create_policy(lease_ms)
    policy.stop_signalled(at_ns(0))
    assert policy.next_action(at_ns(0)) == (JobSupervisionAction.WAIT, at_ns(0.3 - margin_s))


def test_grace_period_may_be_half_of_the_lease_at_most(lease) -> None:
    """A longer one would stop the job at any late renewal."""
    check_grace(None, 1000)
    lease.create_policy(6000)
    with pytest.raises(UsageError, match="--grace 3s is more than half of the lease"):
        lease.create_policy(5999)


def test_leader_gets_a_guard_between_two_queries(lease, agent) -> None:
    """The second query covers a hand-over that did not know of the guard yet."""
    agent.remaining_ms = 3001
    agent.on_guard = lambda: setattr(agent, "term", 8)
    assert try_to_lead(lease, retry_unknown=False) == (lease.guard, "")
    assert (agent.has_guard, lease.term, len(agent.queries)) == (True, 8, 2)


@pytest.mark.parametrize("is_after_guard", [False, True])
@pytest.mark.parametrize(
    ("fault", "obstacle"),
    [
        ({"term": 0}, ""),
        ({"remaining_ms": 3000}, "the lease is about to expire"),
        ({"is_down": True}, "no agent listens"),
        ({"is_hung": True}, "did not answer in time"),
        ({"has_election": False}, "there is no election 'default'"),
    ],
)
def test_failed_attempt_names_its_obstacle_and_leaves_no_guard(
    lease, agent, fault, obstacle, is_after_guard
) -> None:
    """A follower has no obstacle, and opens no guard at all."""
    if is_after_guard:
        agent.on_guard = lambda: vars(agent).update(fault)
    else:
        vars(agent).update(fault)
    guard, reported = try_to_lead(lease, retry_unknown=True)
    assert (guard, bool(reported), agent.has_guard) == (None, bool(obstacle), False)
    assert obstacle in reported
    assert len(agent.guards) == (is_after_guard or "remaining_ms" in fault)


def test_refused_guard_is_an_obstacle(lease, agent) -> None:
    """A draining agent accepts no new work."""
    agent.guard_response = response(503, error="this node is drained")
    guard, obstacle = try_to_lead(lease, retry_unknown=False)
    assert (guard, "this node is drained" in obstacle) == (None, True)


def test_unknown_election_is_an_error_by_default_and_leaves_no_guard(lease, agent) -> None:
    """A typing error must not wait forever."""
    agent.on_guard = lambda: setattr(agent, "has_election", False)
    with pytest.raises(UnknownElection):
        wait_to_lead(lease, NEVER_NS, "leader run")
    assert not agent.has_guard


def test_follower_polls_silently_ten_times_a_second_until_it_leads(lease, clock, agent, capfd) -> None:
    """Waiting is the normal state of a follower."""
    agent.term = 0
    clock.set_at(4.95, agent, term=8)
    assert wait_to_lead(lease, NEVER_NS, "leader run") is lease.guard
    assert (clock.seconds, len(set(agent.queries)), capfd.readouterr().err) == (5, 51, "")


@pytest.mark.parametrize(
    ("fault", "timeout_s", "ends_s"),
    [("is_down", 0, 0), ("is_down", 0.25, 0.25), ("is_hung", 0.5, 1), ("is_hung", 2, 2.1)],
)
def test_wait_ends_silently_at_a_short_timeout(clock, agent, capfd, fault, timeout_s, ends_s) -> None:
    """A request that has begun gets its second. The caller reports the reason."""
    setattr(agent, fault, True)
    lease = JobLeadershipClient("agent.sock", "default")
    assert wait_to_lead(lease, at_ns(timeout_s), "leader run") is None
    assert (clock.now_ns, agent.queries[0], capfd.readouterr().err) == (at_ns(ends_s), 0, "")


@pytest.mark.parametrize(("timeout_s", "obstacles"), [(2.05, 0), (2.15, 1), (4, 1), (6, 2)])
def test_each_obstacle_is_reported_once_after_2_s(lease, clock, agent, capfd, timeout_s, obstacles) -> None:
    """A restart of the agent is shorter. Being a follower in between is not reported."""
    agent.is_down = True
    clock.set_at(4, agent, is_down=False, term=0)
    clock.set_at(5, agent, has_election=False)
    assert wait_to_lead(lease, at_ns(timeout_s), "leader run", retry_unknown=True) is None
    reports = [
        line.removeprefix("leader run: waiting to lead: ")[:20]
        for line in capfd.readouterr().err.splitlines()
    ]
    assert reports == ["no agent listens at ", "there is no election"][:obstacles]
