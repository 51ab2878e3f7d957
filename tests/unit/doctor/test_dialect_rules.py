"""Crontab rules that depend on the cron implementation."""

import time
from dataclasses import replace

import pytest

from leader.doctor import DoctorFinding, FindingSeverity
from leader.jobs.crontab.crontab_file import load_crontab
from leader.jobs.crontab.dialects import (
    ANACRON,
    BUSYBOX,
    CRONIE,
    DEBIAN,
    LEADER_CRON,
    OTHER,
    SYSTEMD,
    CronDialect,
)
from leader.jobs.crontab.inventory_lines import to_schedule
from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import HOST, ONCE
from tests.unit.doctor.dialect_findings import GUARDED, SYSTEM, USER, findings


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


@pytest.mark.parametrize(
    ("zone", "schedule", "is_reported"),
    [
        ("CET-1CEST,M3.5.0,M10.5.0/3", "0 2 * * *", True),
        ("CET-1CEST,M3.5.0,M10.5.0/3", "59 2 * 10 *", True),
        ("CET-1CEST,M3.5.0,M10.5.0/3", "0 1,3 * * *", False),
        ("CET-1CEST,M3.5.0,M10.5.0/3", "30 2 * * mon", False),
        ("CET-1CEST,M3.5.0,M10.5.0/3", "@hourly", False),
        ("JST-9", "30 2 * * *", False),
    ],
)
def test_cron_tz_job_in_changing_hour_is_reported(zone: str, schedule: str, *, is_reported: bool) -> None:
    """The zone of the doctor's own process stays unchanged."""
    own_zone = time.tzname
    found = findings(f"CRON_TZ={zone}\n{schedule} root {GUARDED}\n", CRONIE)
    assert [finding.code for finding in found] == ["crontab-summer-time"] * is_reported
    assert time.tzname == own_zone


def test_cron_tz_schedule_is_not_adjusted_for_summer_time() -> None:
    """The next run is then shown as cronie starts it."""
    text = f"30 2 * * * root {GUARDED}\nCRON_TZ=Europe/Paris\n30 2 * * * root {GUARDED}\n"
    lines = load_crontab(SYSTEM, text, replace(HOST, cron=CRONIE)).lines
    assert [to_schedule(line.entry, CRONIE).adjusts_for_dst for line in lines] == [True, False]


ROME, MORNING_JOB = "TZ=Europe/Rome\n", f"0 9 * * * {GUARDED}\n"


def zone_findings(text: str, cron: CronDialect) -> list[DoctorFinding]:
    """Return the findings about an ignored time zone in a user's crontab."""
    found = check_text(USER, text, (), replace(HOST, cron=cron))
    return [finding for finding in found if finding.code == "crontab-zone-ignored"]


@pytest.mark.parametrize("cron", [DEBIAN, CRONIE, BUSYBOX, LEADER_CRON], ids=lambda cron: cron.name)
def test_tz_above_jobs_gets_one_note(cron: CronDialect) -> None:
    """It recommends CRON_TZ only to the crons that support it."""
    (note,) = zone_findings(ROME + MORNING_JOB * 2, cron)
    assert (note.severity, note.what.startswith(f"{USER}:1: ")) == (FindingSeverity.INFO, True)
    assert ("CRON_TZ=Europe/Rome" in note.remedy) == (cron in (CRONIE, LEADER_CRON))


@pytest.mark.parametrize("cron", [SYSTEMD, ANACRON, OTHER], ids=lambda cron: cron.name)
def test_tz_gets_no_note_where_it_may_move_the_schedule(cron: CronDialect) -> None:
    """Debian 13's systemd-cron schedules by it, and nothing is known of the others."""
    assert zone_findings(ROME + MORNING_JOB, cron) == []


@pytest.mark.parametrize(
    "text",
    [
        f"{ROME}CRON_TZ=Europe/Rome\n{MORNING_JOB}",
        MORNING_JOB + ROME,
        f"{ROME}@reboot leader run -- job\n",
        f'TZ=""\n{MORNING_JOB}',
    ],
    ids=["with CRON_TZ", "below the jobs", "no schedule", "empty"],
)
def test_tz_that_misleads_about_no_schedule_gets_no_note(text: str) -> None:
    """The first case follows the note's advice."""
    assert zone_findings(text, CRONIE) == []
