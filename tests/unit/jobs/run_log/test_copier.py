"""When a node asks its peers for missing runs, and which rows it copies."""

import asyncio
import json
from random import Random

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, MINUTE_MS, SECOND_MS
from leader.jobs.run_log import copier, run_table
from leader.jobs.run_log.copier import CLOCK_MARGIN_MS, SETTLE_DELAY_S, RunLogCopier
from leader.jobs.run_log.coverage import Period
from leader.jobs.run_log.database import LogUnavailableError
from leader.jobs.run_log.logged_run import LoggedRun
from leader.jobs.run_log.peers import PAGE_BYTES, compress
from leader.jobs.run_log.run_table import ExportedRun, RunQuery


class Link:
    """The channel of a node's copier. Each request takes a second, and `respond` replies to it."""

    def __init__(self, node, respond):
        self.peers, self.requests, self._respond, self._started_ms = {"b"}, [], respond, clock.wall_ms()
        self.copier = RunLogCopier(node.recorder, self, lambda: frozenset(self.peers))

    async def request(self, node, content):
        self.requests.append(((clock.wall_ms() - self._started_ms) // SECOND_MS, node))
        await asyncio.sleep(1)
        return json.loads(json.dumps(await self._respond(json.loads(json.dumps(content)))))


async def refuse(_request):
    """Reply like a peer that is down."""
    raise LogUnavailableError


def row(at_ms: int) -> ExportedRun:
    """Return a run that was logged at its own time."""
    return ExportedRun(LoggedRun(at_ms, "pay:default", "id", "done", "b", changed_ms=at_ms))


async def with_rows(node, times_ms, *periods):
    """Give a node's log these runs, and these periods in addition to its own start."""
    await node.recorder.flush()
    await node.recorder.add_copied(list(map(row, times_ms)), [Period(*period) for period in periods])
    return node


async def logged_times(node) -> list[int]:
    """Return the times of a node's runs, oldest first."""
    found = await node.recorder.read(lambda db: run_table.find(db, RunQuery()))
    return [run.tick_ms for run in reversed(found.runs)]


@pytest.mark.parametrize(
    ("change", "later_requests"),
    [
        pytest.param(lambda _node, _link: None, [(509, "b")], id="nothing"),
        pytest.param(lambda node, _link: node.recorder.new_gap.set(), [(305, "b"), (371, "b")], id="new gap"),
        pytest.param(lambda _node, link: link.peers.add("c"), [(329, "b"), (330, "c")], id="new peer"),
    ],
)
async def test_rounds_back_off_until_a_gap_or_a_peer_appears(new_node, start, change, later_requests):
    """The intervals double from 30 s. The copier checks once a minute, and then lets the cluster settle."""
    node = await with_rows(new_node(), [])
    link = Link(node, refuse)
    start(link.copier.run())
    await asyncio.sleep(300)
    assert link.requests == [(5, "b"), (71, "b"), (137, "b"), (263, "b")]
    change(node, link)
    await asyncio.sleep(later_requests[-1][0] - 299)
    assert link.requests[4:] == later_requests


async def test_copier_reports_asking_from_a_new_gap_until_the_end_of_the_round(new_node, start):
    """A listing then says that its gaps may still close. The round has five requests."""
    node, peer = new_node(), await with_rows(new_node("b"), [HOUR_MS], (1, clock.wall_ms()))
    link = Link(node, peer.service.respond)
    states = [(link.copier.is_asking, link.copier.has_found_runs)]
    await node.recorder.flush()
    start(link.copier.run())
    for delay_s in (0.5, SETTLE_DELAY_S, 1, 4):
        await asyncio.sleep(delay_s)
        states.append((link.copier.is_asking, link.copier.has_found_runs))
    assert states == [(False, False), (True, False), (True, False), (True, True), (False, False)]


async def test_gap_is_copied_with_a_margin_for_the_clocks(new_node):
    """Rows further from the gap are in the log already."""
    now_ms, since_ms, until_ms = clock.wall_ms(), 2 * HOUR_MS, 3 * HOUR_MS
    first_ms, last_ms = since_ms - CLOCK_MARGIN_MS, until_ms + CLOCK_MARGIN_MS
    peer = await with_rows(new_node("b"), [first_ms - 1, first_ms, last_ms, last_ms + 1], (0, now_ms))
    await with_rows(new_node(), [], (0, since_ms), (until_ms, now_ms))
    node = new_node()
    await Link(node, peer.service.respond).copier._copy_from("b")
    assert (await logged_times(node), node.recorder.coverage[0].since_ms) == ([first_ms, last_ms], 0)


@pytest.mark.parametrize(("supplied_since", "covered_since"), [(1, 5), (6, 6)])
async def test_each_batch_closes_its_part_of_the_gap(new_node, monkeypatch, supplied_since, covered_since):
    """The peer has a run in each of the minutes 1 to 8, and fails after two batches of two."""
    monkeypatch.setattr(copier, "BATCH_RUNS", 2)
    monkeypatch.setattr(copier, "MAX_PAGE_RUNS", 1)
    times_ms = [minute * MINUTE_MS for minute in range(1, 9)]
    node = await with_rows(new_node(), [])
    peer = await with_rows(new_node("b"), times_ms, (supplied_since * MINUTE_MS, clock.wall_ms()))

    def respond(request):
        kinds.append(request["kind"])
        return refuse(request) if kinds.count("runs") == 5 else peer.service.respond(request)

    kinds, link = [], Link(node, respond)
    with pytest.raises(LogUnavailableError):
        await link.copier._copy_from("b")
    assert await logged_times(node) == times_ms[4:]
    assert [period.since_ms for period in node.recorder.coverage] == [covered_since * MINUTE_MS + 1]


async def test_peer_that_repeats_a_page_is_rejected(new_node):
    """The copy would never end."""

    async def respond(_request):
        return {"periods": [(1, HOUR_MS)], "runs": [row(MINUTE_MS)]}

    with pytest.raises(ValueError, match="do not advance"):
        await Link(new_node(), respond).copier._copy_from("b")


async def test_offered_coverage_is_current_or_else_the_stored_one(new_node, disk):
    """A log on a full disk cannot be written, but its old rows are still of use."""
    since_ms, node = clock.wall_ms(), await with_rows(new_node(), [], (1, 2))
    await asyncio.sleep(60)
    assert await node.service.respond({"kind": "coverage"}) == {
        "periods": [(1, 2), (since_ms, since_ms + MINUTE_MS)],
        "has_days": True,
    }
    disk.free = 0
    assert await new_node().service.respond({"kind": "coverage"}) == {
        "periods": [(1, 2), (since_ms, since_ms)],
        "has_days": True,
    }


async def test_page_of_long_rows_is_shortened_to_fit_a_message(new_node):
    """Random IDs do not compress."""
    node, random = await with_rows(new_node(), []), Random(1)
    rows = [ExportedRun(row(at_ms).run._replace(id=random.randbytes(32).hex())) for at_ms in range(1, 61)]
    await node.recorder.add_copied(rows, [])
    page = (await node.service.respond({"kind": "runs", "period": [0, 60]}))["runs"]
    assert page == rows[::-1][: len(page)]
    assert 0.9 * PAGE_BYTES < len(compress(page)) <= PAGE_BYTES
