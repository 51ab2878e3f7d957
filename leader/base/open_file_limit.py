"""The open-file limit. The agent raises its own, and its child processes get the original one."""

import contextlib
import errno
import os
import resource
import shutil
from collections.abc import Sequence
from pathlib import Path

ORIGINAL_LIMIT = resource.getrlimit(resource.RLIMIT_NOFILE)
"""The soft and hard limits that this process started with."""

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
