"""Which jobs a hand-over waits for."""

from leader import clock
from leader.agent.shutdown import HandoverBlockingJobs
from tests.support.polling import eventually

Change = dict[str, object]
MUST_END: Change = {"event": "ends", "election": "default", "term": 7}


def made(*, returning_until: int = 0) -> tuple[HandoverBlockingJobs, list[tuple[str, int]]]:
    """The guards of an agent, and the leaderships whose jobs had to end and have."""
    ended: list[tuple[str, int]] = []
    guards = HandoverBlockingJobs(reconnect_deadline=returning_until)
    guards.on_finished = lambda election, term: ended.append((election, term))
    return guards, ended


def test_without_a_job_a_hand_over_waits_for_nothing() -> None:
    """None is there, so none has to leave."""
    guards, ended = made()
    guards.stop_jobs("default", 7)
    assert guards.are_gone("default")
    assert ended == [("default", 7)]


def test_each_job_is_told_and_all_are_waited_for() -> None:
    """Those of another election are left alone."""
    guards, ended = made()
    told: list[Change] = []
    leaves = [guards.register("default", told.append) for _ in range(2)]
    guards.register("reports", told.append)
    guards.stop_jobs("default", 7)
    assert told == [MUST_END, MUST_END]
    leaves[0]()
    assert not guards.are_gone("default")
    assert ended == []
    leaves[1]()
    assert guards.are_gone("default")
    assert ended == [("default", 7)]


def test_a_job_that_joins_while_jobs_are_ended_must_end_too() -> None:
    """It may have asked just before."""
    guards, _ = made()
    guards.register("default", lambda _change: None)
    guards.stop_jobs("default", 7)
    told: list[Change] = []
    guards.register("default", told.append)
    assert told == [MUST_END]


def test_a_new_leadership_does_not_end_its_jobs_for_the_last_one() -> None:
    """Those of the last one had to end; these may run."""
    guards, _ = made()
    guards.stop_jobs("default", 7)
    guards.begin_term("default")
    told: list[Change] = []
    guards.register("default", told.append)
    assert told == []


async def test_jobs_of_the_process_before_have_time_to_come_back() -> None:
    """After a restart with a leadership to resume, no job may only mean that it has not joined again yet."""
    guards, ended = made(returning_until=clock.now_ns() + 50_000_000)
    guards.stop_jobs("default", 7)
    assert not guards.are_gone("default")
    await eventually(lambda: ended == [("default", 7)])
    assert guards.are_gone("default")
