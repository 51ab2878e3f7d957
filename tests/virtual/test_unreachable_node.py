"""A node works, but probes or the other nodes cannot see it."""

from leader.http_server.binding import TcpListener
from tests.virtual.agent_views import ONE_NODE
from tests.virtual.alerting import health, problem_kinds


def test_absent_listen_address_warns_after_five_minutes_without_an_alert(cluster, monkeypatch):
    """A virtual machine has no TCP sockets. The warning ends when the address appears."""
    absent = {"10.0.0.51:8009"}
    monkeypatch.setattr(TcpListener, "open", lambda address, **_: TcpListener(address))
    monkeypatch.setattr(TcpListener, "is_address_absent", lambda listener: listener.address in absent)
    cluster.start(names=ONE_NODE, more='[api]\nlisten = "10.0.0.51:8009"\n')
    node = cluster.leader()
    cluster.wait(minutes=4)
    assert problem_kinds(node) == []
    cluster.wait(minutes=4)
    assert health(node).startswith("LEADER WARNING - this node cannot be reached at 10.0.0.51:8009")
    assert "safeguard-weakened: this node cannot be reached" in node.run("leader doctor").output
    absent.clear()
    cluster.wait(minutes=1.5)
    assert (problem_kinds(node), cluster.alerts.received) == ([], [])
