"""Crontab lines that are parsed in memory, on a host with Debian's cron."""

from leader.jobs.crontab.crontab_file import load_crontab
from leader.jobs.crontab.dialects import DEBIAN
from leader.jobs.crontab.parser import CronHostEnvironment, CrontabLine, ParsedCrontab
from leader.jobs.crontab.resolve import resolve_call, resolve_line

HOST = CronHostEnvironment(
    has_program=lambda _program, _path: False,
    is_user=lambda _name: True,
    program="/opt/bin/leader",
    cron=DEBIAN,
    resolve_call=resolve_call,
    resolve_line=resolve_line,
)


def parse_command(
    command: str, settings: str = "", host: CronHostEnvironment = HOST
) -> tuple[ParsedCrontab, CrontabLine]:
    """Return a system crontab in which root runs the command daily, and its line."""
    crontab = load_crontab("/etc/cron.d/jobs", f"{settings}\n@daily root {command}\n", host)
    return crontab, crontab.lines[0]
