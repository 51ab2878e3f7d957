"""The open-file limit and its division between API clients and the agent.

The limit is divided at startup, so that clients can never use up the descriptors needed for Redis, files
and hooks. Child processes get the agent's original limit.
"""

import contextlib
import errno
import os
import resource
import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from leader.server.limits import REMOTE, Limits

AT_FIRST = resource.getrlimit(resource.RLIMIT_NOFILE)
"""The soft and hard limits that this process started with."""

KEPT_BACK = 128
"""Descriptors reserved for the agent and its child processes."""
FOR_AN_INSTANCE = 8
"""Per Redis server: two connections, their replacements, and DNS lookups."""
USEFUL = 16_384
"""The agent never needs more, and some systems allow a billion."""


def raise_limit() -> None:
    """Raise the soft open-file limit as far as the system allows."""
    now, most = AT_FIRST
    wanted = most if most != resource.RLIM_INFINITY else max(now, USEFUL)
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, most))


def open_files() -> int:
    """Return the current soft open-file limit."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def restore_limit() -> None:
    """Restore the original open-file limit before re-executing."""
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, AT_FIRST)


def with_first_limit(command: Sequence[str]) -> list[str]:
    """Wrap a command to run with the original open-file limit: some programs loop over all descriptors.

    Raises:
        OSError: the command does not exist or is not executable.
    """
    if shutil.which(command[0]) is None:
        code = errno.EACCES if Path(command[0]).is_file() else errno.ENOENT
        raise OSError(code, os.strerror(code), command[0])
    return ["/bin/sh", "-c", 'ulimit -S -n "$0"; exec "$@"', _said(AT_FIRST[0]), *command]


def _said(limit: int) -> str:
    return "unlimited" if limit == resource.RLIM_INFINITY else str(limit)


def shared_out(files: int, instances: int) -> tuple[Limits, Limits]:
    """Return the API connection limits for the Unix socket and TCP that fit an open-file limit."""
    room = max(files // 4, files - KEPT_BACK - FOR_AN_INSTANCE * instances)
    local, remote = Limits(), REMOTE
    if room >= local.connections + remote.connections:
        return local, remote
    return _cut(local, room * 7 // 8), _cut(remote, room // 8)


def _cut(limits: Limits, connections: int) -> Limits:
    """Scale all limits proportionally to the given number of connections."""
    share = connections / limits.connections
    return replace(
        limits,
        connections=max(1, connections),
        streams=max(1, int(limits.streams * share)),
        waiting=max(1, int(limits.waiting * share)),
    )
