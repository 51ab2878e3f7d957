"""Job settings in places where they have no effect."""

import pytest

from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST
from tests.unit.doctor.test_crontab_pitfalls import GUARDED, diagnose


@pytest.mark.parametrize(
    "text",
    [
        GUARDED + "env LEADER_JOB=one LEADER_MAX_RUN=1s job",
        GUARDED + "export LEADER_JOB=two LEADER_MAX_RUN=1s; job",
        GUARDED + 'nice env "LEADER_MAX_RUN=4 min" job',
        GUARDED + "sudo LEADER_OVERLAP=skip job",
        GUARDED + "sh -c 'LEADER_RETRIES=2 job'",
        GUARDED + "{ LEADER_JOB=a job; }",
        GUARDED + "cd /srv; LEADER_JOB=a; job",
        GUARDED + "cd /srv && LEADER_ELECTION=reports job",
        GUARDED + "LEADER_MAX_RUN=1h env LEADER_MAX_RUN=1s job",
        GUARDED + "job\nLEADER_MAX_RUN=1s",
        EVERY + "env LEADER_MAX_RUN=1s leader once a -- job",
        EVERY + "leader once a -c 'export LEADER_OVERLAP=skip; job'",
    ],
)
def test_setting_without_effect_is_reported(text: str) -> None:
    """It is only a warning, because the job runs."""
    assert diagnose(text) == "warning setting-ignored"


@pytest.mark.parametrize(
    "text",
    [
        GUARDED + "LEADER_JOB=a env A=1 job",
        GUARDED + "LEADER_JOB=a sudo LEADER_JOB=a job",
        GUARDED + 'sudo LEADER_JOB="$LEADER_JOB" job',
        GUARDED + "echo LEADER_JOB=a LEADER_JOB = b",
        GUARDED + "LEADER_MAX_RUN= job",
        GUARDED + 'job\nLEADER_MAX_RUN=""',
    ],
)
def test_effective_or_forwarded_setting_is_not_reported(text: str) -> None:
    """Neither is text that only looks like a setting."""
    assert diagnose(text) == ""


@pytest.mark.parametrize(
    ("command", "corrected"),
    [
        ("env LEADER_JOB=a LEADER_MAX_RUN=1s job", "LEADER_JOB=a; LEADER_MAX_RUN=1s; env job"),
        ("export LEADER_JOB=a; job", "LEADER_JOB=a; COMMAND"),
        ("LEADER_JOB = a job", "LEADER_JOB=a job"),
        ("LEADER_JOB =a LEADER_MAX_RUN = 1s job", "LEADER_JOB=a LEADER_MAX_RUN=1s job"),
    ],
)
def test_remedy_puts_the_settings_first_and_without_spaces(command: str, corrected: str) -> None:
    """The corrected command has no findings."""
    assert check_text("stdin", f"{GUARDED}{command}\n", (), HOST)[0].remedy.endswith(f" {corrected}")
    assert diagnose(GUARDED + corrected) == ""
