"""Work on a thread: what it finds comes back, and no signal goes to it."""

import signal
import threading
from typing import NoReturn

import pytest

from leader.agent.scheduling import run_in_thread
from leader.instances.resolver import CachingDnsResolver

RELOAD = {signal.SIGHUP, signal.SIGTERM, signal.SIGINT}


async def test_a_thread_hears_no_signal_and_the_main_one_does_as_before() -> None:
    """A reload that was asked for while another is going on would else be lost with the old process."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, [])
    blocked = await run_in_thread(lambda: signal.pthread_sigmask(signal.SIG_BLOCK, []))
    assert blocked >= RELOAD
    assert signal.pthread_sigmask(signal.SIG_BLOCK, []) == before


async def test_what_the_system_says_is_raised_where_it_is_waited_for() -> None:
    """As if it had been done there."""
    with pytest.raises(FileNotFoundError):
        await run_in_thread(lambda: open("/no/such/file").close())  # noqa: PTH123  it fails
    with pytest.raises(ValueError, match="invalid literal"):
        await run_in_thread(lambda: int("x"))


async def test_a_system_without_a_thread_left_is_an_error_of_the_system(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Python has another kind for it, which nobody expects, and which would end the agent."""

    def refuse(_thread: threading.Thread) -> NoReturn:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    with pytest.raises(BlockingIOError):
        await run_in_thread(lambda: None)
    with pytest.raises(BlockingIOError):
        await CachingDnsResolver("db", 6379).resolve(1)
