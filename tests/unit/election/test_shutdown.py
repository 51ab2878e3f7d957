"""Which jobs a hand-over waits for."""

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.election.shutdown import HandoverBlockingJobs
from tests.support.polling import eventually

Change = dict[str, object]
STOP_EVENT: Change = {"event": "ends", "election": "default", "term": 7}


def make_guards(*, reconnect_deadline: int = 0) -> tuple[HandoverBlockingJobs, list[tuple[str, int]]]:
    """Return an agent's job guards, and a list of the leaderships whose jobs have all stopped."""
    ended: list[tuple[str, int]] = []
    guards = HandoverBlockingJobs()
    guards.expect_reconnects(reconnect_deadline)
    guards.on_finished = lambda election, term: ended.append((election, term))
    return guards, ended


def test_handover_without_jobs_does_not_wait() -> None:
    """There is no job to stop."""
    guards, ended = make_guards()
    guards.stop_jobs("default", 7)
    assert guards.are_gone("default")
    assert ended == [("default", 7)]


def test_handover_notifies_and_waits_for_every_job() -> None:
    """Jobs of other elections are not affected."""
    guards, ended = make_guards()
    received: list[Change] = []
    unregister = [guards.register("default", received.append) for _ in range(2)]
    guards.register("reports", received.append)
    guards.stop_jobs("default", 7)
    assert received == [STOP_EVENT, STOP_EVENT]
    unregister[0]()
    assert not guards.are_gone("default")
    assert ended == []
    unregister[1]()
    assert guards.are_gone("default")
    assert ended == [("default", 7)]


def test_job_that_registers_during_handover_is_told_to_stop() -> None:
    """It may have checked the leadership just before the hand-over."""
    guards, _ = make_guards()
    guards.register("default", lambda _change: None)
    guards.stop_jobs("default", 7)
    received: list[Change] = []
    guards.register("default", received.append)
    assert received == [STOP_EVENT]


def test_new_term_does_not_inherit_stop_request_of_previous_term() -> None:
    """The previous term's jobs had to stop, but the new term's jobs may run."""
    guards, _ = make_guards()
    guards.stop_jobs("default", 7)
    guards.begin_term("default")
    received: list[Change] = []
    guards.register("default", received.append)
    assert received == []


async def test_handover_after_restart_waits_for_jobs_to_reconnect(monkeypatch: pytest.MonkeyPatch) -> None:
    """After a restart with a resumable leadership, a missing job may simply not have reconnected yet."""
    now = clock.now_ns()
    deadline = now + MILLISECOND_NS
    guards, ended = make_guards(reconnect_deadline=deadline)
    with monkeypatch.context() as frozen:
        frozen.setattr(clock, "now_ns", lambda: now)
        guards.stop_jobs("default", 7)
        assert not guards.are_gone("default")
        assert ended == []
    await eventually(lambda: ended == [("default", 7)])
    assert guards.are_gone("default")
