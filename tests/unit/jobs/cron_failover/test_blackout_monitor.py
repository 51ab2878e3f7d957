"""A planned hand-over waits for a due `is-leader` line, and until second 45 if its run has no start."""

import asyncio
import logging
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MINUTE_MS, SECOND_NS
from leader.election.rules.events import PreemptionDeferred
from leader.jobs.cron_failover.blackout_monitor import HandoverBlackoutMonitor, wait_for_blackouts
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.schedule import Schedule
from tests.unit.jobs.cron_failover.line_examples import IS_LEADER, LINE, PERSONAL, START_MS, SYSTEM, node

SHORT, LONG = {*range(10), *range(57, 60)}, {*range(45), *range(57, 60)}


@pytest.fixture
def waiting_seconds(monkeypatch):
    """Provide a function that returns the seconds of a minute in which a leader's hand-over must wait."""

    def measure(
        line=SYSTEM, run=None, *, is_disabled=False, is_cron_running=True, has_service=False, leads=True
    ):
        state, minute = run or ("done", -5)
        at_ms = START_MS + minute * MINUTE_MS
        runs = JobHistory(line.job_key).with_runs([JobHistoryEntry("run", state, "b", 1, at_ms, at_ms)])
        elector = SimpleNamespace(
            settings=SimpleNamespace(preempt=False), lease_ns=60 * SECOND_NS, leads=lambda _now: leads
        )
        guards = SimpleNamespace(of=lambda _: [SimpleNamespace(stops_on_drain=has_service)])
        monitor = HandoverBlackoutMonitor(
            SimpleNamespace(electors={"default": elector}, guards=guards),
            SimpleNamespace(current=node(line, running=is_cron_running), check_cron=lambda: is_cron_running),
            SimpleNamespace(get=lambda _key: runs, disable_of=lambda *_: object() if is_disabled else None),
        )
        seconds = set()
        for second in range(60):
            monkeypatch.setattr(clock, "wall_ms", lambda second=second: START_MS + second * 1000)
            seconds |= {second} if monitor.must_wait("default") else set()
        return seconds

    return measure


@pytest.mark.parametrize(
    ("run", "seconds"),
    [(("done", -1), LONG), (("missed", 0), LONG), (("running", 0), SHORT), (("interrupted", 0), SHORT)],
)
def test_hand_over_waits_until_second_45_while_the_run_could_still_be_claimed(waiting_seconds, run, seconds):
    """The job's last run has this state, and belongs to this minute or the previous one."""
    assert waiting_seconds(run=run) == seconds


def test_disabled_line_and_line_that_asks_get_the_short_wait(waiting_seconds):
    """No call of theirs waits on another node."""
    assert waiting_seconds(is_disabled=True) == waiting_seconds(IS_LEADER) == SHORT


@pytest.mark.parametrize(
    "line",
    [
        pytest.param(PERSONAL, id="personal"),
        pytest.param(LINE, id="leader once"),
        pytest.param(replace(SYSTEM, election="other"), id="other election"),
        pytest.param(replace(SYSTEM, schedule=Schedule("* * * 6 *", months=1 << 6)), id="not due today"),
    ],
)
def test_other_lines_delay_no_hand_over(waiting_seconds, line):
    """None of them has started in this minute."""
    assert waiting_seconds(line) == waiting_seconds(line, has_service=True) == set()


def test_dead_cron_delays_no_hand_over(waiting_seconds):
    """Only a new leader can start the run."""
    assert waiting_seconds(is_cron_running=False) == set()


def test_line_that_never_starts_leaves_time_for_the_hand_over_of_a_service(waiting_seconds):
    """With this long lease, the next window would open at second 37."""
    assert set(range(60)) - waiting_seconds(has_service=True) == {45, 46, 47}
    assert set(range(60)) - waiting_seconds(run=("done", 0), has_service=True) == set(range(10, 37))


async def test_only_preempting_elections_learn_of_the_next_window(monkeypatch):
    """The periodic task passes it on. It is empty after a release, and without an `is-leader` line."""
    monkeypatch.setattr(clock, "wall_ms", lambda: START_MS + 50_000)
    monkeypatch.setattr(clock, "now_ns", lambda: 50 * SECOND_NS)
    settings = {"default": SimpleNamespace(preempt=True), "other": SimpleNamespace(preempt=False)}
    events = {}
    driver = SimpleNamespace(
        electors={name: SimpleNamespace(settings=each) for name, each in settings.items()},
        guards=SimpleNamespace(of=lambda _: []),
        feed=events.__setitem__,
    )

    async def poll_once(_interval_ns, check):
        check()

    monitor = HandoverBlackoutMonitor(driver, SimpleNamespace(current=node(IS_LEADER)), history=None)
    await monitor.run(SimpleNamespace(poll=poll_once))
    assert events == {"default": PreemptionDeferred(57 * SECOND_NS, 70 * SECOND_NS)}
    monitor.release_electors()
    assert events.pop("default") == PreemptionDeferred(50 * SECOND_NS, 50 * SECOND_NS)
    HandoverBlackoutMonitor(driver, SimpleNamespace(current=node(LINE)), history=None).update_electors()
    assert events == {"default": PreemptionDeferred(50 * SECOND_NS, 50 * SECOND_NS)}


async def test_wait_for_blackouts_ends_after_the_longest_window(monkeypatch):
    """That is 20 s for a service's stop, 3 s before the due time, and 45 s after it."""
    checks = []
    monkeypatch.setattr(clock, "now_ns", lambda: len(checks) * SECOND_NS)
    monkeypatch.setattr("leader.jobs.cron_failover.blackout_monitor.POLL_INTERVAL_S", 0)
    await wait_for_blackouts(lambda election: checks.append(election) or True, ["default"])
    assert len(checks) == 68


@pytest.mark.usefixtures("virtual_clock")
async def test_wait_for_blackouts_ends_with_the_last_window():
    """One election has none."""
    loop, ends_s = asyncio.get_running_loop(), {"default": 0, "reports": 2}
    await wait_for_blackouts(lambda election: loop.time() < ends_s[election], ends_s)
    assert loop.time() == pytest.approx(2, abs=0.06)


def test_follower_delays_no_hand_over(waiting_seconds):
    """It has no leadership to give up."""
    assert waiting_seconds(leads=False) == set()


def test_line_that_follows_a_test_gets_the_short_wait(waiting_seconds):
    """The test may have failed, so that no run is expected."""
    assert waiting_seconds(replace(SYSTEM, is_predictable=False)) == SHORT


def test_each_window_is_logged_once(waiting_seconds, caplog):
    """The minute has the end of one window and the start of the next."""
    caplog.set_level(logging.INFO, logger="leader")
    waiting_seconds(replace(IS_LEADER, file="/etc/cron.d/app", number=3))
    assert caplog.messages == [
        f"the hand-over waits until {clock.utc_iso(START_MS + end_ms)}, "
        "because the `is-leader` line at /etc/cron.d/app:3 is due"
        for end_ms in (10_000, 70_000)
    ]
