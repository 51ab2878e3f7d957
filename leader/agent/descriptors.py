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

from leader.server.limits import TCP_LIMITS, HttpServerLimits

ORIGINAL_LIMIT = resource.getrlimit(resource.RLIMIT_NOFILE)
"""The soft and hard limits that this process started with."""

RESERVED_FILES = 128
"""Descriptors reserved for the agent and its child processes."""
FILES_PER_INSTANCE = 8
"""Per Redis server: two connections, their replacements, and DNS lookups."""
MAX_USEFUL_FILES = 16_384
"""The agent never needs more, and some systems allow a billion."""


def raise_limit() -> None:
    """Raise the soft open-file limit as far as the system allows."""
    soft, hard = ORIGINAL_LIMIT
    wanted = hard if hard != resource.RLIM_INFINITY else max(soft, MAX_USEFUL_FILES)
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def open_file_limit() -> int:
    """Return the current soft open-file limit."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def restore_limit() -> None:
    """Reset the open-file limit to its value at startup, before the agent re-executes itself."""
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, ORIGINAL_LIMIT)


def with_original_limit(command: Sequence[str]) -> list[str]:
    """Wrap a command so that it runs with the open-file limit that the agent had at startup.

    The agent raises its own limit, which would slow down programs that loop over all possible descriptors.

    Raises:
        OSError: the command does not exist or is not executable.
    """
    if shutil.which(command[0]) is None:
        code = errno.EACCES if Path(command[0]).is_file() else errno.ENOENT
        raise OSError(code, os.strerror(code), command[0])
    return ["/bin/sh", "-c", 'ulimit -S -n "$0"; exec "$@"', _format_limit(ORIGINAL_LIMIT[0]), *command]


def _format_limit(limit: int) -> str:
    return "unlimited" if limit == resource.RLIM_INFINITY else str(limit)


def connection_limits(files: int, instances: int) -> tuple[HttpServerLimits, HttpServerLimits]:
    """Return the API's connection limits: one set for the Unix socket and one for TCP.

    `files` is the process's open-file limit. Part of it is reserved for the agent itself and for its
    connections to the Redis servers, whose number is `instances`.
    """
    available = max(files // 4, files - RESERVED_FILES - FILES_PER_INSTANCE * instances)
    local, remote = HttpServerLimits(), TCP_LIMITS
    if available >= local.connections + remote.connections:
        return local, remote
    return _scale_limits(local, available * 7 // 8), _scale_limits(remote, available // 8)


def _scale_limits(limits: HttpServerLimits, connections: int) -> HttpServerLimits:
    """Return HTTP server limits for at most `connections` connections.

    The limits on streams and on pending requests are scaled by the same factor as the connection limit.
    """
    share = connections / limits.connections
    return replace(
        limits,
        connections=max(1, connections),
        streams=max(1, int(limits.streams * share)),
        waiting=max(1, int(limits.waiting * share)),
    )
