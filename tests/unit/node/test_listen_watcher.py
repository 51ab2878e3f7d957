"""When the address of `[api] listen` counts as absent. The sockets are real, and nothing connects to them."""

import asyncio
from contextlib import closing, suppress

import pytest

from leader.config.load import from_document
from leader.doctor.configuration import check_values
from leader.http_server.binding import TcpListener
from leader.node.listen_watcher import watch_listen_address

ABSENT = "203.0.113.51"
"""Reserved for documentation, so no machine has it."""
BASE = {"cluster": "c", "node": {"name": "a"}, "quorum": {"instances": ["redis://10.0.0.11"]}}
HOOKS = {"default": {"on_gained": ["true"]}, "other": {}}


async def warnings_by_minute(host: str, elections: dict, leading: str) -> str:
    """Return a "w" for each minute with a warning. `leading` has an "l" for each in which the node leads."""
    config, published = from_document(BASE | {"elections": elections}, "leader.toml"), []

    def leads(election: str) -> bool:
        return election == "default" and leading[len(published)] == "l"

    async def sleep() -> None:
        if len(published) == len(leading):
            raise asyncio.CancelledError

    listener = TcpListener.open(f"{host}:0", allows_absent_address=True)
    with closing(listener), suppress(asyncio.CancelledError):
        await watch_listen_address(config, listener, leads, sleep, published.append)
    return "".join("w" if address else "." for address in published)


@pytest.mark.parametrize(
    ("host", "elections", "leading", "expected"),
    [
        pytest.param(ABSENT, {"default": {}}, "......", "....ww", id="typo on a follower"),
        pytest.param(ABSENT, HOOKS, "......", "......", id="floating address on a follower"),
        pytest.param(ABSENT, HOOKS, "..lllll.ll", "......w...", id="hook does not add the address"),
        pytest.param("127.0.0.1", {"default": {}}, "llllll", "......", id="own address"),
        pytest.param("0.0.0.0", {"default": {}}, "llllll", "......", id="all addresses"),  # noqa: S104
    ],
)
async def test_address_is_reported_after_five_minutes_of_unexpected_absence(
    host, elections, leading, expected
):
    """An election without a hook does not matter."""
    assert await warnings_by_minute(host, elections, leading) == expected


@pytest.mark.parametrize(("host", "is_named"), [(ABSENT, True), ("127.0.0.1", False), ("web1.test", False)])
def test_config_check_and_doctor_name_an_absent_address_at_once(host, is_named):
    """A name is not looked up, since every reload runs this check."""
    findings = check_values(from_document(BASE | {"api": {"listen": f"{host}:8009"}}, "leader.toml"))
    assert [host in finding.what for finding in findings] == [True] * is_named
