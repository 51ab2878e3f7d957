"""The Dockerfile and the compose file: parsed and executed step by step.

No container engine runs here: what is not tried is the image that the Dockerfile begins with, that of the
instances, and the engine's own doing (network, volumes, restarts, when it asks how the container is).
"""

from collections.abc import Iterator

import pytest

from tests.packaging.image import Image, build, compose_services, start
from tests.packaging.machine import Machine, machine
from tests.support.polling import until

NODES = ("a", "b", "c")


def test_compose_file_restricts_the_nodes() -> None:
    """Five instances, and three nodes that may write to their volumes alone."""
    services = compose_services()
    assert sorted(services) == ["a", "b", "c", *(f"redis-{number}" for number in range(1, 6))]
    for name in NODES:
        assert services[name]["read_only"] is True
        assert services[name]["cap_drop"] == ["ALL"]
        assert services[name]["restart"] == "unless-stopped"


class Containers:
    """The services of the compose file, while they run."""

    def __init__(self, booted: Machine, image: Image) -> None:
        self.booted = booted
        self._image = image

    def ask(self, node: str, *words: str) -> int:
        """The exit code of a command in the container of a node."""
        line = " ".join(f"'{word}'" for word in words)
        places = f"PATH=/opt/leader/bin:$PATH LEADER_RUNTIME_DIR=/volumes/{node}-run"
        return self.booted.run(f"{places} {line}", user="leader").code

    def leaders(self) -> list[str]:
        """The nodes that lead."""
        return [node for node in NODES if self.ask(node, "leader", "is-leader") == 0]

    def healthy(self) -> list[str]:
        """The nodes whose containers are healthy, by the very command of the image."""
        return [node for node in NODES if self.ask(node, *self._image.health) == 0]


@pytest.fixture(scope="module")
def containers() -> Iterator[Containers]:
    """The image, and all services, on one machine."""
    with machine() as booted:
        image = build(booted)
        start(booted, image)
        yield Containers(booted, image)


@pytest.mark.slow
@pytest.mark.xdist_group("packages-container")
@pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "redis-server")
@pytest.mark.timeout(300)
def test_steps_of_the_image_and_services_make_a_cluster(containers: Containers) -> None:
    """One node leads; all are healthy, also without instances; another takes over when the leader ends."""
    (first,) = until(containers.leaders, "one node leads")
    until(lambda: containers.healthy() == list(NODES), "all are healthy")
    containers.booted.do("systemctl stop redis-5")
    until(lambda: containers.ask("a", "leader", "health") == 1, "that an instance is away is noticed")
    assert containers.healthy() == list(NODES)
    containers.booted.do("systemctl stop redis-1 redis-2 redis-3 redis-4")
    until(lambda: containers.ask("a", "leader", "health") == 2, "that all instances are away is noticed")
    assert containers.healthy() == list(NODES)
    containers.booted.do("systemctl start redis-1 redis-2 redis-3 redis-4")
    (first,) = until(containers.leaders, "one node leads again")
    containers.booted.do(f"systemctl stop {first}")
    (second,) = until(containers.leaders, "another node leads")
    assert second != first
    assert first not in containers.healthy()
