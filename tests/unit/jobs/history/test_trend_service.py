"""The service that counts the runs of a real history store, and its file."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from leader.base.clock import wall_ms
from leader.base.durations import MINUTE_MS
from leader.jobs.history import trend_service
from leader.jobs.history.daily_totals import JobDailyTotals
from leader.jobs.history.store import JobHistoryStore
from leader.jobs.history.trend_file import JobTrendFile, decode_totals
from leader.jobs.history.trend_service import JobTrendService
from leader.model.job_history import JOB_EXPIRY_MS, JobHistoryEntry
from tests.support.fake_job_history import history_in_memory

KEY = "report", "default"
TIMEOUT_S = 30


@pytest.fixture(autouse=True)
def short_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    """Count without a delay, and let the last write finish on a busy machine."""
    monkeypatch.setattr(trend_service, "COUNT_DELAY_S", 0)
    monkeypatch.setattr(trend_service, "CLOSE_TIMEOUT_S", TIMEOUT_S)


@pytest.fixture
def file(tmp_path: Path) -> JobTrendFile:
    """Return a file that does not exist yet."""
    return JobTrendFile(tmp_path, "prod")


@pytest.fixture
async def store() -> JobHistoryStore:
    """Return a store with one successful run."""
    store = history_in_memory()
    add_runs(store, range(1))
    return store


def add_runs(store: JobHistoryStore, minutes: range, job: str = "report", age_ms: int = 0) -> None:
    """Add a successful run for each of these minutes after a time two hours ago."""
    for minute in minutes:
        tick_ms = wall_ms() - age_ms + (minute - 120) * MINUTE_MS
        run = JobHistoryEntry(f"run-{minute}", "done", "a", 1, tick_ms, tick_ms, 500)
        store.update(store.get((job, "default")).with_runs([run]))


def done_count(service: JobTrendService) -> int:
    """Return the number of successful runs of the job `report`."""
    return sum(day.done for trend in service.report("report").trends for day in trend.days)


async def wait_until(condition: Callable[[], object]) -> None:
    """Poll until the condition holds."""
    async with asyncio.timeout(TIMEOUT_S):
        while not condition():  # noqa: ASYNC110 - the service has no event for these conditions
            await asyncio.sleep(0.005)


@asynccontextmanager
async def running(store: JobHistoryStore, file: JobTrendFile) -> AsyncIterator[JobTrendService]:
    """Run a service, wait until it has loaded, and close it after the block."""
    service, loaded = JobTrendService(store, file), asyncio.Event()
    loaded.set()
    store.listeners[:] = [service.on_history_change]
    async with asyncio.TaskGroup() as group:
        tasks = group.create_task(service.count_changes(loaded)), group.create_task(service.save_changes())
        await wait_until(lambda: done_count(service))
        yield service
        for task in tasks:
            task.cancel()
    service.close()


async def test_burst_of_runs_is_counted_once_across_restart(
    store: JobHistoryStore, file: JobTrendFile
) -> None:
    """The second start also counts the runs that ended while the service was down."""
    async with running(store, file) as service:
        add_runs(store, range(1, 40))
        assert done_count(service) == 40
        assert not file.path.exists()
        add_runs(store, range(40, 60))  # still queued at shutdown
    add_runs(store, range(60, 65))
    async with running(store, file) as service:
        assert done_count(service) == 65


async def test_unchanged_totals_are_not_saved(store: JobHistoryStore, file: JobTrendFile) -> None:
    """Each save replaces the file."""
    async with running(store, file):
        pass
    inode = file.path.stat().st_ino
    async with running(store, file):
        pass
    assert file.path.stat().st_ino == inode


async def test_evicted_and_expired_jobs_are_dropped(store: JobHistoryStore, file: JobTrendFile) -> None:
    """A job in a crontab is kept, however old its runs look."""
    file.write({("evicted", "default"): "[[],[],0,0]"}, durably=False)
    store.crontabs.is_in_crontab = lambda key: key[0] == "yearly"
    for job in ("expired", "yearly"):
        add_runs(store, range(1), job, age_ms=JOB_EXPIRY_MS)
    async with running(store, file) as service:
        await wait_until(lambda: ("evicted", "default") not in service._totals)
    assert file.read().keys() == {KEY, ("yearly", "default")}


async def test_failed_save_is_logged_once_and_retried(
    store: JobHistoryStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The totals stay available meanwhile."""
    monkeypatch.setattr(trend_service, "SAVE_DELAY_S", 0.001)
    file = JobTrendFile(tmp_path / "missing", "prod")
    async with running(store, file) as service:
        await wait_until(lambda: "cannot be saved" in caplog.text)
        assert done_count(service) == 1
        file.path.parent.mkdir()
        await wait_until(file.path.exists)
    assert caplog.text.count("cannot be saved") == 1


async def test_hanging_disk_does_not_block_close(
    store: JobHistoryStore, file: JobTrendFile, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A reloading leader must restart within its lease."""
    monkeypatch.setattr(trend_service, "CLOSE_TIMEOUT_S", 0.01)
    disk_responds, written = threading.Event(), []
    monkeypatch.setattr(file, "write", lambda *_, **__: written.append(disk_responds.wait(TIMEOUT_S)))
    async with running(store, file):
        pass
    assert written == []
    disk_responds.set()
    await wait_until(lambda: written)


async def test_damaged_lines_do_not_affect_other_jobs(store: JobHistoryStore, file: JobTrendFile) -> None:
    """They include binary data and an overlong line."""
    async with running(store, file) as service:
        add_runs(store, range(1, 20))
        assert done_count(service) == 20
    file.path.write_bytes(b"\xff\0\t\xfe\n" + b"[" * 100_000 + b"\n" + file.path.read_bytes() + b"x:y\t[[")
    async with running(store, file) as service:
        assert done_count(service) == 20


@pytest.mark.parametrize(
    "text",
    ["", "null", "[" * 9000, "[[[1,-1]],[],0,0]", "[[[]],[],0,0]", "[[],[[1]],0,0]", '[[],[],"0",0]'],
    ids=lambda text: text[:20],
)
def test_damaged_totals_decode_as_empty(text: str) -> None:
    """The job's counting then starts again from its history."""
    assert decode_totals(text) == JobDailyTotals()


def test_symlink_is_not_read(file: JobTrendFile, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """It is reported like any unreadable file."""
    (tmp_path / "target").write_text("report:default\t[]\n")
    file.path.symlink_to(tmp_path / "target")
    assert file.read() == {}
    assert "cannot be read" in caplog.text
