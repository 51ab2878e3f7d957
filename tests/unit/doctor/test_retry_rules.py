"""The doctor's findings for jobs with retries."""

import pytest

from tests.unit.doctor.crontab_cases import ONCE
from tests.unit.doctor.crontab_findings import diagnose

DAILY = "0 6 * * * "
RETRYING = "leader once a --retries 2 -c 'job'"
REDIRECT, TRUNCATES = "warning retry-redirect", "critical truncates"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"{DAILY}{RETRYING} > /srv/dump", f"{TRUNCATES}, {REDIRECT}"),
        (f"{DAILY}{RETRYING} | gzip > /srv/dump.gz", f"critical guard-ends, {REDIRECT}"),
        (f"{DAILY}echo input | {RETRYING}", REDIRECT),
        (f"{DAILY}(cd /srv; {RETRYING}) > dump", f"{TRUNCATES}, {REDIRECT}"),
        (f'{DAILY}sh -c "{RETRYING}" > /srv/dump', f"{TRUNCATES}, {REDIRECT}"),
        (f"{DAILY}{RETRYING} >> /var/log/job 2>&1", ""),
        (f"{DAILY}{RETRYING} >/dev/null 2>/var/log/job", "warning truncates"),
        (f"{DAILY}{RETRYING} 2>&1 | logger", ""),
        (f"{DAILY}leader once a --retries 2 -c 'job > /srv/dump'", ""),
        (f"{DAILY}leader once a -c 'job' > /srv/dump", TRUNCATES),
        (f"{ONCE}{DAILY}LEADER_RETRIES=2 job > /srv/dump", ""),
        (f"{DAILY}leader once a --retries 2 -- job", "critical refused"),
        (f"{ONCE}{DAILY}LEADER_RETRIES=many job", "critical refused"),
        (f"{ONCE}* * * * * LEADER_RETRIES=1 job", ""),
        (f"{ONCE}* * * * * LEADER_RETRIES=2 job", "warning retry-delay"),
        (f"{ONCE}{DAILY}LEADER_RETRY_DELAY=1m job", "warning setting-ignored"),
        (f"{ONCE}LEADER_RETRY_DELAY=1m\n{DAILY}job", ""),
        (f"{DAILY}leader once a --retry-delay 1m -c job", "warning setting-ignored"),
        (f"{DAILY}LEADER_RETRIES=2 leader once a -c job", "warning setting-ignored"),
        (f"{DAILY}leader once a --force -- job", "critical forced"),
    ],
)
def test_retry_setting_gets_expected_finding(text: str, expected: str) -> None:
    """Logs may be shared by all attempts; data may not."""
    assert diagnose(text) == expected
