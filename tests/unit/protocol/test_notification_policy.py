"""When a job is in trouble, and what is told of it, when, and how often: no test waits."""

from collections.abc import Sequence

import pytest

from leader.protocol.events import NS_PER_MS
from leader.protocol.notification_policy import (
    DAY,
    HOUR,
    MINUTE_NS,
    JobNotification,
    NotificationThrottle,
    is_failing,
)
from leader.protocol.runs import CachedRun, RunRecord, RunState

DONE, FAILED, RUNNING = RunState.DONE, RunState.FAILED, RunState.RUNNING
WENT_WRONG = (FAILED, RunState.STOPPED, RunState.INTERRUPTED, RunState.MISSED)
NOON = 100 * DAY
"""In minutes, as all times here."""


def run(state: RunState, called: float, *, job: str = "j", took: float = 0) -> CachedRun:
    """A run that was called at this minute."""
    known = RunRecord(
        job, f"{job}-{called}", state, "a", "default", 7, 0, 0, int(took * MINUTE_NS / NS_PER_MS), 1
    )
    return CachedRun(known, int(called * MINUTE_NS), 0)


class Receiver:
    """Hears of one job, or of several, at the minutes at which it is asked."""

    def __init__(self) -> None:
        self.teller = NotificationThrottle()
        self.jobs: dict[str, list[CachedRun]] = {}

    def know(self, *runs: CachedRun) -> None:
        """These have happened, too, or are known better; ten of each job are kept."""
        for one in runs:
            others = [known for known in self.jobs.get(one.run.job, []) if known.run.nonce != one.run.nonce]
            self.jobs[one.run.job] = sorted([one, *others], key=lambda known: -known.since)[:10]

    def due(self, minute: float) -> list[JobNotification]:
        """What is due then."""
        jobs = (((job, "default"), runs) for job, runs in self.jobs.items())
        return self.teller.due(jobs, int(minute * MINUTE_NS))

    def hears(self, minute: float, *, answers: bool = True) -> list[tuple[str, str, bool]]:
        """What it is told then: each job, how its run ended, and whether it is well."""
        news = self.due(minute)
        if news:
            self.teller.record_delivery(news, int(minute * MINUTE_NS), delivered=answers)
        return [(one.run.job, str(one.run.state), one.is_recovered) for one in news]

    def hears_until(self, first: float, last: float) -> list[tuple[float, str, bool]]:
        """The same from one minute to another, twice a minute: when, how it ended, whether all is well."""
        minutes = [first + step / 2 for step in range(round((last - first) * 2))]
        return [(minute, state, well) for minute in minutes for _, state, well in self.hears(minute)]


@pytest.fixture
def receiver() -> Receiver:
    """One that has heard nothing yet."""
    return Receiver()


@pytest.mark.parametrize("state", WENT_WRONG)
def test_a_job_is_in_trouble_until_a_run_ends_well(state: RunState) -> None:
    """One that still runs says nothing yet."""
    runs = [run(state, NOON)]
    assert is_failing(runs, runs[0].since)
    assert is_failing([run(RUNNING, NOON + 1), *runs], runs[0].since)
    assert not is_failing([run(DONE, NOON + 1), *runs], runs[0].since)


def test_a_job_that_nobody_calls_any_more_is_in_no_trouble() -> None:
    """It was taken out of the crontab eight days ago; a weekly one is called again before."""
    runs = [run(FAILED, NOON)]
    assert is_failing(runs, (NOON + 7 * DAY) * MINUTE_NS)
    assert not is_failing(runs, (NOON + 8 * DAY) * MINUTE_NS)


@pytest.mark.parametrize("state", WENT_WRONG)
def test_what_went_wrong_is_told_once_after_a_minute(receiver: Receiver, state: RunState) -> None:
    """Each kind; and never again while nothing happens."""
    receiver.know(run(state, NOON))
    assert receiver.hears_until(NOON, NOON + 3 * HOUR) == [(NOON + 1, state, False)]


def test_it_is_told_how_many_of_the_last_runs_went_wrong(receiver: Receiver) -> None:
    """A job that seldom fails is another matter than one that always does."""
    receiver.know(*(run(FAILED if number % 3 == 0 else DONE, NOON + number) for number in range(10)))
    receiver.due(NOON + 9)
    (news,) = receiver.due(NOON + 10)
    assert (news.failures, news.runs) == (4, 10)


def test_all_that_comes_within_a_minute_is_one_message(receiver: Receiver) -> None:
    """A dead database fails hundreds of jobs at once."""
    for number in range(500):
        receiver.know(run(FAILED, NOON + number / 600, job=f"j{number}"))
        if number % 100 == 0:
            assert receiver.hears(NOON + number / 600) == []
    assert len(receiver.hears(NOON + 1)) == 500
    assert receiver.hears_until(NOON + 1, NOON + 5) == []


def test_what_turns_out_well_within_the_minute_is_not_told(receiver: Receiver) -> None:
    """A missed tick was started after all, so it is gone; an interrupted run came back."""
    receiver.know(run(RunState.MISSED, NOON, job="a"), run(RunState.INTERRUPTED, NOON, job="b"))
    assert receiver.hears(NOON) == []
    receiver.jobs["a"] = []
    receiver.know(run(RUNNING, NOON + 0.1, job="a"), run(RUNNING, NOON, job="b"))
    assert receiver.hears_until(NOON + 0.5, NOON + 5) == []


def test_a_run_that_ends_well_is_told_once(receiver: Receiver) -> None:
    """After trouble that was told, and only then."""
    receiver.know(run(DONE, NOON - 5), run(FAILED, NOON))
    assert receiver.hears_until(NOON, NOON + 2) == [(NOON + 1, "failed", False)]
    receiver.know(run(DONE, NOON + 5), run(DONE, NOON + 6))
    assert receiver.hears_until(NOON + 5, NOON + 3 * HOUR) == [(NOON + 6, "done", True)]


def test_an_interrupted_run_that_comes_back_is_no_good_end_yet(receiver: Receiver) -> None:
    """It was told, for its node was cut off for longer; the run before it had ended well."""
    receiver.know(run(DONE, NOON - DAY), run(RunState.INTERRUPTED, NOON))
    assert receiver.hears_until(NOON, NOON + 2) == [(NOON + 1, "interrupted", False)]
    receiver.know(run(RUNNING, NOON))
    assert receiver.hears_until(NOON + 2, NOON + 20) == []
    receiver.know(run(DONE, NOON, took=20))
    assert receiver.hears_until(NOON + 20, NOON + 30) == [(NOON + 21, "done", True)]


def test_a_job_that_fails_each_minute_is_told_once_an_hour(receiver: Receiver) -> None:
    """For as long as it does."""
    told = []
    for minute in range(5 * HOUR):
        receiver.know(run(FAILED, NOON + minute))
        told += receiver.hears_until(NOON + minute, NOON + minute + 1)
    assert 4 <= len(told) <= 5
    assert {state for _, state, _ in told} == {"failed"}


def test_a_job_that_comes_and_goes_is_told_twice_an_hour_at_most(receiver: Receiver) -> None:
    """That it failed, and once that it runs well again."""
    told = []
    for minute in range(5 * HOUR):
        receiver.know(run(FAILED if minute % 2 else DONE, NOON + minute))
        told += receiver.hears_until(NOON + minute, NOON + minute + 1)
    assert 5 <= len(told) <= 10


def test_a_failure_within_the_quiet_hour_is_told_after_it(receiver: Receiver) -> None:
    """Although the job has run well since; what a good end was told with is not told again."""
    receiver.know(run(FAILED, NOON))
    receiver.hears_until(NOON, NOON + 2)
    receiver.know(run(FAILED, NOON + 2), run(DONE, NOON + 3))
    assert receiver.hears_until(NOON + 3, NOON + 5) == [(NOON + 4, "done", True)]
    receiver.know(run(FAILED, NOON + 5), run(DONE, NOON + 6))
    told = receiver.hears_until(NOON + 6, NOON + 3 * HOUR)
    assert told == [(NOON + HOUR + 2, "failed", True)]


def test_a_receiver_that_is_away_is_asked_again_and_hears_all_that_came_since(receiver: Receiver) -> None:
    """After a minute, two, four, up to an hour; a run that the instances have forgotten meanwhile, too."""
    receiver.know(run(FAILED, NOON, job="a"), run(FAILED, NOON, job="daily"))
    assert receiver.hears(NOON) == []
    tries = []
    for minute in range(1, 5 * HOUR):
        if receiver.hears(NOON + minute, answers=False):
            tries.append(minute)
        receiver.know(run(DONE, NOON + minute, job="a"))
    assert tries == [1, 2, 4, 8, 16, 32, 64, 124, 184, 244]
    assert receiver.teller.failures == len(tries)
    assert all(known.run.state is DONE for known in receiver.jobs["a"])
    receiver.know(run(FAILED, NOON + 300, job="b"))
    told = receiver.hears(NOON + 304)
    assert told == [("a", "failed", True), ("daily", "failed", False), ("b", "failed", False)]
    assert receiver.teller.failures == 0


def test_who_begins_to_lead_tells_of_the_last_hour_alone(receiver: Receiver) -> None:
    """The leader before may have died before it told; of what is older it has."""
    receiver.know(run(FAILED, NOON - HOUR - 1, job="old"), run(FAILED, NOON - 5, job="new"))
    receiver.know(run(FAILED, NOON - 5 * HOUR, job="long", took=5 * HOUR - 1))
    receiver.know(run(RunState.INTERRUPTED, NOON - 5 * HOUR, job="died"))
    assert receiver.hears(NOON) == []
    assert [job for job, _, _ in receiver.hears(NOON + 1)] == ["new", "long", "died"]


def test_who_begins_to_lead_tells_the_good_end_of_an_old_trouble(receiver: Receiver) -> None:
    """That it was in trouble is in its runs."""
    receiver.know(run(FAILED, NOON - DAY))
    assert receiver.hears_until(NOON, NOON + 5) == []
    receiver.know(run(DONE, NOON + 5))
    assert receiver.hears_until(NOON + 5, NOON + HOUR) == [(NOON + 6, "done", True)]


def test_who_leads_no_more_tells_nothing(receiver: Receiver) -> None:
    """Nor does it say any more that a message does not get out: that is the next leader's."""
    receiver.know(run(FAILED, NOON))
    receiver.due(NOON)
    assert receiver.hears(NOON + 1, answers=False)
    jobs: Sequence[tuple[tuple[str, str], list[CachedRun]]] = ()
    assert receiver.teller.due(jobs, (NOON + 2) * MINUTE_NS) == []
    assert receiver.teller.failures == 0


def test_who_leads_again_does_not_repeat_what_others_told_meanwhile(receiver: Receiver) -> None:
    """That the job runs well again is long known."""
    receiver.know(run(FAILED, NOON))
    assert receiver.hears_until(NOON, NOON + 2) == [(NOON + 1, "failed", False)]
    assert receiver.teller.due([], (NOON + 3) * MINUTE_NS) == []
    receiver.know(run(DONE, NOON + 5))
    assert receiver.hears_until(NOON + 3 * HOUR, NOON + 4 * HOUR) == []
