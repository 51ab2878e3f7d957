"""Shell idioms that make a good run count as failed."""

import pytest

from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import BARE, EVERY, HOST, PROGRAM
from tests.unit.doctor.crontab_findings import GUARDED, MONTH_END, diagnose

PIPEFAIL = "LEADER_SHELL=/bin/bash; set -o pipefail; "
FILTER = "{ grep -v done || test $? = 1; }"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (GUARDED + 'job 2>&1 | grep -v "All done" >> /srv/log', "warning filter"),
        (GUARDED + "job | egrep ERROR", "warning filter"),
        (GUARDED + "job >log; grep ERROR log", "warning filter"),
        (GUARDED + "cd /srv && (job | grep -v done)", "warning filter"),
        (GUARDED + PIPEFAIL + "job | grep -v done | logger", "warning filter"),
        (EVERY + "leader once a -c 'job | grep -v done'", "warning filter"),
        (EVERY + "leader once a -- sh -c 'job | grep -v done'", "warning filter"),
        (GUARDED + "! pgrep job && job", "info condition"),
        (GUARDED + "mountpoint -q /srv && job", "info condition"),
        (GUARDED + "job | grep -q ERROR && job", "info condition"),
        (GUARDED + "date | grep -q Mon && job", "warning condition"),
        (GUARDED + "cd /srv && ! date | grep -q Mon && job", "warning condition"),
        (GUARDED + "job | grep OK >/dev/null", ""),
        (GUARDED + "! job | grep ERROR", ""),
        (GUARDED + "job | grep -v done || true", ""),
        (GUARDED + "if grep x file; then job; fi", ""),
        (GUARDED + "pgrep job || job", ""),
        (EVERY + "leader once a -- job | grep -v done", ""),
        (EVERY + "leader is-leader && job | grep -v done", ""),
    ],
)
def test_filter_or_condition_is_reported_if_it_decides_the_recorded_result(text: str, expected: str) -> None:
    """A deliberate test of the output is not reported."""
    assert diagnose(text) == expected


@pytest.mark.parametrize(
    ("command", "corrected"),
    [
        ("LEADER_JOB=a job | grep -v done >>log", f"LEADER_JOB=a {PIPEFAIL}job | {FILTER} >>log"),
        ("job | grep -v done | logger && job", f"{PIPEFAIL}job | {FILTER} | logger && job"),
        ("job | grep -v done | grep -v done", f"{PIPEFAIL}job | {FILTER} | {FILTER}"),
        (f"{PIPEFAIL}job | grep -v done", f"{PIPEFAIL}job | {FILTER}"),
        ("date | grep -q Mon && job", "date | grep -q Mon || exit 0; job"),
        ("cd / && date | grep -q Mon && job", "cd / && { date | grep -q Mon || exit 0; } && job"),
    ],
)
def test_corrected_line_fails_only_if_the_job_fails(command: str, corrected: str) -> None:
    """It needs no further correction."""
    remedy = check_text("stdin", f"{GUARDED}{command}\n", (), HOST)[0].remedy
    assert remedy.endswith(f"write line 2 as: {EVERY}{corrected}")
    assert diagnose(GUARDED + corrected) == ""


@pytest.mark.parametrize("arguments", ["-- grep x log", '-c "grep x log"', "-c 'job | grep x'"])
def test_no_corrected_line_is_offered_where_an_edit_would_be_wrong(arguments: str) -> None:
    """There is no shell, the outer shell would expand $?, or pipefail cannot be switched on."""
    finding = check_text("stdin", f"{EVERY}leader once a {arguments}\n", (), HOST)[0]
    assert finding.remedy.startswith("write { grep")


def condition_remedy(text: str, host=HOST) -> str:
    """Return the advice for a crontab with one line of the form `TEST && job`."""
    findings = check_text("stdin", text + "\n", (), host)
    return next(finding.remedy for finding in findings if finding.code == "crontab-condition")


@pytest.mark.parametrize(
    ("text", "is_offered"),
    [
        (f"{GUARDED}{MONTH_END} && job", True),
        (f"{EVERY}leader once a -c '{MONTH_END} && job'", True),
        (f'LEADER_CATCH_UP=6h\n{GUARDED}LEADER_CATCH_UP="" {MONTH_END} && job', True),
        (f"LEADER_CATCH_UP=6h\n{GUARDED}{MONTH_END} && job", False),
        (f"{GUARDED}LEADER_CATCH_UP=6h {MONTH_END} && job", False),
        (f"{EVERY}leader once a --catch-up 6h -c '{MONTH_END} && job'", False),
        (f"{GUARDED}test -f /srv/ready && job", False),
    ],
)
def test_condition_before_the_guard_is_offered_for_a_date_without_catch_up(
    text: str, *, is_offered: bool
) -> None:
    """Each form comes with its drawback."""
    remedy = condition_remedy(text)
    assert ("TEST && leader once" in remedy) == ("no catch-up" in remedy) == is_offered
    assert "|| exit 0;" in remedy
    assert "ends the alert" in remedy


def test_condition_before_the_guard_keeps_the_name_and_settings() -> None:
    """`leader once` would ignore the variables. Here, cron also needs its full path."""
    settings = 'LEADER_SHELL=/bin/bash\nLEADER_ELECTION=batch\nLEADER_MAX_RUN="1 hour"\n'
    remedy = condition_remedy(f"{settings}{GUARDED}LEADER_JOB=a {MONTH_END} && job", BARE)
    place, form, _ = remedy.split("`")
    assert "SHELL=/bin/bash" in place
    assert form == f"TEST && {PROGRAM} once a --election batch --max-run '1 hour' -c 'JOB'"
    assert diagnose(EVERY + form.replace("TEST", MONTH_END), BARE) == ""
