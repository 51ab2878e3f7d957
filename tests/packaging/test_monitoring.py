"""The manual's checks, with Debian's NRPE and `check_http`, on machines that run the Redis servers."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.packaging.bare import ADDRESSES, PACKAGE, bare_machines, join, token_of
from tests.packaging.machine import SHARED, Machine
from tests.support.examples import example
from tests.support.pages import blocks
from tests.support.polling import until

PLUGINS = "/usr/lib/nagios/plugins"
pytestmark = [
    pytest.mark.needs("root", "ip", "nsenter", "openssl", "redis-check-rdb", "systemctl", "unshare", "curl"),
    pytest.mark.needs("nrpe", "/usr/lib/nagios/plugins/check_nrpe", "/usr/lib/nagios/plugins/check_http"),
    pytest.mark.timeout(300),
    pytest.mark.xdist_group("packages-monitoring"),
]
(CHECK_HTTP,) = blocks("sh", "With check_http or an uptime monitor")
(CHECK_NRPE,) = blocks("sh", "With NRPE")
OK, WARNING, CRITICAL = range(3)


@pytest.fixture(scope="module")
def nodes(deb: Path, bytecode: Path) -> Iterator[list[Machine]]:
    """Three healthy nodes with open ports. The first one runs NRPE, as the user `nagios`."""
    with bare_machines(deb, bytecode=bytecode) as machines:
        for node in machines:
            node.do(f"apt-get install -q -y {SHARED}/{PACKAGE}")
        first = machines[0]
        first.do(f"leader setup {' '.join(ADDRESSES[:3])}")
        for node in machines[1:]:
            join(node, token_of(first))
        for node, address in zip(machines, ADDRESSES, strict=False):
            node.do(f"leader config set api.listen {address}:8009")
        first.write("/etc/nagios/nrpe.d/leader.cfg", example("monitoring/nrpe.cfg").read_text())
        first.write("/etc/nagios/nrpe.d/hosts.cfg", f"allowed_hosts={ADDRESSES[0]}\n")
        first.do("systemd-tmpfiles --create --prefix /run/nagios")  # a real machine does that at boot
        first.do("systemctl restart nagios-nrpe-server")
        wait_for_code(first, OK)
        yield machines


def check(node: Machine, command: str) -> tuple[int, str]:
    """Run a plugin as a monitoring system does, and return its exit code and output."""
    result = node.run(f"PATH={PLUGINS}:$PATH; {command}", user="nagios")
    return result.code, result.output


def wait_for_code(node: Machine, code: int, text: str = "") -> str:
    """Wait until NRPE returns this exit code and a line with this text, and return that line."""

    def line() -> str:
        seen, output = check(node, CHECK_NRPE)
        if seen != code or text not in output:
            raise LookupError(f"{seen}: {output}")
        return output

    return until(line, f"NRPE returns {code}", 60, poll_s=1)


def test_checks_follow_the_health_and_the_remedy_restores_it(nodes: list[Machine]) -> None:
    """`check_http` cannot tell a warning from an outage. The remedy is run as it is printed."""
    first, second, third = nodes
    assert re.fullmatch(r"LEADER OK - .+ \| instances=3;.+\n", wait_for_code(first, OK))
    assert check(first, CHECK_HTTP)[0] == OK
    assert check(first, f"{CHECK_HTTP.strip()} --method HEAD")[0] == OK

    third.do("systemctl stop leader-redis")
    name, line = third.do("hostname").strip(), wait_for_code(first, WARNING, "refuses")
    remedy = re.search(rf"the Redis server on {name} refuses connections; run on {name}: (.+) \|", line)
    assert remedy, line
    assert check(first, CHECK_HTTP)[0] == CRITICAL
    assert remedy[0] in first.do(f"curl --silent http://{ADDRESSES[0]}:8009/health")
    assert first.run("leader doctor").output.count("refuses connections") == 1

    second.do("systemctl stop leader-redis")
    wait_for_code(first, CRITICAL, "no majority")

    for node in second, third:
        node.do(remedy[1])
    wait_for_code(first, OK)
    assert check(first, CHECK_HTTP)[0] == OK


def test_consul_example_passes_only_on_the_leader(nodes: list[Machine]) -> None:
    """Debian has no Consul. It takes 2xx for passing and 429 for a warning, and drops all other nodes."""
    (url,) = re.findall(r'http +?= "(.+)"', example("monitoring/consul.hcl").read_text())
    wait_for_code(nodes[0], OK)
    request = "curl --silent --output /dev/null --write-out '%{http_code}' "
    statuses = [nodes[0].do(request + url.replace(ADDRESSES[0], address)) for address in ADDRESSES[:3]]
    assert statuses == ["200" if node.succeeds("leader is-leader") else "503" for node in nodes]
    assert statuses.count("200") == 1
