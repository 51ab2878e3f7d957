"""The doctor's findings about a crontab under a given cron daemon."""

from dataclasses import replace

from leader.doctor import DoctorFinding, FindingSeverity
from leader.jobs.crontab.dialects import (
    CronDialect,
)
from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import HOST

SYSTEM, USER = "/etc/cron.d/jobs", "/var/spool/cron/crontabs/root"
GUARDED = "leader once report -- job"


def findings(text: str, cron: CronDialect, name: str = SYSTEM) -> list[DoctorFinding]:
    """Return the warnings and critical findings for a crontab."""
    found = check_text(name, text, (), replace(HOST, cron=cron))
    return [finding for finding in found if finding.severity is not FindingSeverity.INFO]
