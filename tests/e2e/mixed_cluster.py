"""A cluster in which one node runs the previous release, and steps that its tests share."""

from dataclasses import dataclass

from leader import __version__
from tests.e2e.released import Release
from tests.support.agents import Cluster, Node
from tests.support.polling import until
from tests.support.receivers import ALERT_TIMEOUT_S


@dataclass
class MixedCluster:
    """Two nodes whose agents have not started. An alert command fails if the file `refuses-NODE` exists."""

    cluster: Cluster
    release: Release
    old: Node
    new: Node

    def start(self, leader: Node) -> None:
        """Start both agents, so that this one leads."""
        leader.start()
        until(leader.leads, f"{leader} leads")
        self.cluster.settle()

    def alerts(self, text: str = "") -> list[str]:
        """Return the delivered lines that contain a text."""
        return [line for line in (self.cluster.directory / "alerts").read_text().splitlines() if text in line]

    def wait_for_alert(self, text: str) -> None:
        until(lambda: self.alerts(text), f"{text!r} arrives", ALERT_TIMEOUT_S)


def output_of(node: Node, *arguments: str, code: int = 0) -> str:
    """Run the node's version of `leader`, check its exit code and return its output."""
    result = node.run(*arguments)
    assert result.code == code, result
    return result.output


def hand_over(cluster: Cluster, successor: Node) -> None:
    """Make `successor` the leader, after checking that the agents really run different versions."""
    leader = cluster.settle()
    assert cluster.nodes["old"].status()["version"] != cluster.nodes["new"].status()["version"] == __version__
    if leader is not successor:
        output_of(leader, "step-down", "--to", successor.name)
    until(successor.leads, f"{successor} leads")
