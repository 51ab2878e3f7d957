"""Servers without a run ID, and servers whose certificate cannot be verified."""

from urllib.parse import urlsplit

import pytest

from leader.election.rules.calls import ObserveLease
from leader.jobs.catch_up.data_epochs import read_data_epoch
from leader.redis_client.failures import RedisRefusalError, RedisRequestError
from tests.integration.instances_on_servers import TIMEOUT_NS, admin, lease_client, servers
from tests.integration.job_requests import ask, claim
from tests.integration.quorum_commands import assert_refused, run
from tests.integration.tls_servers import tls_server
from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.certificates import Authority
from tests.support.fake_ssh import connect_by_fake_ssh
from tests.support.hosted_redis import HostedRedis
from tests.support.ports import serving
from tests.support.servers import PROGRAMS

pytestmark = pytest.mark.needs("redis-server", "openssl")
OPTION = "?ssl_cert_reqs=none"


@pytest.mark.parametrize("program", PROGRAMS)
@pytest.mark.parametrize("restriction", ["run_id", "zero-run-id"])
async def test_server_without_a_run_id_votes_in_no_script(program, restriction):
    """It grants neither a lease nor a run, and has no data epoch that could permit a late run."""
    with (
        servers(program, transport="tcp") as server,
        serving(HostedRedis("127.0.0.1", 0, urlsplit(server.urls[0]).port, restriction)) as port,
    ):
        async with lease_client(f"redis://127.0.0.1:{port}") as client:
            with pytest.raises(RedisRefusalError, match="reports no run_id in INFO"):
                await client.ask(ObserveLease())
            with pytest.raises(RedisRefusalError, match="reports no run_id in INFO"):
                await ask(client.instance, claim("a"))
            assert await read_data_epoch(client.instance, 1, None, TIMEOUT_NS) is None
        assert admin(server, "DBSIZE") == 0


@pytest.fixture
def untrusted_url(tmp_path):
    """The URL of a server whose certificate is from an unknown authority, and for another host."""
    authority = Authority(tmp_path)
    with tls_server(authority.issue("server", "DNS:elsewhere.example"), authority.ca_file) as port:
        yield f"rediss://127.0.0.1:{port}"


async def test_ssl_cert_reqs_applies_only_to_its_own_url(untrusted_url):
    """The connections of a process share their TLS contexts."""
    async with lease_client(untrusted_url + OPTION) as unverified, lease_client(untrusted_url) as verified:
        await unverified.ask(ObserveLease())
        with pytest.raises(RedisRequestError, match="presents a certificate"):
            await verified.ask(ObserveLease())


@pytest.mark.stage("timing")
@pytest.mark.timeout(300)
def test_quorum_change_moves_all_nodes_to_a_url_with_ssl_cert_reqs(untrusted_url):
    """The option alone is no change of the servers, so removing it is refused."""
    with quorum_of(1, transport="tcp") as old, short_directory() as directory:
        cluster = Cluster(directory, Settings(old.urls), "ab")
        a, b = cluster.nodes.values()
        connect_by_fake_ssh(a, b)
        with cluster:
            cluster.wait_for_leader()
            result = run(a, "quorum", "--set", untrusted_url + OPTION, "--ssh", "b")
            assert result.code == 0, result
            assert untrusted_url + OPTION in b.config.read_text()
            cluster.wait_for_leader()
            assert_refused(a, "to add or remove ssl_cert_reqs=none, edit", "--set", untrusted_url)
