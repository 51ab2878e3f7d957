"""Recording, copying and fetching between nodes, with real files."""

import asyncio
from dataclasses import asdict, replace
from random import Random

import pytest

from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.durations import DAY_MS
from leader.jobs.run_log import database, peers, retention
from leader.jobs.run_log.coverage import Period
from leader.jobs.run_log.database import LogUnavailableError
from leader.jobs.run_log.logged_run import LoggedRun
from leader.jobs.run_log.output_log import UPLOAD_GRACE_MS, OutputRequest
from leader.jobs.run_log.output_table import OutputChunk, OutputKey
from leader.jobs.run_log.retention import mark_trimmed
from leader.jobs.run_log.run_table import ExportedRun, RunQuery
from leader.model.job_history import JobHistoryEntry
from leader.model.run_details import RunDetails
from tests.support.run_log import FakePubSubServer, log_nodes
from tests.support.schemas import check
from tests.unit.jobs.run_log.timeouts import long_timeouts  # noqa: F401 - a fixture

KEY = OutputKey("pay:default", "run1")


def request(**fields) -> OutputRequest:
    """Return root's request for the start of the output of `KEY`."""
    return replace(OutputRequest(*KEY, clock.wall_ms(), 1, 0, "root"), **fields)


def entry(state: str, tick_ms: int = 1000) -> JobHistoryEntry:
    """Return a report of the run `KEY` on node a."""
    return JobHistoryEntry(KEY.id, state, "a", 1, tick_ms, tick_ms)


async def test_late_details_and_a_changed_time_update_the_runs_one_row(tmp_path):
    """Each change is written before the next arrives."""
    async with log_nodes(tmp_path, names="a") as (node,):
        for report in (entry("running"), entry("stopped", 2000)._replace(duration_ms=2**63)):
            node.record("pay", report)
            await node.recorder.flush()
        node.details[KEY.id] = RunDetails(KEY.id, attempts=2, stop_cause="time-limit")
        node.recorder.on_details_change(KEY.job)
        (run,) = (await node.service.list_runs(RunQuery())).runs
    assert (run.state, run.attempts, run.stop_cause) == ("stopped", 2, "time-limit")


@pytest.mark.parametrize("steps", range(1, 5))
async def test_cancelled_query_loses_no_run(tmp_path, steps):
    """A client may disconnect at any moment of the flush that it has caused."""
    async with log_nodes(tmp_path, names="a") as (node,):
        node.record("pay", entry("done"))
        query = asyncio.create_task(node.service.list_runs(RunQuery()))
        for _ in range(steps):
            await asyncio.sleep(0)
        query.cancel()
        assert len((await node.service.list_runs(RunQuery())).runs) == 1


async def test_interrupted_copy_is_continued_in_small_pages(tmp_path, monkeypatch):
    """The rows have the longest names, which do not compress."""
    monkeypatch.setattr("leader.jobs.run_log.copier.BATCH_RUNS", 50)
    server, random = FakePubSubServer(), Random(1)

    def name() -> str:
        return random.randbytes(32).hex()

    times_ms = [number * 600_000 for number in range(1, 301)]
    rows = [LoggedRun(at, f"{name()}:{name()}", name(), "done", name(), changed_ms=at) for at in times_ms]
    async with log_nodes(tmp_path, server) as (a, b):
        await a.recorder.add_copied(list(map(ExportedRun, rows)), [Period(times_ms[9], clock.wall_ms())])

        def stop_a(text: str) -> str:
            if len(server.messages) == 20:
                del server.channels["a"]
            return text

        server.alter = stop_a
        with pytest.raises(LogUnavailableError, match="a is down"):
            await b.service.copier._copy_from("a")
        partial = await b.service.list_runs(RunQuery(limit=1000))
        assert partial.gaps[0].until_ms == partial.runs[-1].tick_ms + 1 > times_ms[10]
        server.channels["a"] = a.channel
        await b.service.copier._copy_from("a")
        ours, theirs = [await node.service.list_runs(RunQuery(limit=1000)) for node in (b, a)]
    assert (len(ours.runs), ours.runs, ours.gaps) == (300, theirs.runs, theirs.gaps)
    assert len(server.messages) < 90
    assert max(map(len, server.messages)) < 1.4 * peers.PAGE_BYTES


async def test_copied_log_takes_about_as_much_space_as_the_original(tmp_path):
    """Otherwise a new node would have to trim a full log."""
    random = Random(1)
    times_ms = [clock.wall_ms() - number * 60_000 for number in range(1, 3001)]
    rows = [
        LoggedRun(at, "a:b", random.randbytes(16).hex(), "done", "a", at, changed_ms=at) for at in times_ms
    ]

    def count_pages(db) -> int:
        assert db.execute("SELECT count(*) FROM runs").fetchone() == (len(rows),)
        return db.execute("PRAGMA page_count").fetchone()[0]

    async with log_nodes(tmp_path, FakePubSubServer()) as (a, b):
        await a.recorder.add_copied(list(map(ExportedRun, rows)), [Period(1, clock.wall_ms())])
        await b.service.copier._copy_from("a")
        assert await b.recorder.read(count_pages) <= 1.1 * await a.recorder.read(count_pages)


async def test_output_is_fetched_through_another_server_and_only_for_its_user(tmp_path):
    """The run's node has no subscription on the first server."""
    servers = FakePubSubServer("first"), FakePubSubServer("second")
    async with log_nodes(tmp_path, *servers) as (a, b):
        del servers[0].channels["a"]
        a.outputs.on_claim(KEY, "root")
        await a.outputs.store(KEY, "root", OutputChunk(1, 0, b"abc", "run"))
        pages = [await b.service.read_output("a", request(user=user)) for user in ("root", None, "app")]
    assert [(page.state, page.data) for page in pages] == [("complete", "YWJj")] * 2 + [("denied", "")]
    assert len(servers[0].messages) == 1
    check(asdict(pages[0]), "run-output", "page")


async def test_output_without_its_end_is_incomplete_once_the_guard_has_given_up(tmp_path, monkeypatch):
    """That also holds for an attempt that a retry has overtaken."""
    now_ms = clock.wall_ms()
    monkeypatch.setattr(clock, "wall_ms", lambda: now_ms)
    async with log_nodes(tmp_path, names="a") as (node,):

        async def states() -> list[str]:
            return [(await node.outputs.read(request(attempt=attempt))).state for attempt in (1, 2)]

        node.running.add(KEY.id)
        assert (await node.outputs.read(request())).state == "uploading"  # it is still being claimed
        node.outputs.on_claim(KEY, "root")
        now_ms += DAY_MS
        await node.outputs.store(KEY, "root", OutputChunk(2, 0, b"retry"))
        assert await states() == ["uploading", "running"]
        now_ms += UPLOAD_GRACE_MS
        assert await states() == ["incomplete", "running"]
        node.running.clear()
        node.record("pay", entry("done", now_ms))
        assert await states() == ["incomplete", "uploading"]
        now_ms += UPLOAD_GRACE_MS
        assert await states() == ["incomplete", "incomplete"]


async def test_missing_output_has_a_reason(tmp_path, monkeypatch):
    """The reasons tell apart what the reader can change."""
    async with log_nodes(tmp_path) as (a, b):
        early = request()
        assert "logging was off on a" in (await b.service.read_output("a", early)).reason
        assert "gone is down" in (await b.service.read_output("gone", early)).reason
        assert "after 35 days" in (await b.service.read_output("a", request(started_ms=1))).reason
        monkeypatch.setattr(database, "MIN_FREE_MIB", 2**40)
        a.outputs.on_claim(KEY, "root")
        assert "MiB free" in (await b.service.read_output("a", early)).reason
        monkeypatch.setattr(database, "MIN_FREE_MIB", 0)
        monkeypatch.setattr(retention, "MAX_FILE_BYTES", 1)
        assert "trimmed on a" in (await b.service.read_output("a", early)).reason


async def test_logging_resumes_after_many_runs_on_a_low_disk(tmp_path, monkeypatch):
    """More runs have started than the queue of unwritten claims holds."""
    async with log_nodes(tmp_path, names="a") as (node,):
        monkeypatch.setattr(database, "MIN_FREE_MIB", 2**40)
        for number in range(MAX_JOBS + 10):
            node.outputs.on_claim(KEY._replace(id=f"early{number}"), "root")
        assert "MiB free" in (await node.service.read_output("a", request())).reason
        monkeypatch.setattr(database, "MIN_FREE_MIB", 0)
        assert node.outputs.on_claim(KEY, "root")
        assert await node.outputs.store(KEY, "root", OutputChunk(1, 0, b"abc", "run"))
        assert (await node.outputs.read(request())).data == "YWJj"
        assert (await node.outputs.read(request(id="early0"))).state == "absent"


async def test_reads_do_not_wait_for_a_dead_node(tmp_path, monkeypatch):
    """That node is still subscribed. Once it has been silent, a request to it takes no turn at all."""
    monkeypatch.setattr("leader.jobs.run_log.service.FETCH_TIMEOUT_S", 30)
    server = FakePubSubServer()
    async with log_nodes(tmp_path, server) as (_, b):
        server.channels["dead"] = peers.PeerChannel("dead", list)
        for max_turn_s in (peers.MAX_TURN_S, 60):
            monkeypatch.setattr(peers, "MAX_TURN_S", max_turn_s)
            unanswered = asyncio.create_task(b.service.read_output("dead", request()))
            await asyncio.sleep(0)
            assert (await b.service.read_output("a", request())).state == "absent"
            assert not unanswered.done()
            unanswered.cancel()
            await asyncio.wait([unanswered])


async def test_requests_to_live_nodes_take_turns(tmp_path, monkeypatch):
    """Several pages at once would delay the heartbeats on a slow link."""
    monkeypatch.setattr(peers, "MAX_TURN_S", 60)
    server = FakePubSubServer()
    async with log_nodes(tmp_path, server, names="abc") as (*_, c):
        await asyncio.gather(*(c.service.read_output(node, request()) for node in "abab"))
    assert ["reply" in peers.decode_message(text) for text in server.messages] == [False, True] * 4


def row(minute: float, state: str = "done", job: str = KEY.job) -> LoggedRun:
    """Return the row of a run on node a in this minute."""
    return LoggedRun(int(minute * 60_000), job, f"run{minute}", state, "a")


async def node_with(new_node, *rows: LoggedRun, periods=()):
    """Return a node whose file has these rows and periods."""
    node = new_node()
    await node.recorder.flush()
    await node.recorder.add_copied(list(map(ExportedRun, rows)), list(periods))
    return node


@pytest.mark.parametrize(
    ("limit", "cursor", "gaps", "trimmed_ms"),
    [
        (1, "180000,pay:default,run3", [], None),
        (2, "120000,pay:default,run2", [], 120_000),
        (3, "", [(0, 90_000)], 120_000),
    ],
)
async def test_listing_reports_only_the_gaps_and_trims_of_its_own_period(
    new_node, limit, cursor, gaps, trimmed_ms
):
    """The log is complete from minute 1.5, and was trimmed up to minute 2. A peer is about to be asked."""
    node = await node_with(new_node, row(1), row(2), row(3), periods=[Period(90_000, clock.wall_ms())])
    await node.recorder.read(lambda db: mark_trimmed(db, KEY.job, 120_000, is_failure=False))
    new_node("b")
    listing = await node.service.list_runs(RunQuery(limit=limit))
    assert [(gap.since_ms, gap.until_ms) for gap in listing.gaps] == gaps
    assert (listing.next_cursor, listing.trimmed_ms, listing.is_copying) == (cursor, trimmed_ms, bool(gaps))
    node.service.copier.has_found_runs = True
    assert (await node.service.list_runs(RunQuery(limit=limit))).is_copying


@pytest.mark.parametrize(
    ("runner", "has_majority", "has_history", "state"),
    [
        ("a", True, True, "running"),
        ("gone", True, True, "interrupted"),
        ("gone", False, True, "running"),
        ("a", True, False, "unknown"),
    ],
)
async def test_unfinished_run_is_listed_with_what_is_known_now(
    new_node, runner, has_majority, has_history, state
):
    """Without a majority, no node is known to be dead. A run that left the history has ended unseen."""
    node = await node_with(new_node)
    node.record("pay", entry("running")._replace(node=runner))
    node.histories.has_majority = lambda: has_majority
    if not has_history:
        node.histories.clear()
    assert [run.state for run in (await node.service.list_runs(RunQuery())).runs] == [state]


@pytest.mark.parametrize("limit", [1, 2, 3, 4])
@pytest.mark.parametrize("has_queued_rows", [True, False])
async def test_listing_without_a_write_equals_the_one_after_it(new_node, limit, has_queued_rows):
    """The queued rows add a run, disprove a miss, repeat an outdated start, and belong to another job."""
    node = await node_with(new_node, row(1), row(2, "missed"), row(3, "failed"))
    if has_queued_rows:
        node.record("pay", *(run.entry for run in (row(2.1), row(3, "running"), row(4), row(5, "taken"))))
        node.record("payroll", row(6).entry)
    listing = await node.service.list_runs(RunQuery("pay", limit=limit), may_write=False)
    assert not await node.service.has_job("payroll")
    assert listing == await node.service.list_runs(RunQuery("pay", limit=limit))


async def test_queued_run_does_not_disprove_the_miss_of_another_election(new_node):
    """That is another job, although it has the same name."""
    node = await node_with(new_node, row(1, "missed", "pay:other"))
    node.record("pay", row(1.1).entry)
    assert [run.state for run in (await node.service.list_for_page("pay", 1)).runs] == ["done", "missed"]


async def test_job_has_a_run_if_the_records_or_the_log_know_one(new_node):
    """The output of a removed job must still be deletable."""
    node = await node_with(new_node, row(1))
    node.known_runs = lambda key: [entry("done")] if key == "shared:*" else []
    jobs = [("pay", "default"), ("shared", ""), ("pay", "other")]
    assert [await node.service.has_run(*job) for job in jobs] == [True, True, False]


async def test_own_output_is_read_without_a_redis_server(new_node):
    """This node does not serve its channel, so a request would time out."""
    node = new_node()
    node.service.outputs.on_claim(KEY, "root")
    await node.service.outputs.store(KEY, "root", OutputChunk(1, 0, b"abc", "run"))
    assert (await node.service.read_output("a", request())).data == "YWJj"


async def test_request_of_an_unknown_kind_is_invalid(new_node):
    """It may come from a newer release."""
    with pytest.raises(ValueError, match="unknown request"):
        await new_node().service.respond({"kind": "new"})
