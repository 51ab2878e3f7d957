"""Read the commands of jobs from the local crontabs for display. The agent never serves them."""

import os
from collections.abc import Sequence
from functools import cache

from leader.base.paths import CRON_ROOT_VARIABLE, NO_CRON_ROOT
from leader.cron.detection import detect_cron
from leader.cron.ownership import SYSTEM, crontab_owner, crontab_user
from leader.cron.spool_header import strip_spool_header
from leader.model.job_status import JobCrontabLineView, JobStatusReport

MAX_CRONTAB_BYTES = 2 * 1024 * 1024


def read_commands(report: JobStatusReport) -> dict[JobCrontabLineView, str]:
    """Read the shell command of each reported job from the local crontabs, skipping unreadable files."""
    root = os.environ.get(CRON_ROOT_VARIABLE, "")
    if root == NO_CRON_ROOT:
        return {}
    read = cache(_read_lines)
    local = (line for job in report.jobs for line in job.lines if report.node in line.nodes)
    return {line: command for line in local if (command := _command(line, read(root, line.file)))}


def _read_lines(root: str, path: str) -> list[str]:
    """Return a crontab's lines as the agent numbers them, or an empty list if it is unreadable.

    The file is opened in non-blocking mode, so that a named pipe cannot hang the command.
    """
    try:
        with open(root + path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)) as file:
            content = file.read(MAX_CRONTAB_BYTES) or b""
    except (OSError, ValueError):
        return []
    if crontab_user(path):  # detecting the cron reads its binary, which other files do not need
        content = strip_spool_header(path, content, detect_cron())
    return content.decode(errors="replace").split("\n")


def _command(line: JobCrontabLineView, lines: Sequence[str]) -> str:
    """Extract a job's shell command from `lines`, the content of its crontab.

    Return "" if the crontab line no longer has the schedule that the agent reported.
    """
    schedule = line.schedule.split()
    text = lines[line.number - 1] if 0 < line.number <= len(lines) else ""
    words = text.replace("\t", " ").strip().removeprefix("-").split(maxsplit=len(schedule))
    if not words or words[:-1] != schedule:
        return ""
    has_user = crontab_owner(line.file) is SYSTEM
    return words[-1].partition(" ")[2].lstrip() if has_user else words[-1]
