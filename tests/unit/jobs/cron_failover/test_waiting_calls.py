"""Announcements of calls are bounded and validated. The simulation covers when a call is evidence."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base.capacity import MAX_JOBS
from leader.base.clock import MAX_WALL_MS
from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.jobs.claims.tick_claim import JobClaimDecision, JobClaimRequest
from leader.jobs.cron_failover.call_pattern import JobCallPattern
from leader.jobs.cron_failover.waiting_calls import (
    ANNOUNCE_AFTER_MS,
    ANNOUNCE_UNTIL_MS,
    MAX_ANNOUNCED_JOBS,
    CallAnnouncement,
    LocalCallTracker,
    SharedCallRule,
    WaitingCall,
)
from leader.jobs.cron_failover.wire import decode_calls, encode_calls
from leader.membership.cron_fields import decode_readiness, encode_readiness
from leader.model.cron_readiness import CronHandoverBlockReason, CronReadiness, CronReadinessReport
from leader.model.inventory import NOT_RELOADED, CronGuardCommand, CrontabIssue
from leader.model.node_cron import NodeCronSnapshot
from leader.model.schedule import TimeZone
from leader.redis_client.connection import MAX_MESSAGE_BYTES
from tests.unit.jobs.missed_runs.states import DUE_MS, MOVED, PAY, at, node


def test_largest_announcement_fits_into_a_message_and_decodes() -> None:
    """A larger message would close every agent's subscription."""
    name = "n" * MAX_NAME_LENGTH
    waiting = (WaitingCall(name, MAX_WALL_MS, MAX_WALL_MS),) * MAX_ANNOUNCED_JOBS
    announcement = CallAnnouncement(name, name, waiting, (name,) * MAX_ANNOUNCED_JOBS)
    message = encode_calls(announcement)
    assert len(message) < MAX_MESSAGE_BYTES - 1000
    assert decode_calls(message) == announcement


def test_announcement_has_times_as_strings_and_ignores_further_items() -> None:
    """The exact text is a format that other versions read."""
    announcement = CallAnnouncement("b", "default", (WaitingCall("job", 5, 1),), ("timer",))
    assert encode_calls(announcement) == '["b","default",[["job","5","1"]],["timer"]]'
    assert decode_calls('["b","default",[["job","5","1","new"]],["timer"],"new"]') == announcement


@pytest.mark.parametrize(
    "fields",
    [
        None,
        {},
        ["b"],
        [1, "default", [], []],
        ["b", "two words", [], []],
        ["b", "default", {}, []],
        ["b", "default", [["job"]], []],
        ["b", "default", [["two words", "1", "0"]], []],
        ["b", "default", [["job", "-1", "0"]], []],
        ["b", "default", [["job", "9" * 16, "0"]], []],
        ["b", "default", [["job", "1", "-1"]], []],
        ["b", "default", [["job", "1", "0"]] * (MAX_ANNOUNCED_JOBS + 1), []],
        ["b", "default", [], ["\x1b[2J"]],
        ["b", "default", [], ["job"] * (MAX_ANNOUNCED_JOBS + 1)],
    ],
)
def test_malformed_announcement_raises_value_error(fields: object) -> None:
    """The subscription drops a message after this error; any other would end the agent."""
    with pytest.raises(ValueError):  # noqa: PT011 - only the type matters
        decode_calls(json.dumps(fields))


def test_many_waiting_calls_are_limited_and_announced_in_turn() -> None:
    """They take several messages."""
    tracker = LocalCallTracker()
    for number in range(MAX_JOBS + 10):
        tracker.on_call(JobClaimRequest(f"job-{number}", str(number), "a", "default", 0, 0, 0), leads=False)
    assert not tracker.take_waiting_calls(ANNOUNCE_AFTER_MS - 1)
    batches = [tracker.take_waiting_calls(ANNOUNCE_AFTER_MS) for _ in range(MAX_JOBS // MAX_ANNOUNCED_JOBS)]
    assert set(map(len, batches)) == {MAX_ANNOUNCED_JOBS}
    assert len({call.job for batch in batches for call in batch}) == len(tracker.patterns) == MAX_JOBS


def test_waiting_call_is_announced_repeatedly_for_a_limited_time() -> None:
    """A single lost message must not lose the run."""
    tracker = LocalCallTracker()
    tracker.on_call(request_at(0), leads=False)
    times = ANNOUNCE_AFTER_MS, ANNOUNCE_AFTER_MS + 1000, ANNOUNCE_UNTIL_MS, ANNOUNCE_UNTIL_MS + 1000
    assert [len(tracker.take_waiting_calls(DUE_MS + ms)) for ms in times] == [1, 1, 1, 0]


@pytest.mark.parametrize(
    ("shared_minutes", "last_call_minute", "is_evidence"),
    [
        pytest.param((10, 20), 20, True, id="cron is still dead"),
        pytest.param((20,), 20, False, id="own interval is unknown"),
        pytest.param((20, 80), 80, False, id="own interval is longer"),
        pytest.param((10, 20), 25, False, id="last call was not shared"),
    ],
)
def test_waiting_call_after_runs_that_only_the_caller_made(
    shared_minutes: tuple[int, ...], last_call_minute: int, *, is_evidence: bool
) -> None:
    """Without a scan, a node with a dead cron can regain the leadership after an hour."""
    pattern = JobCallPattern(last_call_ms=last_call_minute * MINUTE_MS)
    for minute in shared_minutes:
        pattern.on_started(minute * MINUTE_MS, minute * MINUTE_MS)
    call = WaitingCall("job", tick_ms=100 * MINUTE_MS, shared_minute_ms=90 * MINUTE_MS)
    rule = SharedCallRule("default", NodeCronSnapshot("a"), NodeCronSnapshot("b"))
    assert rule.applies(call, pattern, is_running=False) is is_evidence


def test_blocking_jobs_reach_the_other_nodes() -> None:
    """Any node may send the alert."""
    blocker = CronHandoverBlockReason.EXTERNAL_JOBS
    reports = {
        "default": CronReadinessReport(CronReadiness.SILENT, blocker=blocker, blocking_jobs=("timer",))
    }
    assert decode_readiness(json.loads(json.dumps(encode_readiness(reports))), ["default"]) == reports


def request_at(minute, job="pay"):
    """Return a call that many minutes after 02:00."""
    return JobClaimRequest(job, f"{job}-{minute}", "a", "default", at(minute), 0, 0)


def claim_of(decision, started_minute=None):
    """Return a finished claim, with the time of the call that has started the run."""
    run = None if started_minute is None else SimpleNamespace(tick_ms=at(started_minute))
    return SimpleNamespace(decision=JobClaimDecision(decision), conflicting_run=run)


@pytest.mark.parametrize(
    ("claim", "shared_minute_ms"),
    [
        pytest.param(claim_of("yours"), DUE_MS, id="started here"),
        pytest.param(claim_of("taken", 0), DUE_MS, id="started by the leader"),
        pytest.param(claim_of("taken", -0.5), 0, id="started earlier"),
        pytest.param(claim_of("taken"), 0, id="unknown start"),
        pytest.param(claim_of("overlaps", 0), 0, id="skipped"),
        pytest.param(None, 0, id="undecided"),
    ],
)
def test_waiting_call_names_the_previous_run_only_if_that_was_shared(claim, shared_minute_ms):
    """The answered call itself is no longer open, and is never announced."""
    tracker = LocalCallTracker()
    tracker.on_call(request_at(0), leads=False)
    assert tracker.has_open_calls
    tracker.on_decision(request_at(0), claim)
    assert not tracker.has_open_calls
    tracker.on_call(request_at(1), leads=False)
    assert tracker.take_waiting_calls(at(1) + ANNOUNCE_AFTER_MS) == (
        WaitingCall("pay", at(1), shared_minute_ms),
    )
    assert tracker.patterns["pay"].last_call_ms == at(1)


def test_call_that_timed_out_is_still_announced_and_gives_the_next_one_an_interval():
    """One shared run at 02:00 does not predict the call of 02:05, but both together predict that of 02:10."""
    tracker, announced = LocalCallTracker(), []
    for minute, decision in ((0, "yours"), (5, "missed"), (10, "missed")):
        tracker.on_call(request_at(minute), leads=False)
        tracker.on_decision(request_at(minute), claim_of(decision))
        announced += tracker.take_waiting_calls(at(minute) + ANNOUNCE_UNTIL_MS)
    assert announced == [WaitingCall("pay", at(5)), WaitingCall("pay", at(10), DUE_MS)]


@pytest.mark.parametrize(("leads", "is_pending"), [(False, True), (True, False)])
def test_follower_has_something_to_announce_until_its_call_is_answered(leads, is_pending):
    """The leader's own calls are no news to anyone."""
    tracker = LocalCallTracker()
    tracker.on_call(request_at(0), leads=leads)
    assert tracker.take_external_jobs(()) == ("pay",) * is_pending
    assert (tracker.take_waiting_calls(DUE_MS), tracker.has_unannounced_calls) == ((), is_pending)
    tracker.on_decision(request_at(0), None)
    assert not tracker.has_unannounced_calls


def test_call_in_the_future_is_not_kept_after_the_clock_was_set_back():
    """The announcer would wake up every second until that time."""
    tracker = LocalCallTracker()
    tracker.on_call(request_at(0), leads=False)
    tracker.take_external_jobs(())
    tracker.take_waiting_calls(at(-60))
    assert not tracker.has_unannounced_calls


def test_least_recently_called_job_is_forgotten_entirely(monkeypatch):
    """Its call may still end afterwards."""
    monkeypatch.setattr("leader.jobs.cron_failover.waiting_calls.MAX_JOBS", 2)
    tracker = LocalCallTracker()
    for job in "xyxz":
        tracker.on_call(request_at(0, job), leads=False)
    tracker.on_decision(request_at(0, "y"), claim_of("missed"))
    assert [call.job for call in tracker.take_waiting_calls(at(1))] == ["x", "z"]
    assert tracker.take_external_jobs(()) == ("x", "z")


DELAYED = replace(PAY, is_predictable=False)
NEAR_DST = replace(DELAYED, zone=TimeZone("Test", 0, ((at(60), HOUR_MS),)))
SHARED = JobCallPattern(last_call_ms=at(-1), shared_minute_ms=at(-1))


def scanned(*lines, **inventory):
    """Return node a, with further results of its scan."""
    own = node("a", *lines)
    return replace(own, inventory=replace(own.inventory, **inventory))


UNLOADED = replace(PAY, file="/etc/cron.d/pay")


@pytest.mark.parametrize(
    ("own", "caller", "by_crontabs", "by_pattern"),
    [
        pytest.param(node("a", PAY), node("b", PAY), True, True, id="due on both"),
        pytest.param(node("a", MOVED), node("b", PAY), False, False, id="not due here"),
        pytest.param(node("a", PAY), node("b", MOVED), False, False, id="not due there"),
        pytest.param(node("a"), node("b", PAY), False, False, id="no line here"),
        pytest.param(node("a", PAY), node("b"), False, False, id="no line there"),
        pytest.param(node("a"), node("b"), False, True, id="timer"),
        pytest.param(node("a", is_stale=True), node("b"), False, False, id="stale scan"),
        pytest.param(node("a"), node("b", clock_stepped_ms=at(-5)), False, False, id="clock step"),
        pytest.param(node("a", DELAYED, MOVED), node("b", DELAYED), False, True, id="not surely due"),
        pytest.param(node("a", PAY, changed_ms=DUE_MS), node("b", PAY), False, True, id="new line"),
        pytest.param(node("a", PAY, changed_ms=DUE_MS + 1), node("b", PAY), False, False, id="too new"),
        pytest.param(node("a", NEAR_DST), node("b", NEAR_DST), False, False, id="DST"),
        pytest.param(
            node("a", replace(PAY, guard=CronGuardCommand.IS_LEADER)),
            node("b", PAY),
            False,
            False,
            id="only asks",
        ),
        pytest.param(
            scanned(MOVED, UNLOADED, findings=(CrontabIssue(NOT_RELOADED, UNLOADED.file),)),
            node("b", PAY),
            False,
            False,
            id="cron has not reloaded",
        ),
    ],
)
def test_call_is_evidence_by_both_crontabs_or_by_a_pattern_that_they_do_not_contradict(
    own, caller, by_crontabs, by_pattern
):
    """Node b waits with its call of 02:00."""
    rule, call = SharedCallRule("default", own, caller), WaitingCall("pay", DUE_MS + 1000, at(-1))
    assert rule.applies(call, None, is_running=False) is by_crontabs
    assert rule.applies(call, SHARED, is_running=False) is by_pattern


@pytest.mark.parametrize(
    ("own", "is_evidence"),
    [(node("a", PAY), True), (scanned(PAY, skips_running_lines=True), False), (node("a", DELAYED), False)],
    ids=["cron does not skip", "cron skips", "only a pattern"],
)
def test_call_of_a_running_job_is_evidence_only_if_cron_would_surely_have_called_it(own, is_evidence):
    """Some daemons skip a line while its previous run is active."""
    rule = SharedCallRule("default", own, node("b", PAY))
    assert rule.applies(WaitingCall("pay", DUE_MS, at(-1)), SHARED, is_running=True) is is_evidence


@pytest.mark.parametrize(
    ("call", "pattern"),
    [
        pytest.param(WaitingCall("pay", DUE_MS), replace(SHARED, last_call_ms=0), id="caller has no pattern"),
        pytest.param(WaitingCall("pay", at(0.5), at(-1)), SHARED, id="not on time"),
        pytest.param(
            WaitingCall("pay", at(1), at(-1)), replace(SHARED, last_call_ms=DUE_MS), id="called since"
        ),
    ],
)
def test_call_that_does_not_continue_the_shared_runs_is_no_evidence(call, pattern):
    """This node may already have started the run for which the caller waits."""
    assert not SharedCallRule("default", node("a"), node("b")).applies(call, pattern, is_running=False)
