"""Run the doctor's crontab rules on a text or a file, in this process."""

import os
from collections.abc import Collection
from types import SimpleNamespace

from leader.cli.crontab_files import read_file
from leader.doctor import DoctorFinding
from leader.doctor.cron.lint import check_crontab
from leader.jobs.crontab.parser import CronHostEnvironment


def check_text(
    name: str,
    text: str,
    elections: Collection[str],
    host: CronHostEnvironment,
    status: os.stat_result | None = None,
) -> list[DoctorFinding]:
    """Return the findings for `text`, as the decoded content of the file `name`."""
    return check_crontab(SimpleNamespace(name=name, text=text, content=b"", status=status), elections, host)[
        0
    ]


def check_file(path: str, elections: Collection[str], host: CronHostEnvironment) -> list[DoctorFinding]:
    """Return the findings for a file, or for standard input."""
    return check_crontab(read_file(path, host), elections, host)[0]
