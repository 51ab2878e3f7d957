"""Job settings in places where they have no effect."""

import pytest

from leader.doctor.cron.lint import critical_findings
from leader.jobs.crontab.crontab_file import load_crontab
from leader.model.inventory import SETTING_IGNORED
from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST
from tests.unit.doctor.crontab_findings import GUARDED, diagnose
from tests.unit.jobs.crontab.scanned_lines import scanned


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


@pytest.mark.parametrize(
    ("setting", "severity", "impact"),
    [
        ("LEADER_JOB=a", "info", "each edit starts a new history"),
        ("LEADER_ALERT_AFTER=3", "warning", "is-leader reads only"),
    ],
)
def test_late_setting_of_a_plain_line_is_moved_to_where_it_works(setting, severity, impact) -> None:
    """The corrected line still claims its runs."""
    findings = check_text("stdin", f"{EVERY}cd /srv && {setting} leader is-leader && job\n", (), HOST)
    (finding,) = (it for it in findings if it.code == "crontab-setting-ignored")
    assert (finding.severity, finding.why.startswith(impact)) == (severity, True)
    corrected = finding.remedy.partition(EVERY)[2]
    line = scanned(corrected)
    assert (diagnose(EVERY + corrected), line.is_claiming) == ("", True)
    assert setting in (
        f"LEADER_JOB={line.requested_name}",
        f"LEADER_ALERT_AFTER={line.result_rules.alert_after}",
    )


def test_late_setting_under_leader_once_names_that_guard() -> None:
    """A late name has no effect at all there."""
    findings = check_text("stdin", f"{GUARDED}cd /srv && LEADER_JOB=a job\n", (), HOST)
    assert (findings[0].severity, findings[0].why.split()[0]) == ("warning", "leader-once")


@pytest.mark.parametrize("value", ["x", "0", "11"])
def test_invalid_threshold_of_a_plain_line_is_reported_and_hides_no_failure(value: str) -> None:
    """The line still runs."""
    command = f"LEADER_ALERT_AFTER={value} leader is-leader && job"
    assert (diagnose(EVERY + command), scanned(command).result_rules.alert_after) == (
        "warning setting-ignored",
        1,
    )


@pytest.mark.parametrize(
    ("command", "is_critical"),
    [
        ("LEADER_MAX_RUN=1h leader is-leader && job", True),
        ("LEADER_RETRIES=2; leader is-leader && job", True),
        ("LEADER_OVERLAP=wait leader is-leader && job", True),
        ("LEADER_OVERLAP=skip leader is-leader -v && job", True),
        ("LEADER_ELECTION=reports leader is-leader && job", True),
        ("LEADER_ELECTION=default leader is-leader reports && job", True),
        ("LEADER_ELECTION=reports leader is-leader reports && job", False),
        ("LEADER_ELECTION=reports; leader is-leader $LEADER_ELECTION && job", False),
        ("LEADER_OVERLAP=skip leader is-leader && job", False),
        ("LEADER_OVERLAP=allow leader is-leader -v && job", False),
        ("LEADER_ALERT_AFTER=3 leader is-leader && job", False),
        ("LEADER_MAX_RUN= leader is-leader && job", False),
        ("leader is-leader && LEADER_MAX_RUN=1h script", False),
    ],
)
def test_setting_that_a_plain_guard_ignores_is_critical(command: str, *, is_critical: bool) -> None:
    """Health then warns. A setting after the guard may be meant for a script."""
    crontab = load_crontab("/etc/cron.d/app", f"{EVERY}{command}\n", HOST, ("default", "reports"))
    assert ((1, SETTING_IGNORED) in critical_findings(crontab)) == is_critical


def test_overlap_setting_above_a_plain_line_has_an_effect() -> None:
    """The guard finds it in its environment."""
    assert diagnose(f"LEADER_OVERLAP=skip\n{EVERY}leader is-leader && job") == ""


def test_finding_about_a_mistyped_overlap_setting_names_the_value_that_works() -> None:
    """A plain line needs no other guard for it."""
    text = f"{EVERY}LEADER_OVERLAP=skipp leader is-leader && job\n"
    (finding,) = (it for it in check_text("/etc/cron.d/app", text, (), HOST) if it.code == SETTING_IGNORED)
    assert "only as skip" in finding.why
