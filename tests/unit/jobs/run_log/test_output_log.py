"""The output of a node's runs: its claims, limits, expiry and erasure, and what a reader is told."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base import clock
from leader.base.durations import DAY_MS, HOUR_MS, SECOND_MS
from leader.jobs.run_log import output_log
from leader.jobs.run_log.database import LogBusyError, LogUnavailableError
from leader.jobs.run_log.output_log import GRANT_GRACE_MS, UPLOAD_GRACE_MS, WRITE_DELAY_S, OutputRequest
from leader.jobs.run_log.output_table import MAX_AGE_MS, OutputChunk, OutputKey
from leader.jobs.run_log.peers import PAGE_BYTES
from leader.jobs.run_log.retention import ANY_JOB, mark_trimmed
from leader.model.job_history import JobHistoryEntry
from leader.model.output_deletions import OutputDeletion
from leader.model.run_log import OutputPage

KEY, CHUNK = OutputKey("pay:default", "run1"), OutputChunk(1, 0, b"abc")
NEVER_LOGGED = "logging was off on a, its log was replaced since, or the job uses the library"


@pytest.fixture
async def node(new_node):
    """Provide a node without a file."""
    return new_node()


async def read(node, age_ms=0, **fields) -> OutputPage:
    """Read the start of the output of `KEY` as an administrator."""
    request = OutputRequest(*KEY, clock.wall_ms() - age_ms, 1, 0, None)
    return await node.outputs.read(replace(request, **fields))


async def log_output(node, chunk=CHUNK, key=KEY) -> None:
    """Claim a run for the user app, and store a chunk."""
    assert node.outputs.on_claim(key, "app")
    assert await node.outputs.store(key, "app", chunk)


async def written(node) -> dict[str, bool]:
    """Return whether each run in the file has failed, without writing the queued ones."""
    return await node.outputs.database.call(lambda db: dict(db.execute("SELECT id, is_failure FROM outputs")))


def beside(node, suffix: str) -> Path:
    """Return the path of a file that belongs to the log."""
    return Path(f"{node.outputs.database.path}{suffix}")


def record(node, run_id: str, state: str, on_node: str = "a") -> None:
    """Add a run that was called just now to the history."""
    node.record("pay", JobHistoryEntry(run_id, state, on_node, 1, clock.wall_ms(), clock.wall_ms()))


async def test_claim_is_written_once_after_a_short_delay(node, start, disk):
    """A restarted agent then still accepts the run's output. A second write would fail on the low disk."""
    start(node.outputs.write_claims())
    await asyncio.sleep(0.75 * WRITE_DELAY_S)
    node.outputs.on_claim(KEY, "app")
    await asyncio.sleep(0.75 * WRITE_DELAY_S)
    assert await written(node) == {}
    await asyncio.sleep(0.5 * WRITE_DELAY_S)
    assert await written(node) == {KEY.id: False}
    disk.free = 0
    await read(node)
    assert not node.outputs.database.problem


async def test_full_queue_drops_its_oldest_claim(node, monkeypatch):
    """Refusing the new one would end logging for good."""
    monkeypatch.setattr(output_log, "MAX_JOBS", 2)
    for run_id in "123":
        node.outputs.on_claim(KEY._replace(id=run_id), "app")
    node.outputs.write_before_exit()
    assert set(await written(node)) == {"2", "3"}


@pytest.mark.parametrize("is_exiting", [False, True])
async def test_only_failures_of_this_node_are_marked(node, is_exiting):
    """The mark is written with the next chunk, or before the exit."""
    for run_id in ("failed", "done", "foreign", KEY.id):
        await log_output(node, key=KEY._replace(id=run_id))
    record(node, "failed", "failed")
    record(node, "done", "done")
    record(node, "foreign", "failed", "b")
    if is_exiting:
        node.outputs.write_before_exit()
    else:
        await node.outputs.store(KEY, "app", CHUNK)
        assert not node.outputs._failures
    assert await written(node) == {"failed": True, "done": False, "foreign": False, KEY.id: False}


async def test_surplus_upload_is_refused_until_the_others_are_stored(node, monkeypatch):
    """Waiting uploads would take the request slots of other commands."""
    monkeypatch.setattr(output_log, "MAX_WAITING_UPLOADS", 2)
    node.outputs.on_claim(KEY, "app")
    for _ in range(2):
        uploads = (node.outputs.store(KEY, "app", CHUNK) for _ in range(3))
        results = await asyncio.gather(*uploads, return_exceptions=True)
        assert list(map(type, results)) == [bool, bool, LogBusyError]


async def test_node_with_logging_off_stores_nothing_and_says_how_to_enable_it(new_node, monkeypatch):
    """It does not even create the file."""
    monkeypatch.setattr(output_log, "is_replica_agent", lambda: False)
    node = new_node(log_output=False)
    assert not node.outputs.on_claim(KEY, "app")
    assert not await node.outputs.store(KEY, "app", CHUNK)
    record(node, KEY.id, "failed")
    node.outputs.write_before_exit()
    advice = "run `leader config set jobs.log_output true` on every node"
    assert await read(node) == OutputPage("absent", reason=f"logging is off on a: for later runs, {advice}")
    assert not beside(node, "").exists()


@pytest.mark.parametrize(
    "action", [lambda log: log.expire(), lambda log: log.erase({})], ids=["start", "deletion"]
)
async def test_files_are_deleted_once_logging_is_off(new_node, tmp_path, action):
    """Nothing would expire their output."""
    node = new_node(log_output=False)
    for suffix in ("", "-wal", "-journal", ".damaged"):
        beside(node, suffix).touch()
    await action(node.outputs)
    assert not list(tmp_path.iterdir())


async def test_file_that_cannot_be_deleted_is_reported(new_node, caplog):
    """The output may still be in it."""
    node = new_node(log_output=False)
    beside(node, ".damaged").mkdir()
    await node.outputs.expire()
    assert "jobs.log_output is off, but" in caplog.text
    with pytest.raises(LogUnavailableError, match=r"\.damaged cannot be deleted"):
        await node.outputs.erase({})


async def test_output_expires_before_it_exceeds_its_max_age(node, start, virtual_clock):
    """The next check is an hour away, so the last hour goes too."""
    for run_id in ("old", "young"):
        await log_output(node, key=KEY._replace(id=run_id))
        virtual_clock.wall_step_ms += 1
    virtual_clock.wall_step_ms = MAX_AGE_MS - HOUR_MS + 1
    start(node.outputs.expire())
    await asyncio.sleep(1)
    assert set(await written(node)) == {"young"}


@pytest.mark.parametrize(("age_ms", "is_kept"), [(DAY_MS - SECOND_MS, True), (DAY_MS + SECOND_MS, False)])
async def test_damaged_file_is_deleted_after_a_day(node, start, virtual_clock, age_ms, is_kept):
    """The output in it cannot expire."""
    damaged = beside(node, ".damaged")
    damaged.touch()
    virtual_clock.wall_step_ms = int(damaged.stat().st_ctime * SECOND_MS) + age_ms - clock.wall_ms()
    start(node.outputs.expire())
    await asyncio.sleep(1)
    assert damaged.exists() == is_kept


async def test_deletion_erases_rows_queued_claims_and_the_damaged_file(node):
    """A deleted run cannot be claimed or read again. Other jobs are not affected."""
    await log_output(node)
    for key in (KEY._replace(id="queued"), OutputKey("other:default", "kept")):
        node.outputs.on_claim(key, "app")
    beside(node, ".damaged").touch()
    node.deletions["pay:*"] = OutputDeletion(clock.wall_ms())
    await node.outputs.erase(node.deletions)
    assert not node.outputs.on_claim(KEY, "app")
    assert await read(node) == OutputPage("absent", reason="it was deleted")
    node.outputs.write_before_exit()
    assert (set(await written(node)), beside(node, ".damaged").exists()) == ({"kept"}, False)


async def test_deletion_without_a_file_succeeds_on_a_low_disk(node, disk):
    """A new file would be refused."""
    disk.free = 0
    await node.outputs.erase({"pay:*": OutputDeletion(1)})
    assert not beside(node, "").exists()


@pytest.mark.parametrize(
    ("is_running", "age_ms", "state", "reason"),
    [
        (True, GRANT_GRACE_MS - 1, "uploading", ""),
        (True, GRANT_GRACE_MS, "absent", NEVER_LOGGED),
        (False, 0, "absent", NEVER_LOGGED),
        (False, DAY_MS, "absent", "it was trimmed on a, to make room for later runs"),
        (False, MAX_AGE_MS - HOUR_MS, "absent", "it was trimmed on a, to make room for later runs"),
        (False, MAX_AGE_MS - HOUR_MS + 1, "absent", "output is trimmed after 35 days"),
    ],
)
async def test_reason_for_missing_output_depends_on_the_runs_age(node, is_running, age_ms, state, reason):
    """The log was trimmed up to a day ago. The claim of a very young run may still be granted."""
    trimmed_ms = clock.wall_ms() - DAY_MS
    await node.outputs.database.call(lambda db: mark_trimmed(db, ANY_JOB, trimmed_ms, is_failure=True))
    if is_running:
        node.running.add(KEY.id)
    assert await read(node, age_ms) == OutputPage(state, reason=reason)


async def test_low_disk_explains_only_missing_and_incomplete_output(node, disk):
    """The last chunk may have been refused."""
    await log_output(node)
    disk.free = 0
    node.outputs.on_claim(KEY._replace(id="refused"), "app")
    assert (await read(node, id="refused")).reason.startswith("on a, logging has stopped")
    assert await read(node) == OutputPage("uploading", data="YWJj")
    await asyncio.sleep(UPLOAD_GRACE_MS / SECOND_MS)
    page = await read(node)
    assert (page.state, page.reason.partition(":")[0]) == ("incomplete", "logging has stopped")


async def test_long_output_is_read_in_pages_and_only_by_its_owner(node):
    """Only the last page is complete."""
    await log_output(node, OutputChunk(1, 0, bytes(PAGE_BYTES) + b"abc", "run"))
    assert (await read(node)).state == "more"
    assert await read(node, position=PAGE_BYTES, user="app") == OutputPage("complete", PAGE_BYTES, "YWJj")
    assert await read(node, user="other") == OutputPage("denied", reason="the job ran as app")


@pytest.mark.parametrize(
    ("event", "state"),
    [
        pytest.param(lambda _node: None, "incomplete", id="unknown run"),
        pytest.param(lambda node: node.running.add(KEY.id), "running", id="connected guard"),
        pytest.param(lambda node: record(node, KEY.id, "running"), "running", id="guard reconnects"),
        pytest.param(lambda node: record(node, KEY.id, "done"), "uploading", id="result overtook the chunk"),
    ],
)
async def test_output_without_its_end_is_awaited_while_the_guard_may_send_more(node, event, state):
    """The last chunk is old, so only the run decides."""
    await log_output(node)
    await asyncio.sleep(UPLOAD_GRACE_MS / SECOND_MS)
    event(node)
    assert (await read(node)).state == state
