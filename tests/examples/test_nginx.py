"""With the manual's commands and configuration, nginx puts a password before the web page."""

import base64
import html
import re
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from tests.examples.as_told import environment_of
from tests.integration.haproxy import replaced
from tests.integration.long_leases import long_lease_cluster
from tests.support.agents import Node, short_directory
from tests.support.job_api import run_job
from tests.support.pages import blocks
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.support.ports import HTTP_TIMEOUT_S, FetchResponse, free_port
from tests.support.processes import running
from tests.support.requirements import SYSTEM_PROGRAMS

pytestmark = [pytest.mark.needs("root", "nginx", "openssl"), pytest.mark.xdist_group("nginx")]

SECTION = "A password for the web page"
PASSWORD = "correct horse"
LOGIN = f"ops:{PASSWORD}"
TEMPORARY_PATHS = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


@dataclass(frozen=True)
class Proxy:
    """A running nginx, and the node behind it."""

    node: Node
    port: int
    certificate: Path

    def request(self, method: str, path: str, login: str = LOGIN) -> FetchResponse:
        """Send a request over TLS. An empty `login` sends no credentials."""
        headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
        context = ssl.create_default_context(cafile=self.certificate)
        connection = HTTPSConnection("127.0.0.1", self.port, timeout=HTTP_TIMEOUT_S, context=context)
        with closing(connection):
            connection.request(method, path, b"{}" if method == "POST" else None, headers)
            response = connection.getresponse()
            return FetchResponse(response.status, dict(response.headers), response.read())


def is_listening(port: int) -> bool:
    """Return whether a loopback port accepts connections."""
    with suppress(OSError), socket.create_connection(("127.0.0.1", port), HTTP_TIMEOUT_S):
        return True
    return False


def write_certificate(directory: Path) -> None:
    """Write a self-signed certificate for the loopback address, and its key."""
    command = ["openssl", "req", "-x509", "-newkey", "ed25519", "-noenc", "-subj", "/CN=proxy"]
    command += ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "leader.key", "-out", "leader.crt"]
    subprocess.run(command, cwd=directory, capture_output=True, check=True, timeout=WAIT_TIMEOUT_S)


@contextmanager
def nginx(directory: Path, site: str) -> Iterator[None]:
    """Run nginx with one site. Its workers run as www-data, as on Debian."""
    paths = "".join(f"{name}_temp_path {directory}/{name};\n" for name in TEMPORARY_PATHS)
    main = f"user www-data;\ndaemon off;\npid {directory}/nginx.pid;\nevents {{}}\n"
    configuration = directory / "nginx.conf"
    configuration.write_text(f"{main}http {{\naccess_log off;\n{paths}{site}}}\n")
    program = shutil.which("nginx", path=SYSTEM_PROGRAMS)
    assert program
    with running([program, "-e", "stderr", "-c", configuration]) as master:
        try:
            yield
        finally:
            master.terminate()  # SIGKILL would leave the worker running
            master.wait(WAIT_TIMEOUT_S)


@pytest.fixture(scope="module")
def proxy() -> Iterator[Proxy]:
    """Follow the manual on a leader that has one failed job."""
    (commands,), (site,) = blocks("sh", SECTION), blocks("nginx", SECTION)
    agent_port, proxy_port = free_port(), free_port()
    with long_lease_cluster("a") as cluster, short_directory() as directory:
        node = cluster.nodes["a"]
        directory.chmod(0o755)
        local_values = ("127.0.0.1:8009", f"127.0.0.1:{agent_port}"), ("/etc/nginx/", f"{directory}/")
        subprocess.run(
            ["sh", "-ec", replaced(commands, *local_values)],
            env=environment_of(node) | {"LEADER_CONFIG": str(node.config)},
            input=f"{PASSWORD}\n{PASSWORD}\n",
            text=True,
            check=True,
            timeout=WAIT_TIMEOUT_S,
            start_new_session=True,  # without a terminal, openssl reads the password from its input
        )
        until(lambda: is_listening(agent_port) and node.leads(), "the leader opens its port")
        run_job(node, "report", 1)
        write_certificate(directory)
        site = replaced(site, *local_values, ("listen 8443", f"listen 127.0.0.1:{proxy_port}"))
        with nginx(directory, site):
            until(lambda: is_listening(proxy_port), "nginx listens")
            yield Proxy(node, proxy_port, directory / "leader.crt")


@pytest.mark.parametrize("login", ["", "ops:wrong", f"guest:{PASSWORD}"], ids=["none", "password", "user"])
@pytest.mark.parametrize("path", ["/", "/?job=report", "/metrics", "/v1/status"])
def test_request_without_the_right_login_gets_401(proxy: Proxy, path: str, login: str) -> None:
    """The JSON routes have the same data as the page, so they need the password too."""
    assert proxy.request("GET", path, login).status == 401


def test_page_and_all_its_links_load_with_the_password(proxy: Proxy) -> None:
    """The page's script refreshes it from its own URL, and looks for the element `summary`."""
    page = proxy.request("GET", "/")
    assert page.status == 200
    assert "connect-src 'self'" in page.headers["Content-Security-Policy"]
    targets = set(map(html.unescape, re.findall(r'\b(?:href|src|action)="([^"]*)"', page.body.decode())))
    links = {target for target in targets if not target.startswith(("#", "data:"))}
    assert "?job=report" in links
    for link in links:
        assert link.startswith("?"), "a link must stay on the proxy"
        response = proxy.request("GET", f"/{link}")
        assert response.status == 200
        assert b'id="summary"' in response.body


@pytest.mark.parametrize("path", ["/metrics", "/health", "/leader"])
def test_monitoring_route_responds_with_the_password(proxy: Proxy, path: str) -> None:
    """The failed job makes `/health` respond with 503."""
    expected = 503 if path == "/health" else 200
    until(lambda: proxy.request("GET", path).status == expected, f"{path} responds with {expected}")


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("POST", "/v1/pause", 405),
        ("POST", "/v1/elections/default/step-down", 405),
        ("POST", "/v1/all-jobs/disable", 405),
        ("POST", "/v1/jobs/report/claim", 405),
        ("POST", "/v1/jobs/report/logs", 405),
        ("GET", "/v1/elections/default/guard", 403),  # it would delay a hand-over
    ],
)
def test_change_is_refused_even_with_the_password(proxy: Proxy, method: str, path: str, status: int) -> None:
    """The agent itself refuses, since nginx is a TCP client. So www-data's permissions do not matter."""
    response = proxy.request(method, path)
    assert response.status == status
    assert b"Unix socket only" in response.body
    assert proxy.node.leads()
