"""The test servers match the table in `tests.support.servers`."""

from collections.abc import Callable

import pytest

from leader.election.rules.calls import LeaseVerdict, ObserveLease
from tests.integration.instances_on_servers import lease_client, servers
from tests.support import servers as table
from tests.support.servers import PROGRAMS

pytestmark = pytest.mark.stage("timing")


@pytest.mark.parametrize("program", PROGRAMS)
async def test_each_server_has_the_expected_version(program: str, figures: Callable[[str], None]) -> None:
    """Otherwise a version could go untested because another one was found in its place."""
    with servers(program) as quorum:
        async with lease_client(quorum.urls[0]) as client:
            assert (await client.ask(ObserveLease())).verdict is LeaseVerdict.OBSERVED
            figures(f"{program}: {client.instance.server}")
            if program in table.TABLE:
                assert client.instance.server.startswith(table.TABLE[program].version_prefix)


def test_environment_variable_adds_and_overrides_server_programs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its value is a space-separated list of name=path pairs."""
    monkeypatch.setenv(table.VARIABLE, "redis-7.4=/opt/redis/redis-server redis=/opt/redis-8")
    assert str(table.server_program("redis-7.4")) == "/opt/redis/redis-server"
    assert str(table.server_program("redis")) == "/opt/redis-8"
