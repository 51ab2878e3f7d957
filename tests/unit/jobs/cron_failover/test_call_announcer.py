"""A node publishes its calls in batches, on every Redis server that responds."""

import asyncio
from types import SimpleNamespace

import pytest

from leader.base.durations import SECOND_NS
from leader.jobs.cron_failover.call_announcer import CallAnnouncer
from leader.jobs.cron_failover.waiting_calls import CallAnnouncement
from leader.jobs.cron_failover.wire import encode_calls
from leader.redis_client.failures import RedisNoReplyError

pytestmark = pytest.mark.usefixtures("virtual_clock")

BATCH = [CallAnnouncement("b", election, (), ("timer",)) for election in ("default", "reports")]


class Server:
    """A worker, with its instance and connection."""

    keyspace = SimpleNamespace(calls_channel="calls")

    def __init__(self, *, responds=True, error=None):
        self.instance, self.commands, self._responds, self._error = self, [], responds, error

    def is_responding(self, _now):
        return self._responds

    async def exchange(self, operation, _timeout_ns):
        if self._error:
            raise self._error
        operation(self)

    def execute(self, *command):
        self.commands.append(command)


async def test_calls_of_one_second_form_one_batch_and_no_other_follows():
    """An idle agent should not wake up."""
    announcer, taken_at = CallAnnouncer({}, SECOND_NS), []
    loop = asyncio.get_running_loop()
    task = asyncio.create_task(announcer.run(lambda: taken_at.append(loop.time()) or []))
    for delay_s in (5, 5.5, 20):
        loop.call_later(delay_s, announcer.wake)
    await asyncio.sleep(30)
    task.cancel()
    assert taken_at == [6, 21]


async def test_batch_reaches_every_responding_server_although_one_times_out():
    """The leader may be cut off from some servers."""
    servers = {
        "timeout": Server(error=RedisNoReplyError(SimpleNamespace(message="timeout"))),
        "down": Server(responds=False),
        "first": Server(),
        "second": Server(),
    }
    announcer = CallAnnouncer(servers, SECOND_NS)
    task = asyncio.create_task(announcer.run(lambda: BATCH))
    announcer.wake()
    await asyncio.sleep(2)
    assert task.cancel()
    published = [("PUBLISH", "calls", encode_calls(announcement)) for announcement in BATCH]
    assert [server.commands for server in servers.values()] == [[], [], published, published]
