"""Read a job's lines from this machine's crontabs, with the caller's permissions.

The agent supplies only a file name. It must be a crontab that cron would load, and the line is found by
parsing that file again, so neither stale nor forged data in Redis can select a command.
"""

import contextlib
import os
import stat
import subprocess
from pathlib import Path

from leader.base.immutable import immutable
from leader.base.sanitize import printable
from leader.cron.crontab_file import decode_crontab, load_crontab
from leader.cron.dialects import CronDialect
from leader.cron.host import MAX_CRONTAB_BYTES, local_host
from leader.cron.inventory_lines import UnresolvableCronLineError, inventory_lines
from leader.cron.ownership import crontab_owner, crontab_user
from leader.cron.parser import CrontabLine
from leader.cron.scanner import (
    has_valid_name,
    has_valid_permissions,
    launcher_users,
    malformed_lines,
    spool_directories,
    without_malformed,
)
from leader.cron.spool_header import strip_spool_header
from leader.errors import Refused
from leader.jobs.crontab_shell import current_user
from leader.model.inventory import GuardedCrontabLine
from leader.model.job_status import JobStatus
from leader.model.schedule import UTC, TimeZone

CRONTAB_COMMAND = ("/usr/bin/crontab", "-l")
CRONTAB_TIMEOUT_S = 10


@immutable
class LocalJobCrontabLine:
    """A line in this machine's crontabs that runs a job, with the agent socket that the line uses."""

    line: CrontabLine
    guard: GuardedCrontabLine
    socket: str
    cron: CronDialect


def job_line_text(job: JobStatus, node: str) -> str:
    """Return the first crontab line that runs `job` on this node, for display; "" if none is readable."""
    for file in dict.fromkeys(line.file for line in job.lines if node in line.nodes):
        with contextlib.suppress(Refused):
            for local in read_job_lines(file, job):
                return printable(local.line.entry.line.strip().replace("\t", " "))
    return ""


def read_job_lines(file: str, job: JobStatus) -> list[LocalJobCrontabLine]:
    """Read the crontab `file` and return the lines that run `job`.

    Raises:
        Refused: the file is unreadable, or cron would not load it.
    """
    lines = read_guarded_lines(file, UTC)
    return [local for local in lines if (local.guard.job, local.guard.election) == (job.job, job.election)]


def read_guarded_lines(file: str, zone: TimeZone) -> list[LocalJobCrontabLine]:
    """Read the crontab `file` and return the job lines that cron runs. `zone` is cron's time zone.

    Raises:
        Refused: the file is unreadable, or cron would not load it.
    """
    host, found = local_host(), []
    try:
        content = _read_crontab(file, host.cron)
        crontab = load_crontab(file, decode_crontab(content), host)
        lines, malformed = crontab.guarded, set(malformed_lines(crontab, content))
    except (OSError, ValueError, RecursionError, subprocess.SubprocessError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise Refused(f"the crontab {file} cannot be read: {reason}") from None
    for line in lines:
        with contextlib.suppress(UnresolvableCronLineError, ValueError):
            found += [
                LocalJobCrontabLine(line, guard, socket, host.cron)
                for socket, parsed in inventory_lines(crontab, line, zone)
                for guard in without_malformed([parsed], malformed, crontab)
            ]
    return found


def has_own_launcher(user: str) -> bool:
    """Return whether cron runs `leader job catch-up` every minute from this user's own crontab."""
    host = local_host()
    for file in (f"{spool}/{user}" for spool in spool_directories(host.cron)):
        with contextlib.suppress(Refused, OSError, ValueError, RecursionError, subprocess.SubprocessError):
            content = _read_crontab(file, host.cron)
            if user in launcher_users(load_crontab(file, decode_crontab(content), host), content):
                return True
    return False


def cron_root() -> Path:
    """Return the file system root for crontab paths: `/`, unless LEADER_CRON_ROOT overrides it."""
    root = os.environ.get("LEADER_CRON_ROOT", "")
    return Path("/" if root in ("", "none") else root)


def _read_crontab(name: str, cron: CronDialect) -> bytes:
    root, ignored = cron_root(), Refused(f"cron does not load {name}: see `leader doctor`")
    if crontab_owner(name) is None or not has_valid_name(name, cron):
        raise ignored
    try:
        descriptor = os.open(root / name.lstrip("/"), os.O_RDONLY | os.O_NONBLOCK)
    except PermissionError:
        if crontab_user(name) != current_user() or root != Path("/"):
            raise
        # Users cannot enter the spool directory, even for their own crontab.
        return subprocess.run(  # noqa: S603 - a fixed command
            CRONTAB_COMMAND,
            env={},  # CRONTAB_NOHEADER would shift the line numbers
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=CRONTAB_TIMEOUT_S,
            check=True,
        ).stdout
    with os.fdopen(descriptor, "rb") as file:
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode) or not has_valid_permissions(name, status, cron, root):
            raise ignored
        if status.st_size > MAX_CRONTAB_BYTES:
            raise Refused(f"the crontab {name} is too large: split it")
        return strip_spool_header(name, file.read(), cron)
