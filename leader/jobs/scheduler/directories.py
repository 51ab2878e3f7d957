"""Choose, create and lock the directories of `leader cron`, which need neither root nor a volume."""

import contextlib
import os
import zlib
from collections.abc import Mapping
from pathlib import Path

from leader.base.files import FileLock, check_directory_owner, is_private
from leader.base.immutable import immutable
from leader.base.paths import agent_runtime_directory, agent_socket
from leader.errors import AgentAlreadyRunningError, ConfigurationError, Refused
from leader.jobs.crontab.container.scheduler_file import scheduler_file

TEMPORARY_DIRECTORY = Path("/tmp")  # noqa: S108 - the owner of the subdirectory is checked
RUNTIME_EXAMPLE = "/dev/shm/leader"  # noqa: S108 - likewise
RUNTIME_MODE, STATE_MODE = 0o755, 0o700


@immutable
class RuntimePaths:
    """The absolute paths of the agent's runtime directory and socket."""

    directory: Path
    socket: Path


def choose_runtime_paths(environ: Mapping[str, str]) -> RuntimePaths:
    """Return the paths that an agent would use. There is no other default, since clients would not find it.

    Raises:
        ConfigurationError: no directory is set, or its path is too long.
    """
    is_root = os.geteuid() == 0
    try:
        directory = agent_runtime_directory(environ, root=is_root)
    except ConfigurationError:
        raise ConfigurationError(
            f"LEADER_RUNTIME_DIR is not set: add `ENV LEADER_RUNTIME_DIR={RUNTIME_EXAMPLE}` to the image"
        ) from None
    return RuntimePaths(Path(directory).absolute(), Path(agent_socket(environ, root=is_root)).absolute())


def lock_runtime_directory(paths: RuntimePaths) -> FileLock:
    """Create the directory, and make sure that no other scheduler or agent uses it.

    Raises:
        ConfigurationError: the directory is unusable.
        AgentAlreadyRunningError: it is in use.
    """
    _make_private_directory(paths.directory, RUNTIME_MODE, "LEADER_RUNTIME_DIR")
    _make_private_directory(paths.socket.parent, RUNTIME_MODE, "LEADER_SOCKET")
    try:
        lock = FileLock(scheduler_file(str(paths.socket)))
        # A running agent would take our crontab for its own. These locks are left to the one that we start.
        for path in (paths.directory, paths.socket):
            FileLock(path).release()
    except AgentAlreadyRunningError:
        raise AgentAlreadyRunningError(
            f"another `leader cron` or agent uses {paths.socket.parent}: "
            "stop it, or give this one another LEADER_RUNTIME_DIR"
        ) from None
    except Refused as error:
        raise ConfigurationError(str(error)) from None
    return lock


def choose_state_directory(environ: Mapping[str, str], paths: RuntimePaths) -> Path:
    """Create and return `LEADER_STATE_DIR`, or else a private directory.

    /tmp comes first, because the runtime directory is usually in memory, and is lost at a restart.

    Raises:
        ConfigurationError: no directory can be created.
    """
    if named := environ.get("LEADER_STATE_DIR"):
        return _make_named_state_directory(Path(named), paths)
    # The name is the same after a restart, and differs between two schedulers that share /tmp.
    in_tmp = TEMPORARY_DIRECTORY / f"leader-{os.geteuid()}-{zlib.crc32(bytes(paths.socket)):08x}"
    with contextlib.suppress(ConfigurationError):
        return _make_private_directory(in_tmp, STATE_MODE, "LEADER_STATE_DIR")
    return _make_private_directory(Path(f"{paths.directory}-state"), STATE_MODE, "LEADER_STATE_DIR")


def _make_named_state_directory(path: Path, paths: RuntimePaths) -> Path:
    _make_writable_directory(path, STATE_MODE, "LEADER_STATE_DIR")
    check_directory_owner(path)  # as for any agent, a volume may belong to root and a trusted group
    if paths.directory.resolve() == path.resolve():
        raise _directory_error(f"{path} is also the runtime directory", "LEADER_STATE_DIR")
    return path


def _make_private_directory(path: Path, mode: int, variable: str) -> Path:
    _make_writable_directory(path, mode, variable)
    if path.lstat().st_uid not in (0, os.geteuid()) or not is_private(path.stat()):
        raise _directory_error(f"another user owns {path} or can write to it", variable)
    return path


def _make_writable_directory(path: Path, mode: int, variable: str) -> None:
    try:
        path.mkdir(mode, parents=True, exist_ok=True)
    except OSError as error:
        raise _directory_error(f"{path} cannot be created ({error.strerror})", variable) from None
    if not os.access(path, os.W_OK | os.X_OK):
        raise _directory_error(f"user {os.geteuid()} cannot write to {path}", variable)


def _directory_error(problem: str, variable: str) -> ConfigurationError:
    remedy = f"set {variable} to a new path inside a writable directory, such as /dev/shm"
    return ConfigurationError(f"{problem}: {remedy}")
