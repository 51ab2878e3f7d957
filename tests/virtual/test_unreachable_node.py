"""A node works, but probes or the other nodes cannot see it."""

from leader.http_server.binding import TcpListener
from leader.membership.reader import MAX_REGISTRATION_CHARS
from leader.node.own_entry import NodeRegistryEntryBuilder
from tests.virtual.agent_views import ONE_NODE
from tests.virtual.alerting import expect_after, health, problem_kinds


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
    doctor = node.run("leader doctor")
    assert (doctor.result, doctor.output.count("this node cannot be reached")) == (1, 1)
    absent.clear()
    cluster.wait(minutes=1.5)
    assert (problem_kinds(node), cluster.alerts.received) == ([], [])


def test_node_whose_entry_is_ignored_alerts_once_and_recovers_once(cluster, monkeypatch):
    """The other nodes cannot see it, and must not end its alert as that of a node that has left."""
    text, oversized = NodeRegistryEntryBuilder.text, set()

    def padded_text(builder: NodeRegistryEntryBuilder) -> str:
        return text(builder) + " " * MAX_REGISTRATION_CHARS * (builder.config.node.name in oversized)

    monkeypatch.setattr(NodeRegistryEntryBuilder, "text", padded_text)
    cluster.start()
    node = cluster.followers()[0]
    oversized.add(node.name)
    expect_after(cluster, 1, f"{node} reports: this node looks dead to the other nodes")
    assert health(node).startswith("LEADER WARNING - this node looks dead")
    expect_after(cluster, 6)
    assert not any("left the cluster" in line for _, line in cluster.log_lines)
    oversized.clear()
    expect_after(cluster, 1, f"resolved: {node} is visible to the other nodes again")
    assert problem_kinds(node) == []
