"""A job that resists termination: it ignores SIGTERM and has children outside its process group."""

from pathlib import Path

import psutil

CHILD_SCRIPT = "trap '' TERM; echo $$ >>{pids}; exec sleep 1000"
SCRIPT = """
trap '' TERM
echo $$ >>{pids}
sh -c "{stay}" &
setsid sh -c "{stay}" &
(setsid sh -c "{stay}" &)
while :; do sleep 0.05; done
"""
PROCESSES = 4


class StubbornJob:
    """The job's command and its live processes."""

    def __init__(self, directory: Path, name: str) -> None:
        self.pids_file = directory / f"{name}.pids"
        self.pids_file.touch()

    @property
    def command(self) -> list[str]:
        """The command line."""
        stay = CHILD_SCRIPT.format(pids=self.pids_file).replace("$", "\\$")
        return ["sh", "-c", SCRIPT.format(pids=self.pids_file, stay=stay)]

    def has_begun(self) -> bool:
        """Return whether all of the job's processes have started."""
        return len(self._pids()) >= PROCESSES

    def alive(self) -> list[int]:
        """Return the PIDs of the live processes, excluding zombies."""
        return [pid for pid in self._pids() if is_alive(pid)]

    def _pids(self) -> list[int]:
        return [int(line) for line in self.pids_file.read_text().split()]


def is_alive(pid: int) -> bool:
    """Return whether the process exists and is not a zombie."""
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False
