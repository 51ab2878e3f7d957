"""Work in a thread returns its result or error, and the thread receives no signals."""

import signal
import threading
from typing import NoReturn

import pytest

from leader.base.scheduling import run_in_thread
from leader.redis_client.resolver import CachingDnsResolver

AGENT_SIGNALS = {signal.SIGHUP, signal.SIGTERM, signal.SIGINT}


async def test_worker_thread_blocks_signals_and_main_thread_mask_is_unchanged() -> None:
    """Otherwise a reload requested during another reload would be lost with the old process."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, [])
    blocked = await run_in_thread(lambda: signal.pthread_sigmask(signal.SIG_BLOCK, []))
    assert blocked >= AGENT_SIGNALS
    assert signal.pthread_sigmask(signal.SIG_BLOCK, []) == before


async def test_exception_in_thread_is_raised_in_awaiting_task() -> None:
    """The caller sees the same error as from a direct call."""
    with pytest.raises(FileNotFoundError):
        await run_in_thread(lambda: open("/no/such/file").close())  # noqa: PTH123  it fails
    with pytest.raises(ValueError, match="invalid literal"):
        await run_in_thread(lambda: int("x"))


async def test_failure_to_start_thread_raises_os_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Python raises RuntimeError, which callers do not expect and which would terminate the agent."""

    def refuse(_thread: threading.Thread) -> NoReturn:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    with pytest.raises(BlockingIOError):
        await run_in_thread(lambda: None)
    with pytest.raises(BlockingIOError):
        await CachingDnsResolver("db", 6379).resolve(1)
