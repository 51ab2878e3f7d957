"""The timing and ranking rules for leadership that follows cron. The simulation covers the blockers."""

from dataclasses import replace

import pytest

from leader.base.durations import SECOND_NS
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.events import CandidateNode
from leader.election.rules.successors import PreemptionPolicy, SuccessorSelector
from leader.jobs.cron_failover.policy import CronHandoverPolicy, CronReadinessObserved, OperatorChoseThisNode
from leader.model.cron_readiness import (
    CronHandoverBlock,
    CronHandoverBlockReason,
    CronReadiness,
    CronReadinessReport,
    cron_faults,
    describe_cron_faults,
)

LEASE_NS = 10 * SECOND_NS
READY, LAST = (
    CronReadinessReport(CronReadiness.READY),
    CronReadinessReport(CronReadiness.NO_LINES, ranks_last=True),
)


def candidate(node: str, cron: CronReadinessReport | None, now: int, priority: int = 100) -> CandidateNode:
    """Return a live candidate."""
    return CandidateNode(node, priority, contends=True, sees_majority=True, seen_at=now, policy_report=cron)


def handover_s(
    policy: CronHandoverPolicy,
    state: CronReadiness,
    seconds: range,
    other: CronReadinessReport | None = READY,
    led_since_s: int = 0,
) -> int | None:
    """Lead in this state beside one other node, and return the second of the hand-over."""
    for second in seconds:
        now = second * SECOND_NS
        policy.update_candidates((candidate("b", other, now),), now)
        policy.observe(CronReadinessObserved(state, callers=frozenset("b")), 1, now)
        if policy.begin_handover(1, led_since_s * SECOND_NS, now):
            return second
    return None


@pytest.fixture
def policy() -> CronHandoverPolicy:
    """Return the policy of an agent that has just started."""
    return CronHandoverPolicy("default", "a", LEASE_NS)


@pytest.mark.parametrize(("between", "expected_s"), [(CronReadiness.UNKNOWN, 49), (CronReadiness.READY, 55)])
def test_only_cron_recovery_restarts_the_grace_period(
    policy: CronHandoverPolicy, between: CronReadiness, expected_s: int
) -> None:
    """Otherwise frequent edits of any crontab would prevent the hand-over."""
    assert handover_s(policy, CronReadiness.READY, range(40)) is None
    assert handover_s(policy, CronReadiness.NO_LINES, range(40, 45)) is None
    assert handover_s(policy, between, range(45, 46)) is None
    assert handover_s(policy, CronReadiness.NO_LINES, range(46, 99)) == expected_s


def test_successor_that_does_not_take_over_causes_a_backoff(policy: CronHandoverPolicy) -> None:
    """The leader wins the election again, and then waits twice as long."""
    assert handover_s(policy, CronReadiness.NO_DAEMON, range(99)) == 30
    policy.successors.evaluate_attempt(LeaseHolder("a", "", 2), 32 * SECOND_NS)
    assert handover_s(policy, CronReadiness.NO_DAEMON, range(32, 200), led_since_s=32) == 92


def test_another_nodes_handover_for_silent_cron_delays_the_next(policy: CronHandoverPolicy) -> None:
    """The limit holds even if that node stops publishing it."""
    handover_s(
        policy, CronReadiness.READY, range(1), CronReadinessReport(CronReadiness.SILENT, silent_term=7)
    )
    assert handover_s(policy, CronReadiness.SILENT, range(1, 700)) == 600


@pytest.mark.parametrize(
    ("own", "other", "expected"),
    [
        (CronReadiness.NO_LINES, READY, True),
        (CronReadiness.NO_LINES, CronReadinessReport(CronReadiness.SILENT), True),
        (CronReadiness.NO_DAEMON, None, True),
        (CronReadiness.NO_LINES, None, False),
        (CronReadiness.NO_LINES, CronReadinessReport(), False),
        (CronReadiness.NO_DAEMON, CronReadinessReport(CronReadiness.NO_DAEMON), False),
        (CronReadiness.UNKNOWN, READY, False),
    ],
)
def test_node_with_cron_fault_ranks_last_only_if_a_better_node_exists(
    policy: CronHandoverPolicy, own: CronReadiness, other: CronReadinessReport | None, *, expected: bool
) -> None:
    """Without evidence of cron jobs, priorities decide as before."""
    handover_s(policy, own, range(1), other)
    assert policy.ranks_last(0) is expected


def test_node_keeps_ranking_last_while_the_only_crontab_is_replaced(policy: CronHandoverPolicy) -> None:
    """A short `preempt_delay` would otherwise move the leadership."""
    handover_s(policy, CronReadiness.NO_LINES, range(1))
    handover_s(policy, CronReadiness.NO_LINES, range(1, 10), CronReadinessReport(CronReadiness.NO_LINES))
    assert policy.ranks_last(10 * SECOND_NS)


def test_restarted_node_ranks_last_until_its_first_crontab_scan(policy: CronHandoverPolicy) -> None:
    """If its state remains unknown, it ranks as ready after a minute."""
    handover_s(policy, CronReadiness.NO_LINES, range(1))
    restarted = CronHandoverPolicy("default", "a", LEASE_NS)
    restarted.memory = policy.memory
    assert [restarted.ranks_last(s * SECOND_NS) for s in (29, 60)] == [True, False]


def test_preemption_waits_for_a_new_registration_of_the_previous_leader() -> None:
    """The old one still says that its cron is ready."""
    preemption, previous = PreemptionPolicy("default", 50, 1000, LEASE_NS), [candidate("a", READY, 0)]
    preemption.update_candidates(previous, 0)
    assert preemption.choose(previous, SECOND_NS, 5 * SECOND_NS) is None


def test_successors_cron_fault_is_known_before_it_ranks_itself_last(policy: CronHandoverPolicy) -> None:
    """A step-down warns of it, but not in an election without cron jobs."""
    for own, expected in ((CronReadiness.NO_LINES, None), (CronReadiness.READY, CronReadiness.NO_LINES)):
        handover_s(policy, own, range(1), CronReadinessReport(CronReadiness.NO_LINES))
        assert policy.fault_of("b") is expected


def test_restarted_ready_node_is_preferred_to_successor_without_jobs() -> None:
    """During a quorum change, the leader waits for it."""
    nodes = candidate("b", LAST, LEASE_NS, 900), candidate("c", READY, LEASE_NS)
    selector = SuccessorSelector(
        "default", "a", nodes, {("b", ""): 0, ("c", ""): LEASE_NS}, LEASE_NS, LEASE_NS
    )
    assert (selector.best().node, selector.ready(LEASE_NS)) == ("c", [])


def test_cron_fault_summary_covers_only_elections_with_cron_jobs() -> None:
    """A node without lines is no fault in an election that has no cron jobs."""
    faults = cron_faults("a", {"reports": LAST, "report": CronReadinessReport(CronReadiness.NO_LINES)})
    assert [fault.election for fault in faults] == ["reports"]


@pytest.mark.parametrize("state", [CronReadiness.READY, CronReadiness.NO_DAEMON])
def test_block_names_the_jobs_that_the_successor_has_never_called(
    policy: CronHandoverPolicy, state: CronReadiness
) -> None:
    """It is known before cron fails, and published afterwards."""
    handover_s(policy, CronReadiness.READY, range(40))
    jobs = {"shared": ("b",), "sync": ("gone",), "backup": ()}
    policy.observe(CronReadinessObserved(state, external_jobs=jobs), 1, 30 * SECOND_NS)
    block = policy.handover_block(1, 0, 40 * SECOND_NS)
    assert block == CronHandoverBlock(CronHandoverBlockReason.EXTERNAL_JOBS, ("backup", "sync"))
    summary = describe_cron_faults(cron_faults("a", {"default": policy.report(1, 0, 40 * SECOND_NS)}))
    assert summary.endswith("(backup, sync)") is state.is_fault


@pytest.mark.parametrize(("callers", "reason"), [((), CronHandoverBlockReason.NO_SUCCESSOR), (("b",), None)])
def test_without_a_scan_a_node_that_calls_the_jobs_is_the_expected_successor(
    policy: CronHandoverPolicy, callers: tuple[str, ...], reason: CronHandoverBlockReason | None
) -> None:
    """No node is known to be ready if cron runs in another container."""
    handover_s(policy, CronReadiness.UNKNOWN, range(1), CronReadinessReport())
    policy.observe(CronReadinessObserved(CronReadiness.UNKNOWN, external_jobs={"sync": callers}), 1, 0)
    assert policy.handover_block(1, 0, 0) == (reason and CronHandoverBlock(reason))


@pytest.mark.parametrize(
    ("own", "other", "hands_over", "ranks_last"),
    [
        (CronReadiness.NO_SPACE, CronReadiness.READY, True, True),
        (CronReadiness.NO_SPACE, CronReadiness.NO_SPACE, False, False),
        (CronReadiness.NO_SPACE, CronReadiness.SILENT, False, False),
        (CronReadiness.NO_SPACE, CronReadiness.NO_DAEMON, False, False),
        (CronReadiness.SILENT, CronReadiness.NO_SPACE, True, True),
        (CronReadiness.NO_DAEMON, CronReadiness.NO_SPACE, True, True),
    ],
)
def test_full_disk_ranks_between_a_ready_node_and_a_failed_cron(policy, own, other, hands_over, ranks_last):
    """A leader that stays with its full disk does not report that the jobs have stopped."""
    handed_over_s = handover_s(policy, own, range(60), CronReadinessReport(other))
    report = policy.report(1, 0, 59 * SECOND_NS)
    assert (handed_over_s is not None, report.ranks_last) == (hands_over, ranks_last)
    assert hands_over or report.blocker is None


@pytest.mark.parametrize(
    ("callers_state", "hands_over"), [(CronReadiness.UNKNOWN, True), (CronReadiness.NO_COMMAND, False)]
)
def test_silent_leader_hands_over_only_to_a_caller_whose_jobs_can_start(
    policy: CronHandoverPolicy, callers_state: CronReadiness, *, hands_over: bool
) -> None:
    """A caller with such a fault would give the leadership up again."""
    second = handover_s(policy, CronReadiness.SILENT, range(60), CronReadinessReport(callers_state))
    assert (second is not None) == hands_over


@pytest.mark.parametrize(("other", "has_fault"), [(READY, True), (LAST, False)])
def test_missing_lines_are_a_fault_if_any_other_node_has_lines(
    policy: CronHandoverPolicy, other: CronReadinessReport, *, has_fault: bool
) -> None:
    """Node b has none either."""
    policy.update_candidates((candidate("b", LAST, 0), candidate("c", other, 0)), 0)
    policy.observe(CronReadinessObserved(CronReadiness.NO_LINES), 0, 0)
    assert policy.has_fault() == has_fault


def test_live_candidates_have_a_priority_and_were_seen_within_a_lease(policy: CronHandoverPolicy) -> None:
    """Node c has been silent for exactly a lease, and d only observes."""
    policy.update_candidates(
        (candidate("b", READY, 1), candidate("c", READY, 0), candidate("d", READY, 1, 0)), 1
    )
    assert [other.node for other in policy.live_candidates(LEASE_NS)] == ["b"]


@pytest.mark.parametrize(("term", "second", "is_reported"), [(1, 9, True), (1, 8, False), (0, 9, False)])
def test_blocker_is_reported_only_by_a_leader_whose_hand_over_is_due(
    policy, term, second, is_reported
) -> None:
    """The grace period is 9 s."""
    policy.observe(CronReadinessObserved(CronReadiness.NO_DAEMON), term, 0)
    blocker = policy.report(term, 0, second * SECOND_NS).blocker
    assert blocker == (CronHandoverBlockReason.NO_SUCCESSOR if is_reported else None)


def see(policy, second, *others, holder=None):
    """Read a registry in which these nodes, given by name, have a working cron. The first ranks highest."""
    now = second * SECOND_NS
    nodes = tuple(candidate(name, READY, now, priority=100 - index) for index, name in enumerate(others))
    policy.on_registry(nodes, holder, now)


def propose(policy, second, state, term=1, led_since_s=0, **observed):
    """Pass on the local cron's state, and return the proposed successor."""
    event = CronReadinessObserved(state, **observed)
    proposal = policy.on_event(event, term, led_since_s * SECOND_NS, second * SECOND_NS)
    return proposal and proposal.successor


@pytest.fixture
def failed(policy):
    """Provide the policy at second 30: cron has been dead, and b and c have been ready, since second 0."""
    propose(policy, 0, CronReadiness.NO_DAEMON)
    for second in range(0, 31, 5):
        see(policy, second, "b", "c")
    return policy


@pytest.mark.parametrize(("unsuitable", "successor"), [("", "b"), ("b", "c"), ("bc", "b")])
def test_node_that_cannot_run_the_services_takes_over_only_if_no_other_can(failed, unsuitable, successor):
    """The jobs must run in any case."""
    assert propose(failed, 30, CronReadiness.NO_DAEMON, unsuitable_nodes=frozenset(unsuitable)) == successor


def test_follower_proposes_no_hand_over(failed):
    """Its pin of an earlier term does not matter."""
    failed.memory.pinned_term = 7
    assert propose(failed, 30, CronReadiness.NO_DAEMON, term=0) is None


@pytest.mark.parametrize(("holder", "successor"), [("b", "b"), ("a", None)])
def test_registry_shows_whether_the_next_hand_over_must_back_off(failed, holder, successor):
    """This node leads again from second 31. Without a backoff, only the grace period applies."""
    propose(failed, 30, CronReadiness.NO_DAEMON)
    for second in (31, 35, 40):
        see(failed, second, "b", "c", holder=LeaseHolder(holder, "", 2))
    assert propose(failed, 40, CronReadiness.NO_DAEMON, term=3, led_since_s=31) == successor


@pytest.mark.parametrize(("chosen_s", "successor"), [(12, None), (11, "b")])
def test_operators_choice_pins_a_term_that_begins_within_a_lease_and_the_grace_period(
    failed, chosen_s, successor
):
    """The message arrives while this node still follows."""
    failed.on_event(OperatorChoseThisNode(), 0, 0, chosen_s * SECOND_NS)
    propose(failed, chosen_s, CronReadiness.NO_DAEMON, term=0)
    assert propose(failed, 30, CronReadiness.NO_DAEMON) == successor


@pytest.mark.parametrize(
    ("fault", "state", "has_recovered"),
    [
        (CronReadiness.NO_DAEMON, CronReadiness.READY, True),
        (CronReadiness.NO_DAEMON, CronReadiness.UNKNOWN, False),
        (CronReadiness.SILENT, CronReadiness.UNKNOWN, True),
    ],
)
def test_recovery_ends_the_last_rank_and_the_operators_pin(failed, fault, state, has_recovered):
    """Without a scan, a cron that calls again is unknown and never ready. Neither state is a fault."""
    failed.on_event(OperatorChoseThisNode(), 1, 0, 30 * SECOND_NS)
    propose(failed, 30, fault)
    propose(failed, 30, state)
    assert (failed.ranks_last(30 * SECOND_NS), failed.memory.pinned_term) == (not has_recovered,) * 2
    assert (failed.has_fault(), failed.handover_at(0)) == (False, None)


def test_grace_period_begins_with_the_fault_and_not_with_the_agent(policy):
    """The state is unknown until the first scan."""
    propose(policy, 0, CronReadiness.UNKNOWN)
    propose(policy, 20, CronReadiness.NO_DAEMON)
    assert policy.handover_at(0) == 29 * SECOND_NS


@pytest.mark.parametrize(("led_since_s", "due_s"), [(0, 10), (45, 55)])
def test_silent_cron_has_no_grace_period_except_for_the_first_lease_of_a_term(policy, led_since_s, due_s):
    """The previous leader's cron may have missed the run too."""
    propose(policy, 50, CronReadiness.SILENT, term=0)
    assert policy.handover_at(led_since_s * SECOND_NS) == due_s * SECOND_NS


@pytest.mark.parametrize(("seen_s", "ranks_last"), [(59, True), (0, False)])
def test_one_live_node_with_a_better_cron_makes_this_one_rank_last(policy, seen_s, ranks_last):
    """Node b is no better. No new observation is needed."""
    propose(policy, 0, CronReadiness.NO_DAEMON)
    nodes = candidate("b", LAST, 60 * SECOND_NS), candidate("c", READY, seen_s * SECOND_NS)
    policy.update_candidates(nodes, 60 * SECOND_NS)
    assert policy.ranks_last(60 * SECOND_NS) == ranks_last


def test_last_rank_is_renewed_only_halfway(failed):
    """Each change is written to a file."""
    see(failed, 59, "b")
    assert failed.memory.ranks_last_until == 90 * SECOND_NS


def test_fault_is_that_of_the_named_node(policy):
    """An unknown node has none."""
    policy.update_candidates((candidate("b", READY, 0), candidate("c", LAST, 0)), 0)
    assert [policy.fault_of(name) for name in "bcd"] == [None, CronReadiness.NO_LINES, None]


@pytest.mark.parametrize(("state", "silent_term"), [(CronReadiness.SILENT, 7), (CronReadiness.NO_DAEMON, 0)])
def test_only_a_hand_over_for_silent_cron_is_published_for_ten_minutes(failed, state, silent_term):
    """The other nodes then make none for the same reason."""
    assert propose(failed, 30, state, term=7, callers=frozenset("c"))
    assert [failed.report(0, 0, s * SECOND_NS).silent_term for s in (629, 630)] == [silent_term, 0]


@pytest.mark.parametrize(
    ("state", "is_limited"),
    [(CronReadiness.SILENT, True), (CronReadiness.READY, True), (CronReadiness.NO_DAEMON, False)],
)
def test_rate_limit_blocks_only_a_present_or_future_silence(failed, state, is_limited):
    """A stopped daemon is direct evidence. Another node's term is not published again."""
    other = candidate("b", replace(READY, silent_term=7), 30 * SECOND_NS)
    failed.update_candidates((other,), 30 * SECOND_NS)
    failed.observe(CronReadinessObserved(state, callers=frozenset("b")), 8, 30 * SECOND_NS)
    block = failed.handover_block(8, 0, 30 * SECOND_NS)
    assert block == (CronHandoverBlock(CronHandoverBlockReason.RATE_LIMIT) if is_limited else None)
    assert failed.report(8, 0, 30 * SECOND_NS).silent_term == 0


def test_rate_limit_counts_from_the_first_report_of_a_term(policy):
    """Its repetitions must not extend the limit."""
    assert handover_s(policy, CronReadiness.SILENT, range(0, 700, 10), replace(READY, silent_term=7)) == 600


@pytest.mark.parametrize(
    ("state", "seen_s"), [(CronReadiness.NO_DAEMON, 60), (CronReadiness.SILENT, 0)], ids=["not ready", "dead"]
)
def test_caller_is_no_successor_if_it_is_dead_or_the_fault_needs_a_ready_node(policy, state, seen_s):
    """The state of its cron is unknown."""
    propose(policy, 0, state)
    policy.update_candidates((candidate("b", None, seen_s * SECOND_NS),), 60 * SECOND_NS)
    assert propose(policy, 60, state, callers=frozenset("b"), external_jobs={"sync": ("b",)}) is None
