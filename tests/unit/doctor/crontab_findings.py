"""Parts of crontab lines, and a summary of the doctor's findings about a crontab."""

from leader.jobs.crontab.parser import CronHostEnvironment
from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST, ONCE

BASH = "SHELL=/bin/bash\n"
GUARDED = ONCE + EVERY
MONTH_END = r'[ "$(date -d 2027-01-29 +\%d)" = 01 ]'


def diagnose(text: str, host: CronHostEnvironment = HOST, name: str = "stdin") -> str:
    """Summarise the findings, except the notes on mail, unguarded lines and missing programs."""
    return ", ".join(
        f"{finding.severity} {finding.code.removeprefix('crontab-')}"
        for finding in check_text(name, text + "\n", (), host)
        if finding.code not in ("crontab-mailed", "crontab-unguarded", "crontab-program-missing")
    )
