"""Small disks for disk-full faults, mounted in a namespace that ends with the lab."""

import os
import subprocess
import sys
from pathlib import Path

BLOCK = 65536
INSIDE = "CHAOS_INSIDE"


def enter_mount_namespace() -> None:
    """Re-execute this program in a private mount namespace, unless it is already in one."""
    if INSIDE not in os.environ:
        os.execvpe(  # noqa: S606 - re-executes this program
            "unshare", ["unshare", "-m", sys.executable, *sys.orig_argv[1:]], os.environ | {INSIDE: "1"}
        )


def mount(*options: str) -> None:
    """Run `mount` in this process's namespace."""
    subprocess.run(["mount", *options], check=True, stdin=subprocess.DEVNULL)


def unmount(directory: Path) -> None:
    """Unmount a disk, discarding its contents."""
    subprocess.run(["umount", "--lazy", str(directory)], check=True, stdin=subprocess.DEVNULL)


def fill(ballast: Path) -> None:
    """Write to `ballast` until its disk is full."""
    with ballast.open("wb", buffering=0) as file:
        size = BLOCK
        while size:
            try:
                file.write(b"\0" * size)
            except OSError:
                size //= 2
