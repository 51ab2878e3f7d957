"""A run log with real files in virtual time."""

import asyncio
import shutil
from types import SimpleNamespace

import pytest

from leader.jobs.run_log import database, output_log
from tests.support.run_log import FakePubSubServer, LogNode


@pytest.fixture
def disk(monkeypatch):
    """Provide the size and the free space that the log sees, in bytes."""
    usage = SimpleNamespace(total=2**40, free=2**40)
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: usage)
    return usage


def run_at_once(function):
    """Replace `run_in_thread`, since virtual time would not wait for a thread."""
    future = asyncio.get_running_loop().create_future()
    try:
        future.set_result(function())
    except (OSError, database.LogUnavailableError) as error:
        future.set_exception(error)
    return future


@pytest.fixture
async def new_node(tmp_path, monkeypatch, virtual_clock, disk):  # noqa: ARG001 - fixtures with side effects
    """Provide a function that creates a node without any task. With the same name, it is a restarted one."""
    for module in (database, output_log):
        monkeypatch.setattr(module, "run_in_thread", run_at_once)
    monkeypatch.setattr(database, "CLOSE_TIMEOUT_S", 60)
    without_fsync = "PRAGMA synchronous = OFF;" + database._SETTINGS.replace("NORMAL", "OFF")
    monkeypatch.setattr(database, "_SETTINGS", without_fsync)
    server, nodes = FakePubSubServer(), {}

    def disconnect(node):
        node.recorder.database._disconnect()
        node.outputs.database._disconnect()

    def create(name="a", **settings):
        if name in nodes:
            disconnect(nodes[name])
        nodes[name] = LogNode(name, tmp_path, [server], **settings)
        return nodes[name]

    yield create
    for node in nodes.values():
        disconnect(node)


@pytest.fixture
async def start():
    """Provide a function that runs a coroutine until the test ends, which it must not fail before."""
    tasks = []
    yield lambda coroutine: tasks.append(asyncio.create_task(coroutine))
    for task in tasks:
        task.cancel()
    results = await asyncio.gather(*tasks, return_exceptions=True)
    assert not [result for result in results if isinstance(result, Exception)]
