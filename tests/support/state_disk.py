"""A real file system for an agent's state directory, which a test can fill or freeze. It needs root."""

import errno
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.node import Node

MOUNT_TMPFS = "mount -t tmpfs -o size=300m,mode=755 tmpfs state"
MOUNT_EXT4 = "truncate -s 400M image && mkfs.ext4 -q image && mount -o loop image state"
"""Unlike a tmpfs, it can be frozen."""
# Not even SIGKILL ends a process that writes to a frozen file system, so it must thaw if pytest is killed.
_THAW_AT_END_OF_INPUT = "echo mounted && { read -r _; fsfreeze --unfreeze state 2>/dev/null; }"


class StateDisk:
    """A mounted state directory. The test reaches it through `path`."""

    def __init__(self, path: Path) -> None:
        self.path = path

    @contextmanager
    def filled(self, free_bytes: int) -> Iterator[None]:
        """Leave only this much space during the block."""
        filler = self.path / "filler"
        with filler.open("wb") as file:
            while (excess := shutil.disk_usage(self.path).free - free_bytes) > 0:
                try:
                    os.posix_fallocate(file.fileno(), filler.stat().st_size, excess)
                except OSError as error:
                    # The running agent may have used some of the space since it was measured.
                    if error.errno != errno.ENOSPC:
                        raise
        yield
        filler.unlink()

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Block every write in the kernel, uninterruptibly, during the block."""
        assert self.path.is_mount(), "this would freeze the machine's own disk"
        subprocess.run(["fsfreeze", "--freeze", self.path], check=True)
        try:
            yield
        finally:
            subprocess.run(["fsfreeze", "--unfreeze", self.path], check=True)


@contextmanager
def start_on_own_disk(node: Node, mount: str) -> Iterator[StateDisk]:
    """Start an agent in a mount namespace, whose file system disappears with its last process."""
    node.state.mkdir()
    command = ["unshare", "--mount", "sh", "-c", f"{mount} && {_THAW_AT_END_OF_INPUT}"]
    with subprocess.Popen(
        command, cwd=node.directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
    ) as holder:
        assert holder.stdout.readline() == b"mounted\n"
        node.command_prefix = ("nsenter", "--mount", f"--target={holder.pid}")
        node.start()
        node.command_prefix = ()
        yield StateDisk(Path(f"/proc/{holder.pid}/root{node.state}"))
