"""What the web page reads from the run log, with real files."""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import DAY_MS, HOUR_MS
from leader.jobs.run_log import database, summarizer
from leader.jobs.run_log.coverage import Period
from leader.jobs.run_log.output_log import OutputRequest
from leader.jobs.run_log.retention import mark_trimmed
from leader.jobs.run_log.run_table import RunQuery
from leader.jobs.run_log.summarizer import MAX_AGE_S, JobSlots
from leader.model.day_summary import MAX_SLOT_MS, SLOTS, SlotMark, first_slot_ms
from leader.model.gap import LINE_NONCE_PREFIX
from leader.model.inventory import GuardedCrontabLine
from leader.model.job_history import JobHistoryEntry
from tests.support.polling import eventually
from tests.support.run_log import FakePubSubServer, log_nodes

TIMEOUT_S = 60


@pytest.fixture
async def node(tmp_path, monkeypatch):
    """Provide a node that summarizes its log, and check that it has sent its peer nothing."""
    monkeypatch.setattr(database, "TIMEOUT_S", TIMEOUT_S)
    server = FakePubSubServer()
    async with log_nodes(tmp_path, server) as (node, _):
        task = asyncio.create_task(node.service.summarizer.run())
        yield node
        assert task.cancel()
    assert server.messages == []


def record(node, hours_ago: int, state: str = "done", duration_ms: int = 5000) -> int:
    """Add a run of the job `pay` in the middle of a slot, and return its time."""
    at_ms = (clock.wall_ms() - hours_ago * HOUR_MS) // MAX_SLOT_MS * MAX_SLOT_MS + MAX_SLOT_MS // 2
    node.record("pay", JobHistoryEntry(f"{state}{hours_ago}", state, "a", 1, at_ms, at_ms, duration_ms))
    return at_ms


async def marks_at(node, *times_ms: int) -> list[str]:
    """Return the job's marks at these times."""
    day = await node.service.summarizer.get(TIMEOUT_S)
    return [
        SlotMark(day.marks["pay:default"][(ms - first_slot_ms(day.now_ms, day.slot_ms)) // day.slot_ms]).name
        for ms in times_ms
    ]


@pytest.mark.parametrize("is_written", [True, False])
async def test_visitor_sees_all_runs_and_causes_no_write(node, tmp_path, *, is_written):
    """The worst run of a slot counts. The history has dropped the first ones."""
    times = [
        record(node, 22, "failed"),
        record(node, 22),
        record(node, 21, "missed"),
        record(node, 20, "skipped"),
    ]
    times += [record(node, 19, duration_ms=11_000), *(record(node, hours) for hours in range(18, 0, -1))]
    if is_written:
        await node.recorder.flush()
    files = {path: path.read_bytes() for path in tmp_path.iterdir()}
    assert await marks_at(node, times[0], *times[2:]) == [
        "FAILED",
        "MISSED",
        "NO_RESULT",
        "SLOW",
        *["DONE"] * 18,
    ]
    listing = await node.service.list_for_page("pay", TIMEOUT_S)
    assert {path: path.read_bytes() for path in tmp_path.iterdir()} == files
    assert len(listing.runs) == len(times)
    assert listing.runs == (await node.service.list_runs(RunQuery("pay"))).runs


@pytest.mark.parametrize(
    ("usual_ms", "today_ms", "mark"),
    [(60_000, 130_000, "SLOW"), (60_000, 110_000, "DONE"), (50, 900, "DONE")],
)
async def test_nightly_run_is_compared_with_earlier_nights(node, usual_ms, today_ms, mark):
    """A short job may take many times as long without being slow."""
    for days in (3, 2, 1):
        record(node, 24 * days + 2, duration_ms=usual_ms)
    assert await marks_at(node, record(node, 2, duration_ms=today_ms)) == [mark]


async def test_summary_has_the_days_gaps_and_trims(node):
    """The time since the last write is no gap."""
    at_ms, now_ms = record(node, 5), clock.wall_ms()
    await node.recorder.add_copied([], [Period(now_ms - 2 * DAY_MS, at_ms), Period(at_ms + HOUR_MS, now_ms)])
    await node.recorder.read(partial(mark_trimmed, job="pay:default", tick_ms=at_ms, is_failure=False))
    day = await node.service.summarizer.get(TIMEOUT_S)
    assert [(gap.since_ms, gap.until_ms) for gap in day.gaps] == [(at_ms, at_ms + HOUR_MS)]
    assert day.trimmed_ms == {"pay:default": at_ms}


async def test_visitors_share_one_summary_even_if_the_first_has_left(node):
    """A new run does not renew it."""
    get = node.service.summarizer.get
    assert await get(0) is None
    first, *others = await asyncio.gather(*(get(TIMEOUT_S) for _ in range(5)))
    record(node, 1)
    assert first is not None
    assert all(day is first for day in (*others, await get(TIMEOUT_S)))


async def test_summary_is_absent_after_a_fault_of_the_file_and_then_renewed(node, monkeypatch):
    """The file is deleted."""
    monkeypatch.setattr(summarizer, "MAX_AGE_S", 0.01)
    node.recorder.database.path.unlink()
    assert await node.service.summarizer.get(TIMEOUT_S) is None
    at_ms = record(node, 1)
    await node.recorder.flush()
    await eventually(lambda: not node.service.summarizer._is_current.is_set())
    assert await marks_at(node, at_ms) == ["DONE"]


@pytest.mark.parametrize("is_written", [True, False])
@pytest.mark.parametrize(("hours", "minutes"), [(1, 1), (4, 3), (7, 5), (9, 15)])
async def test_slots_are_the_shortest_that_reach_the_oldest_run(node, hours, minutes, *, is_written):
    """That run is older than the log itself."""
    await node.recorder.flush()
    at_ms = record(node, hours)
    if is_written:
        await node.recorder.flush()
    assert await marks_at(node, at_ms) == ["DONE"]
    assert (await node.service.summarizer.get(TIMEOUT_S)).slot_ms == minutes * 60_000


@pytest.mark.parametrize("is_written", [True, False])
async def test_run_of_a_line_is_listed_and_marked_as_ended(node, *, is_written):
    """It is no failure either, and has no output."""
    at_ms = clock.wall_ms() - HOUR_MS
    node.record("pay", JobHistoryEntry(f"{LINE_NONCE_PREFIX}1", "done", "b", 1, at_ms, at_ms, 5000))
    (run,) = (await node.service.list_runs(RunQuery("pay"), may_write=is_written)).runs
    assert (run.state, run.code, run.duration_ms) == ("ended", None, 5000)
    assert await marks_at(node, at_ms) == ["ENDED"]
    assert (await node.service.list_runs(RunQuery(only_failures=True))).runs == ()
    page = await node.service.read_output("b", OutputRequest("pay:default", run.id, at_ms, 1, 0, None))
    assert (page.state, page.reason.partition(":")[0]) == ("absent", "an is-leader line keeps no output")


@pytest.mark.parametrize(
    ("today_s", "history_s", "slow_s"),
    [
        pytest.param([10, 10, 10, 20, 21], [], [21], id="more than twice as long"),
        pytest.param([1, 1, 1, 3, 4], [], [4], id="more than two seconds longer"),
        pytest.param([10, 10, 30, 30], [], [30, 30], id="lower median"),
        pytest.param([10, 30], [10, 30], [], id="too few runs"),
        pytest.param([30], [10, 10], [30], id="rare job"),
        pytest.param([30] * 10, [10] * 11, [], id="frequent job"),
        pytest.param([0], [], [], id="no duration"),
    ],
)
def test_run_is_slow_if_it_far_exceeds_the_usual_duration(today_s, history_s, slow_s):
    """Each run has a slot of its own."""
    slots = JobSlots()
    for slot, seconds in enumerate(today_s):
        slots.add_success(slot, seconds * 1000)
    expected = bytes(SlotMark.SLOW if seconds in slow_s else SlotMark.DONE for seconds in today_s)
    assert slots.final_marks(seconds * 1000 for seconds in history_s) == expected.ljust(SLOTS, b"\0")


def test_slot_shows_its_longest_run_and_no_lost_claim():
    """The order of the rows does not matter."""
    slots = JobSlots()
    for duration_ms in (9000, 1000):
        slots.add_success(0, duration_ms)
    slots.add_other(1, "taken", is_failure=False)
    assert slots.final_marks([1000, 1000])[:2] == bytes([SlotMark.SLOW, 0])


async def test_summary_is_renewed_only_on_demand_and_after_its_max_age(new_node, start):
    """A page without visitors costs nothing."""
    days = new_node().service.summarizer
    start(days.run())
    first = await days.get(1)
    await asyncio.sleep(MAX_AGE_S - 1)
    assert await days.get(1) is first
    await asyncio.sleep(2)
    assert (await days.get(1)).now_ms == clock.wall_ms()


@pytest.mark.parametrize("is_written", [True, False])
async def test_summary_has_only_the_listed_jobs_and_the_gaps_of_its_day(new_node, start, *, is_written):
    """A job is listed if it has a history or a line. Failed runs do not count as usual durations."""
    node, now_ms = new_node(), clock.wall_ms()
    await node.recorder.flush()
    await node.recorder.add_copied([], [Period(1, now_ms - HOUR_MS)])
    for hours, state, duration_ms in (
        (50, "done", 5000),
        (49, "done", 5000),
        (48, "failed", 60_000),
        (47, "failed", 60_000),
    ):
        record(node, hours, state, duration_ms)
    at_ms = record(node, 2, duration_ms=60_000)
    node.record(
        "gone", *(JobHistoryEntry(state, state, "a", 1, at_ms, at_ms) for state in ("done", "failed"))
    )
    del node.histories["gone", "default"]
    scans = {"a": SimpleNamespace(lines=[GuardedCrontabLine("new")]), "b": None}
    node.cluster.inventories = lambda: {name: SimpleNamespace(inventory=scan) for name, scan in scans.items()}
    if is_written:
        await node.recorder.flush()
    start(node.service.summarizer.run())
    day = await node.service.summarizer.get(1)
    assert {job: marks.strip(b"\0") for job, marks in day.marks.items()} == {
        "pay:default": bytes([SlotMark.SLOW]),
        "new:default": b"",
    }
    assert await marks_at(node, at_ms) == ["SLOW"]
    assert [(gap.since_ms, gap.until_ms) for gap in day.gaps] == [(now_ms - HOUR_MS, now_ms)]
