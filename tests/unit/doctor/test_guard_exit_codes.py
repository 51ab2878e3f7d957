"""A `$?` after a guard excuses only the lines that tell a follower from the leader with it."""

import pytest

from tests.unit.doctor.crontab_findings import diagnose

DAILY = "0 6 * * * "


@pytest.mark.parametrize(
    "line",
    [
        "leader is-leader && job; curl https://m/$?",
        'leader is-leader && job; code=$?; curl "https://m/$code"; exit $code',
        "leader is-leader && job || curl https://m/$?",
        "leader is-leader && job; [ $? = 0 ] || curl https://m/fail",
        'leader is-leader && job; if test "$?" -ne 0; then curl https://m/fail; fi',
        "leader is-leader && job; cleanup; [ $? = 3 ] && echo failed",
        "leader once a -- job; curl https://m/$?",
    ],
)
def test_report_that_followers_send_too_is_critical(line):
    """They would send the guard's exit code as the job's."""
    assert diagnose(DAILY + line) == "critical guard-ends"


@pytest.mark.parametrize(
    "line",
    [
        "leader is-leader && { job; curl https://m/$?; }",
        "leader is-leader && job; [ $? -eq 0 ] && curl https://m/ok",
        "leader is-leader && job; [ $? -gt 1 ] && curl https://m/fail",
        "leader is-leader && job; code=$?; case $code in 0) curl https://m/ok;; esac",
        "leader is-leader; echo $? > /run/role",
        "leader is-leader; code=$?; [ $code = 0 ] && job",
        "leader is-leader; if [ $? = 0 ]; then job; else echo standby; fi",
        "leader is-leader; [ $? != 0 ] && exit; job",
        "leader once a -- job; [ $? = 0 ] || curl https://m/fail",
    ],
)
def test_line_that_tells_followers_apart_is_accepted(line):
    """Recording the answer of the check alone is meant for every node."""
    assert diagnose(DAILY + line) == ""
