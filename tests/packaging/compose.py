"""The cluster of the compose file, running under Podman on a test machine."""

import json
from dataclasses import dataclass
from typing import Any

from tests.packaging.image import COMPOSE, compose_services
from tests.packaging.machine import Machine
from tests.support.node import ProcessResult
from tests.support.polling import until

NODES = ("a", "b", "c")
SERVERS = tuple(f"redis-{number}" for number in range(1, 6))
ELECTION_TIMEOUT_S = 90
"""Allows for several of the compose file's 10 s leases on a loaded machine."""
POLL_S = 0.5
"""Each poll starts several Podman processes, which compete with the agents for CPU time."""


@dataclass(frozen=True)
class Leadership:
    """A leader and its term."""

    node: str
    term: int


def container_name(service: str) -> str:
    """Return the name that podman-compose gives to a service's container."""
    return f"leader_{service}_1"


class ComposeCluster:
    """Controls and queries the containers by their service names."""

    def __init__(self, booted: Machine) -> None:
        self.machine = booted

    def compose(self, *arguments: str) -> None:
        """Run a podman-compose command."""
        self.machine.do(f"{COMPOSE} {' '.join(arguments)}", within_s=120)

    def podman(self, command: str, *services: str) -> str:
        """Run a Podman command on the containers of these services, and return its output."""
        return self.machine.do(f"podman {command} {' '.join(map(container_name, services))}")

    def run(self, node: str, command: str) -> ProcessResult:
        """Run a command in a node's container."""
        return self.machine.run(f"podman exec {container_name(node)} {command}")

    def query(self, node: str, command: str) -> dict[str, Any]:
        """Return the JSON output of a `leader` command on a node."""
        result = self.run(node, f"leader {command} --json --timeout 10s")
        assert result.code == 0, result
        return json.loads(result.output)

    def state(self, service: str) -> dict[str, Any]:
        """Return Podman's state of a container, such as its PID, exit code and health."""
        return json.loads(self.podman("inspect --format '{{json .State}}'", service))

    def is_healthy(self, node: str) -> bool:
        """Return whether a container runs and has passed Podman's periodic health check."""
        state = self.state(node)
        # A stopped container keeps its last health status.
        return state["Running"] and state["Health"]["Status"] == "healthy"

    def passes_health_check(self, node: str) -> bool:
        """Run the image's health check now, and return whether it passes."""
        return self.machine.succeeds(f"podman healthcheck run {container_name(node)}")

    def is_leader_code(self, node: str) -> int:
        """Return the exit code of `leader is-leader` on a node."""
        return self.run(node, "leader is-leader --timeout 10s").code

    def leaders(self) -> list[str]:
        """Return the nodes on which `leader is-leader` succeeds."""
        return [node for node in NODES if self.is_leader_code(node) == 0]

    def election(self, node: str) -> dict[str, Any]:
        """Return a node's view of the election."""
        return self.query(node, "status default")

    def wait_for_leader(self) -> Leadership:
        """Wait until a node leads, and assert that it is the only one."""
        leaders = until(self.leaders, "a node leads", ELECTION_TIMEOUT_S, poll_s=POLL_S)
        assert len(leaders) == 1, leaders
        return Leadership(leaders[0], self.election(leaders[0])["term"])

    def wait_for_end_cause(self, node: str, term: int) -> str:
        """Wait until a node's history shows why a term ended, and return that cause."""

        def end_cause() -> str | None:
            leaderships = self.query(node, "history")["leaderships"]
            return next((entry["cause"] for entry in leaderships if entry["term"] == term), None)

        return until(end_cause, f"{node} records the end of term {term}", poll_s=POLL_S)

    def restore(self) -> Leadership:
        """Start all stopped containers, and wait until all servers and nodes agree on a leader."""
        self.podman("start", *compose_services())
        until(self._agents_respond, "all agents respond", ELECTION_TIMEOUT_S, poll_s=POLL_S)
        until(self._is_unanimous, "all servers and nodes agree", ELECTION_TIMEOUT_S, poll_s=POLL_S)
        return self.wait_for_leader()

    def logs(self) -> str:
        """Return the agents' logs."""
        return self.machine.run(f"podman logs --names {' '.join(map(container_name, NODES))} 2>&1").output

    def _agents_respond(self) -> bool:
        return all(self.run(node, "leader status").code == 0 for node in NODES)

    def _is_unanimous(self) -> bool:
        views = {node: self.election(node) for node in NODES}
        leaders = {view["leader"] for view in views.values()}
        if len(leaders) > 1 or leaders == {""}:
            return False
        # A restarted server grants the lease only after a delay. Until then, fewer servers may fail.
        return all(vote["granted"] for vote in views[leaders.pop()]["votes"])
