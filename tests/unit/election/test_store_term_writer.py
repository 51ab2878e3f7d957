"""Terms are saved off the event loop: immediately for a claim, and after a delay if only observed."""

import asyncio
import threading
from pathlib import Path

import pytest

from leader.election import store
from leader.election.store import BackgroundTermWriter, TermStore
from leader.errors import TermPersistenceError
from tests.support.polling import WAIT_TIMEOUT_S, eventually

SaveResult = tuple[str, int, TermPersistenceError | None]


@pytest.fixture(autouse=True)
def _endless_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the timer from firing, so that each test decides when deferred terms are written."""
    monkeypatch.setattr(store, "DEFERRED_WRITE_DELAY_S", 24 * 3600)


async def test_term_for_claim_is_written_before_deferred_term(tmp_path: Path) -> None:
    """The claim's write completes first, and both terms end up on disk."""
    results: asyncio.Queue[SaveResult] = asyncio.Queue()
    writer = BackgroundTermWriter(TermStore(tmp_path, "c"), lambda *result: results.put_nowait(result))
    writer.start()
    writer.save("seen", 7, immediately=False)
    writer.save("claimed", 8, immediately=True)
    assert await results.get() == ("claimed", 8, None)
    assert TermStore(tmp_path, "c").highest("seen") == 0
    writer.flush()
    assert await results.get() == ("seen", 7, None)
    assert TermStore(tmp_path, "c").highest("seen") == 7
    writer.close()


async def test_deferred_terms_are_coalesced_into_one_write_of_the_highest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They wait together, so one write is enough."""
    monkeypatch.setattr(store, "DEFERRED_WRITE_DELAY_S", 0)  # the timer fires at the first `await`
    results: asyncio.Queue[SaveResult] = asyncio.Queue()
    writer = BackgroundTermWriter(TermStore(tmp_path, "c"), lambda *result: results.put_nowait(result))
    writer.start()
    for term in (5, 6, 7):
        writer.save("e", term, immediately=False)
    assert await results.get() == ("e", 7, None)
    # Writes are ordered, so any further write of "e" would be reported before this one.
    writer.save("marker", 1, immediately=True)
    assert await results.get() == ("marker", 1, None)
    writer.close()


async def test_closing_term_writer_flushes_deferred_terms(tmp_path: Path) -> None:
    """An observed term is not lost if the agent stops shortly afterwards."""
    results: asyncio.Queue[SaveResult] = asyncio.Queue()
    writer = BackgroundTermWriter(TermStore(tmp_path, "c"), lambda *result: results.put_nowait(result))
    writer.start()
    writer.save("e", 7, immediately=False)
    writer.close()
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        assert await results.get() == ("e", 7, None)


async def test_deferred_term_after_a_flush_is_written_alone_after_a_new_delay(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The earlier term is not written again."""
    results: asyncio.Queue[SaveResult] = asyncio.Queue()
    writer = BackgroundTermWriter(TermStore(tmp_path, "c"), lambda *result: results.put_nowait(result))
    writer.start()
    writer.save("earlier", 7, immediately=False)
    writer.flush()
    monkeypatch.setattr(store, "DEFERRED_WRITE_DELAY_S", 0)
    writer.save("later", 8, immediately=False)
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        assert [await results.get(), await results.get()] == [("earlier", 7, None), ("later", 8, None)]
    writer.close()


async def test_term_writer_reports_a_failed_write_and_its_thread_ends_on_close(tmp_path: Path) -> None:
    """It is a daemon thread, so that a hung disk cannot keep the process from exiting."""
    results: asyncio.Queue[SaveResult] = asyncio.Queue()
    writer = BackgroundTermWriter(
        TermStore(tmp_path / "gone", "c"), lambda *result: results.put_nowait(result)
    )
    others = set(threading.enumerate())
    writer.start()
    (thread,) = set(threading.enumerate()) - others
    assert thread.daemon
    writer.save("e", 7, immediately=True)
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        assert isinstance((await results.get())[2], TermPersistenceError)
    writer.close()
    await eventually(lambda: not thread.is_alive())
