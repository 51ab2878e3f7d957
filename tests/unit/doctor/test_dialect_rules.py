"""Crontab rules that depend on the cron implementation."""

from dataclasses import replace

import pytest

from leader.cron.crontab_file import load_crontab
from leader.cron.dialects import CRONIE, DEBIAN, CronDialect
from leader.doctor import DoctorFinding, FindingSeverity
from leader.doctor.crontab import check_text
from tests.unit.doctor.crontab_cases import HOST, ONCE

SYSTEM, USER = "/etc/cron.d/jobs", "stdin"
GUARDED = "leader once report -- job"


def findings(text: str, cron: CronDialect, name: str = SYSTEM) -> list[DoctorFinding]:
    """Return the warnings and critical findings for a crontab."""
    found = check_text(name, text, (), replace(HOST, cron=cron))
    return [finding for finding in found if finding.severity is not FindingSeverity.INFO]


@pytest.mark.parametrize(("name", "user"), [(SYSTEM, "root "), (USER, "")])
@pytest.mark.parametrize("command", ["LEADER_JOB=report job", "job --all"])
def test_cronie_mail_option_does_not_change_the_job_name(name: str, user: str, command: str) -> None:
    """The shell never sees the option."""
    text = f"{ONCE}* * * * * {user}-n \t{command}\n"
    host = replace(HOST, cron=CRONIE)
    (with_option,) = load_crontab(name, text, host).lines
    (without_option,) = load_crontab(name, text.replace("-n \t", ""), host).lines
    assert with_option.once_jobs == without_option.once_jobs != []
    assert findings(text, CRONIE, name) == []


@pytest.mark.parametrize("option", ["-q", "-n -n", "-nn"])
def test_unknown_or_repeated_cronie_option_is_reported(option: str) -> None:
    """Such a line is ignored."""
    (finding,) = findings(f"* * * * * root {option} {GUARDED}\n", CRONIE)
    assert "at most one -n" in finding.remedy


def test_mail_option_on_debian_cron_is_reported_with_its_removal() -> None:
    """The user name is not mistaken for a command."""
    (finding,) = findings(f"* * * * * root -n {GUARDED}\n", DEBIAN)
    assert finding.remedy.endswith(f"* * * * * root {GUARDED}")
