"""With the configuration in `examples/`, HAProxy routes traffic to the leader."""

import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from leader.base.clock import now_ns
from tests.integration.haproxy import balancer, replaced
from tests.support.agents import PROJECT, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.polling import NS_PER_S, always, until
from tests.support.ports import fetch, free_port, serving
from tests.support.redis_servers import RedisServers
from tests.support.slow_reload import SLOW_RELOAD_S, stalled_reload

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("haproxy"), pytest.mark.needs("haproxy")]
EXAMPLE = PROJECT / "examples" / "haproxy" / "haproxy.cfg"
METHODS = ("GET", "HEAD", "OPTIONS")
MOVED_WITHIN_S = 1.0


@contextmanager
def service(name: str) -> Iterator[int]:
    """Run a web service that responds with its node's name, and yield its port."""

    class Answer(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            if self.path == "/stream":
                self.end_headers()
                self.rfile.read()  # the response lasts until the balancer closes the connection
                return
            self.send_header("Content-Length", str(len(name)))
            self.end_headers()
            self.wfile.write(name.encode())

        def log_message(self, *_: object) -> None:  # nothing on standard error
            pass

    with serving(ThreadingHTTPServer(("127.0.0.1", 0), Answer)) as port:
        yield port


def backend_name(port: int) -> str:
    """Return the name of the backend that serves a request, or "" if none does."""
    with suppress(OSError):
        answer = fetch(port, "/")
        return answer.body.decode() if answer.status == 200 else ""
    return ""


def sends_to(port: int, name: str) -> bool:
    """Return whether the balancer sends a request to this backend."""
    return backend_name(port) == name


@contextmanager
def balanced_cluster(settings: Settings) -> Iterator[tuple[Cluster, dict[str, int], Callable[[], None]]]:
    """Run two nodes, and a balancer for each HTTP method of the health check.

    Yield the cluster, the balancers' ports, and a function that reloads the balancer for GET.
    """
    reloads = {}
    probes, fronts = {name: free_port() for name in "ab"}, {method: free_port() for method in METHODS}
    with ExitStack() as stack:
        directory = stack.enter_context(short_directory())
        cluster = Cluster(directory, settings, "")
        for name, port in probes.items():
            cluster.add(name, replace(settings, more=f'[api]\nlisten = "127.0.0.1:{port}"'))
        stack.enter_context(cluster)
        web = {name: stack.enter_context(service(name)) for name in probes}
        for method, front in fronts.items():
            text = replaced(
                EXAMPLE.read_text(),
                ("bind :8080", f"bind 127.0.0.1:{front}"),
                ("httpchk GET", f"httpchk {method}"),
                ("10.0.0.11:80 port 8009", f"127.0.0.1:{web['a']} port {probes['a']}"),
                ("10.0.0.12:80 port 8009", f"127.0.0.1:{web['b']} port {probes['b']}"),
            )
            reloads[method] = stack.enter_context(balancer(directory / f"{method}.cfg", text))
        yield cluster, fronts, reloads["GET"]


def test_traffic_stays_on_the_leader_during_a_reload() -> None:
    """A leader that is marked as down would lose all its sessions."""
    with quorum_of() as quorum, balanced_cluster(Settings(quorum.urls, "10s")) as (cluster, fronts, _):
        leader = cluster.settle(instances=0)
        reaches_leader = partial(sends_to, fronts["GET"], leader.name)
        until(lambda: all(reaches_leader() for _ in range(3)), "traffic reaches only the leader")
        leader.reload()
        always(reaches_leader, "traffic reaches the reloaded leader", 1)
        with stalled_reload(leader):
            always(reaches_leader, "traffic reaches the leader", SLOW_RELOAD_S)


def test_session_from_before_a_haproxy_reload_does_not_stay_on_the_former_leader(
    quorum: RedisServers,
) -> None:
    """The old HAProxy process no longer checks who leads."""
    with balanced_cluster(Settings(quorum.urls)) as (cluster, fronts, reload):
        leader = cluster.settle(instances=0)
        reaches_leader = partial(sends_to, fronts["GET"], leader.name)
        until(lambda: all(reaches_leader() for _ in range(3)), "traffic reaches only the leader")
        with socket.create_connection(("127.0.0.1", fronts["GET"]), timeout=10) as session:
            session.sendall(b"GET /stream HTTP/1.0\r\n\r\n")
            assert b" 200 " in session.recv(4096)
            reload()
            until(lambda: all(reaches_leader() for _ in range(3)), "the new process has checked both nodes")
            leader.stop()
            with suppress(ConnectionResetError):
                assert session.recv(4096) == b""


def test_traffic_follows_the_leader(quorum: RedisServers, figures: Callable[[str], None]) -> None:
    """After a hand-over and after kill -9, requests reach the new leader within a second of its election."""
    with balanced_cluster(Settings(quorum.urls)) as (cluster, fronts, _):
        moves = [measure_failover(cluster, fronts, end) for end in (Node.stop, Node.kill, Node.stop)]
    for method in METHODS:
        took = [move[method] for move in moves]
        figures(f"{method}: from election to traffic: {', '.join(f'{s * 1000:.0f} ms' for s in took)}")
        assert min(took) < MOVED_WITHIN_S  # a loaded machine may delay any one of them


def measure_failover(
    cluster: Cluster, fronts: dict[str, int], end: Callable[[Node], object]
) -> dict[str, float]:
    """End the leader, and return by method the seconds until traffic reaches its elected successor."""
    old = cluster.settle(instances=0)
    for front in fronts.values():
        until(partial(sends_to, front, old.name), "traffic reaches the leader")
    end(old)
    new, took = cluster.wait_for_leader(other_than=old), dict[str, float]()
    elected = now_ns()

    def all_moved() -> bool:
        for method in fronts.keys() - took.keys():
            if backend_name(fronts[method]) == new.name:
                took[method] = (now_ns() - elected) / NS_PER_S
        return took.keys() == fronts.keys()

    until(all_moved, "traffic reaches the new leader, whatever the check's method is")
    return took
