"""Announcements of calls are bounded and validated. The simulation covers when a call is evidence."""

import json

import pytest

from leader.base.capacity import MAX_JOBS
from leader.base.clock import MAX_WALL_MS
from leader.base.durations import MINUTE_MS
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.jobs.claims.tick_claim import JobClaimRequest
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
from leader.model.node_cron import NodeCronSnapshot
from leader.redis_client.connection import MAX_MESSAGE_BYTES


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
    tracker.on_call(JobClaimRequest("job", "nonce", "a", "default", 0, 0, 0), leads=False)
    times = ANNOUNCE_AFTER_MS, ANNOUNCE_AFTER_MS + 1000, ANNOUNCE_UNTIL_MS, ANNOUNCE_UNTIL_MS + 1000
    assert [len(tracker.take_waiting_calls(wall_ms)) for wall_ms in times] == [1, 1, 1, 0]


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
