"""A leader whose real file system fills up, loses its inodes, becomes read-only or is damaged."""

import errno
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from itertools import count

import pytest

from tests.integration.long_leases import RESTART_LEASE_S, unstarted_cluster
from tests.support.agents import Cluster, Node
from tests.support.polling import until
from tests.support.state_disk import StateDisk, start_on_own_disk

pytestmark = [pytest.mark.stage("timing"), pytest.mark.needs("root", "unshare", "nsenter", "mount")]
MOUNT_TMPFS = "mount -t tmpfs -o size=40m,nr_inodes=200,mode=755 tmpfs state"
MOUNT_DAMAGED_EXT4 = (
    "mkdir content && echo text > content/damaged && truncate -s 64M image && mkfs.ext4 -q -d content image"
    " && debugfs -w -R 'clri damaged' image >&2 && mount -o loop,errors=remount-ro image state"
)
"""The file `damaged` has lost its inode. The kernel notices that when the file is first opened."""
MOUNT_XFS = "truncate -s 400M image && mkfs.xfs -q image && mount -o loop image state"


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


def open_damaged_file(_node: Node, disk: StateDisk) -> None:
    """Make ext4 meet an error. Since Linux 6.12, its flags then still say that it is writable."""
    with pytest.raises(OSError, check=lambda error: error.errno in (errno.EUCLEAN, errno.EBADMSG)):
        (disk.path / "damaged").read_bytes()


def shut_down_xfs(node: Node, disk: StateDisk) -> None:
    """Stop XFS, as it stops itself after an error."""
    assert disk.path.is_mount(), "this would shut down the machine's own disk"
    enter = "nsenter", "--mount", f"--target={node.process.pid}"
    subprocess.run([*enter, "xfs_io", "-x", "-c", "shutdown", node.state], check=True)


@pytest.mark.parametrize(
    ("mount", "damage", "fault"),
    [
        (MOUNT_TMPFS, fill, "is full"),
        (MOUNT_TMPFS, use_all_inodes, "has no free inodes"),
        (MOUNT_TMPFS, make_read_only, "is read-only"),
        pytest.param(
            MOUNT_DAMAGED_EXT4,
            open_damaged_file,
            "is read-only",
            marks=pytest.mark.needs("mkfs.ext4", "debugfs"),
        ),
        pytest.param(
            MOUNT_XFS, shut_down_xfs, "has I/O errors", marks=pytest.mark.needs("mkfs.xfs", "xfs_io")
        ),
    ],
    ids=["full", "no inodes", "read-only mount", "ext4 after an error", "XFS after a shutdown"],
)
def test_other_node_reports_the_disk_and_the_leader_can_be_paused_and_resumed(cluster, mount, damage, fault):
    """The pause cannot be saved, and its command says so."""
    a, b = cluster.nodes.values()
    with start_on_own_disk(a, mount) as disk:
        cluster.wait_for_leader()
        b.start()
        damage(a, disk)
        until(lambda: f"the disk of a {fault}" in b.run("health").output, "b reports the disk")

        paused = a.run("pause", "--drain", "--timeout", "60s")
        assert (paused.code, "or until its agent restarts" in paused.output) == (0, True), paused
        until(b.leads, "b leads")
        assert a.run("resume").output == "this node can lead again\n"
