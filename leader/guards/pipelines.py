"""The order in which a slow stop signals the processes of a pipeline.

Signalling both processes of `worker | tee log` ends `tee` at once, and the worker then dies of SIGPIPE in the
middle of its task. Never signalling a reader fails too: the daemon in `echo settings | daemon` would not
stop. So a reader gets its SIGTERM once its writers have ended.
"""

import os
from itertools import islice
from stat import S_IRUSR

from leader.api.lease_policy import NEVER_NS
from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from leader.errors import suppress
from leader.guards import processes

POLL_INTERVAL_NS = SECOND_NS
"""Polling is needed because a writer may just close its pipe, or be reaped by another process."""
MAX_DESCRIPTORS = 32
"""Redirections use the lowest ones. Reading all of a busy server's could delay the kill at a lease's end."""


class DeferredPipeReaders:
    """The processes whose SIGTERM is deferred until their writers have ended."""

    def __init__(self) -> None:
        self.pids: set[int] = set()
        self.next_poll_ns = NEVER_NS
        self._without_writers: set[int] = set()

    def add(self, pids: set[int]) -> None:
        """Defer the signal for these processes."""
        self.pids |= pids
        if self.pids:
            self.next_poll_ns = min(self.next_poll_ns, now_ns() + POLL_INTERVAL_NS)

    def pop_due(self) -> set[int]:
        """Remove and return those that had no writer at this poll and at the previous one.

        The interval lets a log program write its last lines, and exit by itself.
        """
        without_writers = self.pids - downstream_processes()
        due, self._without_writers = without_writers & self._without_writers, without_writers
        return self._pop(due)

    def pop_all(self) -> set[int]:
        """Remove and return all that still exist."""
        return self._pop(self.pids)

    def _pop(self, pids: set[int]) -> set[int]:
        self.pids = self.pids - pids
        self.next_poll_ns = now_ns() + POLL_INTERVAL_NS if self.pids else NEVER_NS
        return pids.intersection(processes.descendants(os.getpid())) if pids else set()


def downstream_processes() -> set[int]:
    """Return the descendants whose stdin is written by another descendant, and their own descendants."""
    parents = {pid: processes.parent_of(pid) for pid in processes.descendants(os.getpid())}
    writers = _find_writers(parents)
    downstream: set[int] = set()
    for pid, parent in parents.items():  # parents come first
        if parent in downstream or (writers[pid] and not _waits_for_itself(pid, writers, parents)):
            downstream.add(pid)
    return downstream


def _find_writers(parents: dict[int, int | None]) -> dict[int, set[int]]:
    """Return, for each of these processes, those that write to its stdin."""
    outputs: dict[str, list[tuple[int, int]]] = {}
    for pid in parents:
        for descriptor in _write_only_descriptors(pid):
            if name := _pipe_name(pid, descriptor):
                outputs.setdefault(name, []).append((pid, descriptor))
    writers: dict[int, set[int]] = {}
    ancestors: dict[int | None, set[int | None]] = {}
    for pid, parent in parents.items():
        ancestors[pid] = {parent, *ancestors.get(parent, ())}
        # A wrapper that keeps a pipe to its child's stdin usually waits for that child, so it does not count.
        # A parent whose own output goes there does, as after `exec > >(tee log)`.
        writers[pid] = {
            writer
            for writer, descriptor in outputs.get(_pipe_name(pid, 0), ())
            if descriptor in (1, 2) or writer not in ancestors[pid]
        }
    return writers


def _waits_for_itself(reader: int, writers: dict[int, set[int]], parents: dict[int, int | None]) -> bool:
    """Return whether a writer would be signalled only after its reader, as in `daemon < <(producer)`."""
    seen: set[int] = set()
    pending: list[int | None] = [*writers[reader]]
    while pending:
        pid = pending.pop()
        if pid in parents and pid not in seen:
            seen.add(pid)
            pending += [parents[pid], *writers[pid]]
    return reader in seen


def _write_only_descriptors(pid: int) -> list[int]:
    descriptors = []
    with suppress(OSError), os.scandir(f"/proc/{pid}/fd") as entries:
        for entry in islice(entries, MAX_DESCRIPTORS):
            with suppress(OSError):  # it has just been closed
                if not entry.stat(follow_symlinks=False).st_mode & S_IRUSR:
                    descriptors.append(int(entry.name))
    return descriptors


def _pipe_name(pid: int, descriptor: int) -> str:
    """Return the name of a descriptor's file, or "" if it is unknown or a device such as /dev/null.

    Any other path may be a named pipe. Asking for its type could block on a network file system.
    """
    try:
        name = os.readlink(f"/proc/{pid}/fd/{descriptor}")  # noqa: PTH115 - see options.py
    except OSError:
        return ""
    return "" if name.startswith("/dev/") else name
