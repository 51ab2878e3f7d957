"""Which jobs a hand-over waits for."""

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.election.shutdown import HandoverBlockingJobs
from tests.unit.election.virtual_time import in_virtual_time, sleep_ms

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


@in_virtual_time
async def test_handover_after_restart_waits_for_jobs_to_reconnect() -> None:
    """After a restart with a resumable leadership, a missing job may simply not have reconnected yet."""
    guards, ended = make_guards(reconnect_deadline=clock.now_ns() + 1000 * MILLISECOND_NS)
    guards.stop_jobs("default", 7)
    await sleep_ms(999)
    assert (ended, guards.are_gone("default"), guards.has_other_than_services("default")) == ([], False, True)
    await sleep_ms(2)
    assert (ended, guards.are_gone("default")) == ([("default", 7)], True)


@in_virtual_time
async def test_handover_at_the_reconnect_deadline_proceeds_at_once_and_only_once() -> None:
    """No timer is needed any more."""
    guards, ended = make_guards(reconnect_deadline=clock.now_ns())
    guards.stop_jobs("default", 7)
    assert ended == [("default", 7)]
    await sleep_ms(1)
    assert ended == [("default", 7)]


def test_job_that_ends_without_a_handover_is_not_reported() -> None:
    """It is no longer counted."""
    guards, ended = make_guards()
    unregister = guards.register("default", lambda _change: None)
    assert guards.count("default") == 1
    unregister()
    assert (guards.count("default"), ended) == (0, [])


def test_drain_notifies_each_guard_that_stops_on_a_drain_once() -> None:
    """The other guards' jobs may finish."""
    guards, _ = make_guards()
    service: list[Change] = []
    job: list[Change] = []
    guards.register("default", service.append, stops_on_drain=True)
    guards.register("default", job.append)
    for _ in range(2):
        guards.request_drain("default")
    assert (service, job) == ([{"event": "drain"}], [])


@pytest.mark.parametrize(("services", "expected"), [([], False), (["web"], False), (["web", ""], True)])
def test_only_guards_without_a_service_count_as_other_work(services: list[str], *, expected: bool) -> None:
    """The next leader starts a service again, but not a job."""
    guards, _ = make_guards()
    for service in services:
        guards.register("default", lambda _change: None, service=service)
    assert guards.has_other_than_services("default") is expected
