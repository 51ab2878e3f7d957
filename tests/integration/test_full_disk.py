"""A leader whose real file system fills up, loses its inodes or becomes read-only."""

import subprocess
from collections.abc import Iterator
from contextlib import suppress
from itertools import count

import pytest

from tests.integration.long_leases import RESTART_LEASE_S, unstarted_cluster
from tests.support.agents import Cluster, Node
from tests.support.polling import until
from tests.support.state_disk import StateDisk, start_on_own_disk

pytestmark = pytest.mark.needs("root", "unshare", "nsenter", "mount")
MOUNT = "mount -t tmpfs -o size=40m,nr_inodes=200,mode=755 tmpfs state"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Provide the stopped nodes a and b."""
    with unstarted_cluster("ab", RESTART_LEASE_S) as cluster:
        yield cluster


def fill(_node: Node, disk: StateDisk) -> None:
    """Write until no byte is left."""
    with suppress(OSError):
        (disk.path / "filler").write_bytes(bytes(41 * 2**20))


def use_all_inodes(_node: Node, disk: StateDisk) -> None:
    """Create empty files until that fails."""
    with suppress(OSError):
        for number in count():
            (disk.path / f"filler{number}").touch()


def make_read_only(node: Node, _disk: StateDisk) -> None:
    """Cover the directory with a read-only mount, since the agent's open files prevent a remount."""
    enter = "nsenter", "--mount", f"--target={node.process.pid}"
    subprocess.run([*enter, "mount", "--bind", "-o", "ro", node.state, node.state], check=True)


@pytest.mark.parametrize(
    ("damage", "fault"),
    [(fill, "is full"), (use_all_inodes, "has no free inodes"), (make_read_only, "is read-only")],
)
def test_other_node_reports_the_disk_and_the_leader_can_be_paused_and_resumed(cluster, damage, fault):
    """The pause cannot be saved, and its command says so."""
    a, b = cluster.nodes.values()
    with start_on_own_disk(a, MOUNT) as disk:
        cluster.wait_for_leader()
        b.start()
        damage(a, disk)
        until(lambda: f"the disk of a {fault}" in b.run("health").output, "b reports the disk")

        paused = a.run("pause", "--drain", "--timeout", "60s")
        assert (paused.code, "or until its agent restarts" in paused.output) == (0, True), paused
        until(b.leads, "b leads")
        assert a.run("resume").output == "this node can lead again\n"
