"""A process group that does not outlive its owner.

A watcher in the group reads a pipe from the owner. However the owner exits, the pipe closes and the watcher
kills the group, including suspended processes.
"""

import subprocess

# Ignore SIGHUP, which can arrive first when the owner's exit orphans the group.
_WATCHER = ("/bin/sh", "-c", "trap '' HUP INT TERM; read -r _; kill -KILL 0")


class KillOnExitProcessGroup:
    """A process group that is killed on `close` or when this process exits."""

    def __init__(self) -> None:
        self._watcher: subprocess.Popen[bytes] | None = None

    @property
    def id(self) -> int:
        """The process group ID. The first access creates the group by starting its watchdog process."""
        if self._watcher is None:
            self._watcher = subprocess.Popen(  # noqa: S603  a constant command
                _WATCHER,
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                cwd="/",
                process_group=0,
            )
        return self._watcher.pid

    def close(self) -> None:
        """Kill every process in the group."""
        watcher, self._watcher = self._watcher, None
        if watcher is not None:
            assert watcher.stdin is not None
            watcher.stdin.close()
            watcher.wait()
