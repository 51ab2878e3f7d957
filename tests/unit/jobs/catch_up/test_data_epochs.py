"""The request for a server's data epoch."""

from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.jobs.catch_up.data_epochs import read_data_epoch
from leader.jobs.catch_up.evidence import DataEpoch


@pytest.mark.usefixtures("virtual_clock")
@pytest.mark.parametrize(("stepped_ms", "argument"), [(None, "0"), (5000, "5000")])
async def test_request_has_the_nodes_clock_and_its_last_step(stepped_ms, argument):
    """The script corrects an epoch that this node has dated before the step."""

    async def call_script(_script, keys, arguments, decode, **_):
        assert (keys, arguments[1:]) == (["key"], ("a", "3", str(clock.wall_ms()), argument))
        return decode(["id", "1000"])

    server = SimpleNamespace(
        keyspace=SimpleNamespace(node="a", data_epoch_key="key"), call_script=call_script
    )
    assert await read_data_epoch(server, 3, stepped_ms, timeout_ns=1) == DataEpoch("id", 1000)
