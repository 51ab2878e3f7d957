"""When work under a leadership must end: the judgement alone, with time passed in."""

from leader.api.lease_policy import (
    NEVER_NS,
    NS_PER_MS,
    REASON_HANDOVER,
    REASON_NOT_LEADER,
    REASON_TIME_LIMIT,
    REASON_UNCONFIRMED,
    JobStopPolicy,
    JobSupervisionAction,
)

LEASE_MS = 9000
START = 10**15
TERM = 7


def at(milliseconds: float) -> int:
    """That instant of the story."""
    return START + int(milliseconds * NS_PER_MS)


def told(grace_ms: int | None = None) -> JobStopPolicy:
    """Work that can only be told to end; it is sure for 0.9 of the lease."""
    grace_ns = None if grace_ms is None else grace_ms * NS_PER_MS
    return JobStopPolicy(at(0), LEASE_MS * NS_PER_MS, TERM, at(8100), grace_ns)


def killed() -> JobStopPolicy:
    """Work that can be killed, 200 ms before the deadline."""
    return JobStopPolicy(at(0), LEASE_MS * NS_PER_MS, TERM, at(8100), margin_ns=200 * NS_PER_MS)


def test_the_agent_is_asked_ten_times_a_lease_and_a_yes_moves_the_deadline_on() -> None:
    """Until the next question is due an answer is waited for."""
    judge = told()
    assert judge.next_action(at(0)) == (JobSupervisionAction.WAIT, at(900))
    assert judge.next_action(at(900)) == (JobSupervisionAction.QUERY, at(1800))
    judge.record_response(at(901), TERM, at(9000))
    assert (judge.stop_reason, judge.deadline_ns) == (None, at(9000))
    assert judge.next_action(at(901)) == (JobSupervisionAction.WAIT, at(1800))


def test_a_late_yes_takes_nothing_back() -> None:
    """What was sure stays so."""
    judge = told()
    judge.record_response(at(10), TERM, at(8000))
    assert judge.deadline_ns == at(8100)


def test_silence_ends_the_work_a_grace_before_the_deadline() -> None:
    """A third of the lease without one, and no question goes on past it."""
    for judge, end in ((told(), 5100), (told(100), 8000)):
        assert judge.next_action(at(end - 100)) == (JobSupervisionAction.QUERY, at(end))
        judge.record_response(at(end - 1), None)
        assert judge.next_action(at(end - 1)) == (JobSupervisionAction.WAIT, at(end))
        assert judge.next_action(at(end)) == (JobSupervisionAction.QUERY, at(end + 50))
        judge.record_response(at(end), None)
        assert judge.next_action(at(end))[0] == JobSupervisionAction.STOP
        assert judge.stop_reason == REASON_UNCONFIRMED


def test_an_answer_that_lasts_until_the_grace_is_the_last_where_nobody_can_be_killed() -> None:
    """The work needs all of its grace; a command is asked about once more, since it can be killed."""
    for judge, step in ((told(), JobSupervisionAction.STOP), (killed(), JobSupervisionAction.QUERY)):
        judge.next_action(at(5000))
        judge.record_response(at(5100), None)
        assert judge.next_action(at(5100))[0] == step


def test_who_stood_still_has_a_last_question() -> None:
    """If the same leadership went on meanwhile, so does the work."""
    for judge, patience_ms in ((told(), 50), (killed(), 1)):
        assert judge.next_action(at(20_000)) == (JobSupervisionAction.QUERY, at(20_000 + patience_ms))
        judge.record_response(at(20_001), TERM, at(28_000))
        assert judge.next_action(at(20_001))[0] == JobSupervisionAction.WAIT


def test_another_term_is_another_leadership() -> None:
    """Its deadline does not count for this one."""
    judge = told()
    judge.record_response(at(900), 8, at(20_000))
    assert judge.stop_reason == "this node leads with term 8 now"
    assert judge.deadline_ns == at(8100)


def test_a_no_does_not_count_while_the_agent_knows_of_the_work() -> None:
    """A restarted agent says no until it has resumed, and one that hands over says it in words."""
    judge = told()
    judge.record_response(at(900), 0)
    assert judge.stop_reason is None


def test_work_joins_an_agent_that_was_restarted_before_it_asks() -> None:
    """At once, with half of the time, and while it cannot, ten times as often as it asks."""
    judge = told()
    judge.guard_lost(at(100))
    assert judge.next_action(at(100)) == (JobSupervisionAction.CONNECT, at(550))
    judge.guard_failed(at(101))
    assert judge.next_action(at(101))[0] == JobSupervisionAction.QUERY
    judge.record_response(at(102), None)
    assert judge.next_action(at(102)) == (JobSupervisionAction.WAIT, at(191))
    assert judge.next_action(at(191))[0] == JobSupervisionAction.CONNECT
    judge.guard_connected()
    assert judge.next_action(at(192))[0] == JobSupervisionAction.QUERY


def test_a_no_counts_only_if_the_agent_cannot_be_joined_then_either() -> None:
    """One that came back while it was asked answers late; the work has all the time to join it."""
    for comes_back in (True, False):
        judge = killed()
        judge.guard_lost(at(900))
        judge.next_action(at(900))
        judge.guard_failed(at(900))
        judge.record_response(at(1800), 0)
        assert judge.next_action(at(1800)) == (JobSupervisionAction.CONNECT, at(2700))
        if comes_back:
            judge.guard_connected()
            assert judge.next_action(at(1801))[0] == JobSupervisionAction.QUERY
        else:
            judge.guard_failed(at(1801))
            assert (judge.next_action(at(1801))[0], judge.stop_reason) == (
                JobSupervisionAction.STOP,
                REASON_NOT_LEADER,
            )


def test_the_first_reason_counts() -> None:
    """The others are its consequences."""
    judge = told()
    judge.end(REASON_HANDOVER)
    judge.record_response(at(9000), None)
    assert judge.stop_reason == REASON_HANDOVER


def test_what_was_told_is_killed_when_its_grace_is_over() -> None:
    """But never so late that something of it could live at the deadline."""
    for now, kill in ((1000, 4000), (7000, 7900), (8000, 7900)):
        judge = killed()
        judge.end(REASON_HANDOVER)
        assert judge.next_action(at(now))[0] == JobSupervisionAction.STOP
        judge.stop_signalled(at(now))
        assert judge.next_action(at(now)) == (
            JobSupervisionAction.WAIT if now < kill else JobSupervisionAction.KILL,
            at(kill),
        )
        assert judge.next_action(at(kill))[0] == JobSupervisionAction.KILL


def test_work_whose_time_is_up_ends_whoever_leads() -> None:
    """Under a leadership, and without one, where nobody is ever asked."""
    alone = JobStopPolicy(at(0), NEVER_NS, grace_ns=40 * NS_PER_MS, margin_ns=30 * NS_PER_MS)
    assert alone.next_action(at(10**9))[0] == JobSupervisionAction.WAIT
    for judge in (alone, killed()):
        judge.ends_by_ns = at(500)
        assert judge.next_action(at(499)) == (JobSupervisionAction.WAIT, at(500))
        assert (judge.next_action(at(500))[0], judge.stop_reason) == (
            JobSupervisionAction.STOP,
            REASON_TIME_LIMIT,
        )
    alone.stop_signalled(at(500))
    assert alone.next_action(at(500)) == (JobSupervisionAction.WAIT, at(510))
    assert alone.deadline_ns == at(540)
