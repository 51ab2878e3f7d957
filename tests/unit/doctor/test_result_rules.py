"""Shell idioms that make a good run count as failed."""

import pytest

from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST
from tests.unit.doctor.test_crontab_pitfalls import GUARDED, diagnose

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
        ("job | grep -v done | logger", f"{PIPEFAIL}job | {FILTER} | logger"),
        ("job | grep -v done | grep -v done", f"{PIPEFAIL}job | {FILTER} | {FILTER}"),
        (f"{PIPEFAIL}job | grep -v done", f"{PIPEFAIL}job | {FILTER}"),
        ("date | grep -q Mon && job", "date | grep -q Mon || exit 0; job"),
        ("cd / && date | grep -q Mon && job", "cd / && { date | grep -q Mon || exit 0; } && job"),
    ],
)
def test_corrected_line_fails_only_if_the_job_fails(command: str, corrected: str) -> None:
    """It needs no further correction."""
    remedy = check_text("stdin", f"{GUARDED}{command}\n", (), HOST)[0].remedy
    assert remedy == f"write line 2 as: {EVERY}{corrected}"
    assert diagnose(GUARDED + corrected) == ""


@pytest.mark.parametrize("arguments", ["-- grep x log", '-c "grep x log"', "-c 'job | grep x'"])
def test_no_corrected_line_is_offered_where_an_edit_would_be_wrong(arguments: str) -> None:
    """There is no shell, the outer shell would expand $?, or pipefail cannot be switched on."""
    finding = check_text("stdin", f"{EVERY}leader once a {arguments}\n", (), HOST)[0]
    assert finding.remedy.startswith("write { grep")
