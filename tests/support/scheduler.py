"""The crontab of a `leader cron` that is this process, as its readers parse it."""

import os

from leader.guards.crontab_shell import current_user
from leader.jobs.crontab.container.scheduler_file import SchedulerCrontab
from leader.jobs.crontab.crontab_file import load_crontab
from leader.jobs.crontab.daemon import process_start_time
from leader.jobs.crontab.host import local_host
from leader.jobs.scheduler.lines import scheduled_lines
from leader.jobs.scheduler.timetable import ScheduledLine

NAME = "/app/crontab"


def scheduler_crontab(text: str, socket="/run/leader/leader.sock", name=NAME, zone="UTC") -> SchedulerCrontab:
    """Return what the scheduler would publish."""
    settings, pid = {"SHELL": "/usr/bin/leader-once", "LEADER_SOCKET": str(socket)}, os.getpid()
    start_time = process_start_time(pid).decode()
    return SchedulerCrontab(name, text, settings, zone, current_user(), 0o022, pid, start_time)


def parse_lines(text: str) -> list[ScheduledLine]:
    """Return the lines that the scheduler would call."""
    host = local_host().with_scheduler(scheduler_crontab(text))
    return list(scheduled_lines(load_crontab(NAME, text, host)))
