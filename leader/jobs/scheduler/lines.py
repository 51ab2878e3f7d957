"""Read the crontab of `leader cron`, and convert its parsed lines for the timetable."""

import os
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

from leader.errors import ConfigurationError
from leader.guards.crontab_shell import FROM_CRONTAB, current_user
from leader.jobs.crontab.container.scheduler_file import SchedulerCrontab
from leader.jobs.crontab.daemon import process_start_time
from leader.jobs.crontab.draft import read_draft
from leader.jobs.crontab.execution.job_context import own_umask
from leader.jobs.crontab.execution.manual_run import split_command
from leader.jobs.crontab.guarded_lines import GUARDS
from leader.jobs.crontab.inventory_lines import inventory_lines
from leader.jobs.crontab.job_lines import LocalJobCrontabLine
from leader.jobs.crontab.parser import ParsedCrontab
from leader.jobs.crontab.syntax import ONCE_SHELL
from leader.jobs.scheduler.timetable import ScheduledLine
from leader.model.schedule import UTC

INHERITED_SETTINGS = (*FROM_CRONTAB, "PATH", "CRON_TZ")
"""The container's variables that change what a line means. The scanner must know them too."""


def read_scheduler_crontab(file: str, socket: str, scheduler_pid: int) -> SchedulerCrontab:
    """Read the file, and add this process's settings.

    Raises:
        ConfigurationError: the file cannot be read, or `leader-once` is missing.
    """
    try:
        draft = read_draft(file)
    except OSError as error:
        raise ConfigurationError(f"the crontab {file} cannot be read: {error.strerror}") from None
    settings = {name: os.environ[name] for name in INHERITED_SETTINGS if os.environ.get(name)}
    return SchedulerCrontab(
        name=os.path.abspath(draft.name),  # noqa: PTH100 - a deploy's symlink must stay in the name
        text=draft.text,
        settings=settings | {"SHELL": _find_once_shell(), "LEADER_SOCKET": socket},
        zone_variable=os.environ.get("TZ", ""),
        user=current_user(),
        umask=own_umask(),
        pid=scheduler_pid,
        start_time=process_start_time(scheduler_pid).decode(),
        # This runs in a child of the scheduler. Under gVisor, no child may follow that link.
        directory="" if os.access(f"/proc/{scheduler_pid}/cwd", os.F_OK) else str(Path.cwd()),
    )


def _find_once_shell() -> str:
    """Return the `leader-once` of this installation. The one on the PATH may be of an older version."""
    directories = (Path(sys.argv[0]).parent, Path(sys.executable).parent, *os.get_exec_path())
    program = shutil.which(ONCE_SHELL, path=os.pathsep.join(map(str, directories)))
    if program is None:
        raise ConfigurationError(f"{ONCE_SHELL} is not installed beside leader: install leader again")
    return str(Path(program).absolute())


def scheduled_lines(crontab: ParsedCrontab) -> Iterator[ScheduledLine]:
    """Yield the lines of a valid crontab, with the job names and schedules that the scanner finds too."""
    cron = crontab.host.cron
    for line in crontab.lines:
        socket, guard = next(inventory_lines(crontab, line, UTC))
        command, stdin = split_command(LocalJobCrontabLine(line, guard, socket, cron), option="")
        guards = bool(line.job) + sum(call.name in GUARDS for _, call in line.calls)
        yield ScheduledLine(
            job=guard.job,
            schedule=guard.schedule,
            zone_name=line.entry.zone_name(cron),
            command=command,
            stdin=stdin,
            settings=line.entry.settings,
            has_inner_guard=guards > 1,
        )
