"""Terms are saved off the event loop: immediately for a claim, and after a delay if only observed."""

import asyncio
from pathlib import Path

from leader.election.store import DEFERRED_WRITE_DELAY_S, BackgroundTermWriter, TermStore
from leader.errors import TermPersistenceError

SaveResult = tuple[str, int, TermPersistenceError | None]


async def test_term_for_claim_is_written_before_deferred_term(tmp_path: Path) -> None:
    """The claim's write completes first, and both terms end up on disk."""
    results: asyncio.Queue[SaveResult] = asyncio.Queue()
    writer = BackgroundTermWriter(TermStore(tmp_path, "c"), lambda *result: results.put_nowait(result))
    writer.start()
    writer.save("seen", 7, immediately=False)
    writer.save("claimed", 8, immediately=True)
    assert await results.get() == ("claimed", 8, None)
    assert TermStore(tmp_path, "c").highest("seen") == 0
    assert await results.get() == ("seen", 7, None)
    assert TermStore(tmp_path, "c").highest("seen") == 7
    writer.close()


async def test_deferred_terms_are_coalesced_into_one_write_of_the_highest(tmp_path: Path) -> None:
    """They wait together, so one write is enough."""
    results: asyncio.Queue[SaveResult] = asyncio.Queue()
    writer = BackgroundTermWriter(TermStore(tmp_path, "c"), lambda *result: results.put_nowait(result))
    writer.start()
    for term in (5, 6, 7):
        writer.save("e", term, immediately=False)
    assert await results.get() == ("e", 7, None)
    await asyncio.sleep(2 * DEFERRED_WRITE_DELAY_S)
    assert results.empty()
    writer.close()


async def test_closing_term_writer_flushes_deferred_terms(tmp_path: Path) -> None:
    """An observed term is not lost if the agent stops shortly afterwards."""
    results: asyncio.Queue[SaveResult] = asyncio.Queue()
    writer = BackgroundTermWriter(TermStore(tmp_path, "c"), lambda *result: results.put_nowait(result))
    writer.start()
    writer.save("e", 7, immediately=False)
    writer.close()
    async with asyncio.timeout(DEFERRED_WRITE_DELAY_S / 2):
        assert await results.get() == ("e", 7, None)
