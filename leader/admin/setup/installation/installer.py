"""Plan and perform the installation of the service.

Planning checks everything and writes nothing. Each step of the installation can be repeated, so running it
again completes an interrupted one, and refreshes the files after an upgrade.
"""

import compileall
import grp
import os
import shutil
import subprocess
import sysconfig
from pathlib import Path

from leader.admin.setup import services
from leader.admin.setup.files import FOLDER, GROUP, TEMPORARY_SUFFIX
from leader.admin.setup.installation.environment import BYTECODE_DIRECTORY, check_environment
from leader.admin.setup.installation.system_files import (
    PACKAGE_UNIT,
    RECORD_FILE,
    SystemFile,
    is_unchanged,
    list_system_files,
    read_checksum,
    read_record,
    render_record,
)
from leader.base.files import sync_directory
from leader.base.immutable import immutable
from leader.base.paths import SYSTEM_STATE_DIR, has_systemd
from leader.errors import Refused, describe_error
from leader.jobs.crontab.host import is_user

USER = "leader"
SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
"""After a plain `su`, root's PATH lacks the directories with `useradd`."""
REQUIRED_PROGRAMS = {
    "useradd": "passwd (apt) or shadow-utils (dnf)",
    "kill": "procps (apt) or util-linux (dnf)",
}
"""Their packages. The agent's unit needs `kill` for a reload."""
SCANNER_SOCKET = "leader-scan.socket"


@immutable
class InstallationPlan:
    """The environment, the files to install for it, and the existing files to keep instead."""

    environment: Path
    files: tuple[SystemFile, ...]
    kept: tuple[Path, ...]


def plan_installation() -> InstallationPlan:
    """Check the machine and the running environment, and decide which files to write.

    Raises:
        Refused: the service cannot be installed.
    """
    _check_machine()
    environment, record = check_environment(), read_record()
    files, kept = [], []
    for file in list_system_files(environment):
        if _may_replace(file, record):
            files.append(file)
        elif file.script:  # keeping it would make the units and cron run an unchecked program
            raise Refused(f"{file.path} exists, but does not belong to {environment}: remove or rename it")
        else:
            kept.append(file.path)
    for path in (*(file.path for file in files), RECORD_FILE):
        directory = next(parent for parent in path.parents if parent.exists())
        if not os.access(directory, os.W_OK):
            raise Refused(f"{path} cannot be written, because {directory} is read-only")
    return InstallationPlan(environment, tuple(files), tuple(kept))


def _check_machine() -> None:
    if not has_systemd():
        raise Refused(
            "systemd does not run on this machine: leave out --install-service, and let your supervisor run "
            "`leader agent`"
        )
    if PACKAGE_UNIT.exists():
        raise Refused(
            f"a package has already installed {PACKAGE_UNIT}: run /usr/bin/leader setup without "
            "--install-service, or remove the package first"
        )
    for program, package in REQUIRED_PROGRAMS.items():
        if not shutil.which(program, path=SYSTEM_PATH):
            raise Refused(f"the service needs the program {program}: install {package}")


def _may_replace(file: SystemFile, record: dict[str, str]) -> bool:
    if file.script and os.path.realpath(file.path) == os.path.realpath(file.script):
        return file.path.is_symlink()  # it may lead there through another link, such as pipx's
    return read_checksum(file.path) in (None, file.checksum) or is_unchanged(file.path, record)


def install_service(plan: InstallationPlan) -> None:
    """Create the service's user, compile and sync the environment, and write and load the system's files.

    Raises:
        Refused: a step has failed.
    """
    # A kept file's entry stays, so that the file is refreshed again if its edit is undone.
    checksums = read_record() | {str(file.path): file.checksum for file in plan.files}
    changed = [file for file in plan.files if read_checksum(file.path) != file.checksum]
    umask = os.umask(0o022)
    try:
        _create_user()
        _compile_bytecode()
        Path(FOLDER).mkdir(exist_ok=True)
        _sync_file_systems(plan.environment, Path(FOLDER))
        # The record is last. After an interruption, each file matches either the old record or this version.
        for file in (*changed, render_record(checksums)):
            _write(file)
    except OSError as error:
        raise Refused(
            f"the installation is incomplete ({describe_error(error)}): correct that, and repeat this command"
        ) from None
    finally:
        os.umask(umask)
    services.reload_units()
    if any(file.path.name == SCANNER_SOCKET for file in changed) and services.is_active(services.AGENT):
        services.systemctl(f"restart {SCANNER_SOCKET}")  # the agent's reload leaves other units alone


def _create_user() -> None:
    failure = f"the user {USER} cannot be created"
    try:
        grp.getgrnam(GROUP)
    except KeyError:
        _run(failure, "groupadd", "--system", GROUP)
    if not is_user(USER):
        _run(
            failure,
            *("useradd", "--system", "--gid", GROUP, "--home-dir", SYSTEM_STATE_DIR, "--no-create-home"),
            *("--shell", "/usr/sbin/nologin", "--comment", "leader election", USER),
        )


def _run(failure: str, *command: str) -> None:
    """Run a system command. If it fails, refuse with the text `failure` and the command's error."""
    result = subprocess.run(  # noqa: S603 - fixed commands
        command, env={"PATH": SYSTEM_PATH}, capture_output=True, errors="replace", check=False
    )
    if result.returncode:
        raise Refused(f"{failure}: {result.stderr.strip()}")


def _compile_bytecode() -> None:
    """Compile the libraries, which uv does not. Other users cannot cache them, so each call would be slow."""
    libraries = Path(sysconfig.get_path("purelib"))
    compileall.compile_dir(libraries, quiet=2)
    # The modules that root has already imported were cached under its own umask.
    for directory in libraries.rglob(BYTECODE_DIRECTORY):
        directory.chmod(0o755)
        for file in directory.glob("*.pyc"):
            file.chmod(0o644)


def _sync_file_systems(*paths: Path) -> None:
    """Flush the file systems of these paths to disk, before cron and systemd depend on their files.

    pip and uv sync nothing, so a power cut within half a minute can leave their files empty.
    `os.sync` would also wait for unrelated mounts, such as that of a dead NFS server.
    """
    _run("the installation cannot be flushed to disk", "sync", "-f", *map(str, paths))


def _write(file: SystemFile) -> None:
    """Replace a file atomically, since cron or a guard may use it at any moment."""
    file.path.parent.mkdir(parents=True, exist_ok=True)
    # cron and systemd ignore a name that begins with a dot.
    temporary = file.path.with_name(f".{file.path.name}{TEMPORARY_SUFFIX}")
    temporary.unlink(missing_ok=True)  # left by a killed process
    with temporary.open("x", encoding="utf-8") as stream:
        stream.write(file.content)
        stream.flush()
        os.fchmod(stream.fileno(), file.mode)
        os.fsync(stream)
    temporary.replace(file.path)
    sync_directory(file.path.parent)
