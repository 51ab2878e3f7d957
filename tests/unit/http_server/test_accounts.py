"""The cache and the threads of user and group lookups."""

import asyncio
import subprocess
import sys
import threading

import pytest

from leader.base import clock
from leader.base.durations import MINUTE_NS
from leader.base.scheduling import run_in_thread
from leader.http_server import accounts
from leader.http_server.accounts import MAX_THREADS, LookupCache
from tests.support.polling import eventually


async def value_of(cache: LookupCache[int, str], key: int = 1) -> str | None:
    """Wait for the result of a lookup."""
    lookup = cache.get(key)
    await lookup.done.wait()
    return lookup.value


async def test_answer_is_reused_for_at_most_a_minute(monkeypatch: pytest.MonkeyPatch) -> None:
    """An expired answer is not used while its replacement is pending."""
    answers = ["old", "new"]
    cache = LookupCache(lambda _key: answers.pop(0))
    assert [await value_of(cache), await value_of(cache)] == ["old", "old"]
    later_ns = clock.now_ns() + MINUTE_NS
    monkeypatch.setattr(clock, "now_ns", lambda: later_ns)
    assert cache.get(1).value is None
    assert await value_of(cache) == "new"


async def test_failure_is_not_cached() -> None:
    """A user is accepted as soon as the directory is back."""
    answers = [None, "deploy"]
    cache = LookupCache(lambda _key: answers.pop(0))
    assert [await value_of(cache), await value_of(cache)] == [None, "deploy"]


async def test_hung_lookups_use_a_limited_number_of_threads() -> None:
    """Requests for one key share a lookup, and other work still gets a thread."""
    release, started, keys = threading.Event(), [], list(range(2 * MAX_THREADS))

    def hang(key: int) -> str:
        started.append(key)
        release.wait()
        return str(key)

    cache = LookupCache(hang)
    results = asyncio.gather(*(value_of(cache, key) for key in keys * 2))
    try:
        await eventually(lambda: len(started) >= MAX_THREADS)
        assert await run_in_thread(lambda: len(started)) == MAX_THREADS
    finally:
        release.set()
    assert await results == list(map(str, keys * 2))
    assert sorted(started) == keys


async def test_lookup_is_retried_if_no_thread_can_start(monkeypatch: pytest.MonkeyPatch) -> None:
    """A failure would deny a permitted user."""
    no_thread = asyncio.Future()
    no_thread.set_exception(BlockingIOError())
    outcomes = [no_thread, asyncio.sleep(0, "deploy")]
    monkeypatch.setattr(accounts, "run_in_thread", lambda _function: outcomes.pop(0))
    monkeypatch.setattr(accounts, "THREAD_RETRY_S", 0)
    assert await value_of(LookupCache(str)) == "deploy"


def test_only_one_module_of_the_agent_imports_pwd_or_grp() -> None:
    """This covers background work that no test of a running agent reaches."""
    program = """
import sys, leader.cli.agent
print(*(n for n, m in sys.modules.items() if n.startswith("leader") and {"pwd", "grp"} & {*vars(m)}))
"""
    assert (
        subprocess.check_output([sys.executable, "-c", program], text=True) == "leader.http_server.accounts\n"
    )
