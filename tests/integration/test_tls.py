"""Agents over TLS: each server's fault is explained in one line, and the others elect a leader."""

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from tests.integration.instances_on_servers import servers
from tests.integration.long_leases import LONG_LEASE_S
from tests.integration.tls_servers import tls_options
from tests.support.agents import CLUSTER, Cluster, Node, Settings, short_directory
from tests.support.certificates import Authority
from tests.support.polling import until
from tests.support.ports import free_port
from tests.support.redis_servers import RedisServers

pytestmark = pytest.mark.needs("redis-server", "openssl")  # the embedded server has no TLS

EXPECTED_FAULTS = {
    "stranger": ("instance-certificate", "from an authority that this node does not trust"),
    "elsewhere": ("instance-certificate", "was made for another host"),
    "late": ("instance-certificate", "has expired; renew it there"),
    "strict": ("instance-connection-lost", "set cert_file and key_file under [quorum] tls"),
    "plain": ("instance-plain-port", "write redis:// instead of rediss://"),
    "secured": ("instance-connection-lost", "if that is a TLS port, write rediss://"),
}
"""Each faulty server's doctor code, and a part of its message."""
ALTERNATIVE_CODES = {"strict": "instance-certificate", "secured": "instance-protocol"}
"""The codes if the server's error arrives before the connection closes, which depends on timing."""


@dataclass(frozen=True)
class TlsServer:
    """A server and its TLS port."""

    quorum: RedisServers
    port: int


@contextlib.contextmanager
def tls_server(
    authority: Authority, ours: Authority, more: str = "", clients: str = "no"
) -> Iterator[TlsServer]:
    """Run a server with a certificate from `authority`. `more` is its alternative name, or "late"."""
    names, days = (more or "DNS:localhost"), (-1 if more == "late" else 2)
    pair = authority.issue("server", names.replace("late", "DNS:localhost"), days)
    port = free_port()
    with servers("redis", options=tls_options(port, pair, ours.ca_file, clients)) as quorum:
        yield TlsServer(quorum, port)


@contextlib.contextmanager
def faulty_servers(ours: Authority) -> Iterator[dict[str, str]]:
    """Run the servers of `EXPECTED_FAULTS`, and yield their URLs by name."""
    other = Authority(ours.directory, "other")
    with contextlib.ExitStack() as stack:
        enter = stack.enter_context
        ports = {
            "stranger": enter(tls_server(other, ours)).port,
            "elsewhere": enter(tls_server(ours, ours, "DNS:elsewhere.example")).port,
            "late": enter(tls_server(ours, ours, "late")).port,
            "strict": enter(tls_server(ours, ours, clients="yes")).port,
        }
        plain = enter(servers("redis", transport="tcp")).urls[0]
        yield {
            **{name: f"rediss://localhost:{port}" for name, port in ports.items()},
            "plain": plain.replace("redis://127.0.0.1", "rediss://localhost"),
            "secured": f"redis://localhost:{enter(tls_server(ours, ours)).port}",
        }


@pytest.mark.stage("timing")
def test_each_tls_fault_is_reported_and_healthy_servers_elect_a_leader() -> None:
    """Status and doctor each report every fault in one line, and all healthy servers vote."""
    with contextlib.ExitStack() as stack:
        ours = Authority(stack.enter_context(short_directory()))
        bad = stack.enter_context(faulty_servers(ours))
        good = stack.enter_context(servers("redis", len(bad)))
        trusted = stack.enter_context(tls_server(ours, ours))
        named = {f"good{index}": url for index, url in enumerate(good.urls)} | bad
        named["trusted"] = f"rediss://localhost:{trusted.port}"
        settings = Settings(list(named.values()), more=f'[quorum.tls]\nca_file = "{ours.ca_file}"')
        directory = stack.enter_context(short_directory())
        with Cluster(directory, settings, "a") as cluster:
            node = cluster.wait_for_leader()
            places = {name: url.rpartition("localhost:")[2].partition("/")[0] for name, url in named.items()}
            for name, (_, said) in EXPECTED_FAULTS.items():
                until(lambda name=name, said=said: said in problem_at(node, places[name]), f"{name}: {said}")
            until(lambda: len(problem_messages(node)) == len(bad), "nothing is wrong with the others")
            assert all("\n" not in problem for problem in problem_messages(node))
            votes = len(good.urls) + 1
            until(lambda: sum(vote["holder"] == "a" for vote in node.votes()) == votes, "they all vote")
            until(node.leads, "the node leads")
            check_doctor(node, places)


def problem_at(node: Node, place: str) -> str:
    """Return the status problem of the server on this port."""
    (found,) = [problem for name, problem in node.problems().items() if f"localhost:{place}/" in name]
    return found or ""


def problem_messages(node: Node) -> list[str]:
    """Return all server problems in the status."""
    return [problem for problem in node.problems().values() if problem]


def check_doctor(node: Node, places: dict[str, str]) -> None:
    """Check that each fault is one finding, with the expected code and message."""
    found = json.loads(node.run("doctor", "--json", "--config", str(node.config)).output)["findings"]
    for name, (code, said) in EXPECTED_FAULTS.items():
        (one,) = [finding for finding in found if f"localhost:{places[name]}/" in finding["what"]]
        assert one["code"] in {code, ALTERNATIVE_CODES.get(name)}, one
        assert said in f"{one['what']}; {one['remedy']}"


def test_agents_with_client_certificates_lead_and_hand_over() -> None:
    """The servers require a certificate, for both heartbeats and subscriptions."""
    with contextlib.ExitStack() as stack:
        ours = Authority(stack.enter_context(short_directory()))
        cert, key = ours.issue("client")
        strict = [stack.enter_context(tls_server(ours, ours, clients="yes")) for _ in range(3)]
        files = f'ca_file = "{ours.ca_file}"\ncert_file = "{cert}"\nkey_file = "{key}"'
        urls = [f"rediss://localhost:{server.port}" for server in strict]
        directory = stack.enter_context(short_directory())
        with Cluster(
            directory, Settings(urls, f"{LONG_LEASE_S}s", more=f"[quorum.tls]\n{files}"), "ab"
        ) as cluster:
            leader = cluster.wait_for_leader()
            channel = f"leader:{CLUSTER}:0"
            for server in strict:
                until(
                    lambda server=server: b":2\r\n" in server.quorum.execute(0, "PUBSUB", "NUMSUB", channel),
                    "both agents are subscribed",
                )
            until(lambda: leader.run("step-down").code == 0, "the step-down is accepted")
            cluster.wait_for_leader(other_than=leader)
            until(lambda: not any(leader.problems().values()), "all servers respond")
