"""The finding that no cron daemon is running."""

from dataclasses import replace

import pytest

from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST


@pytest.mark.parametrize(
    ("command", "is_stopped", "is_reported"),
    [
        ("leader once a -- job", True, True),
        ("leader once a -- job", False, False),
        ("leader jobs", True, False),
    ],
)
def test_stopped_cron_is_reported_only_for_a_crontab_with_guarded_lines(command, is_stopped, is_reported):
    """No other line depends on the leader's cron."""
    findings = check_text("stdin", f"{EVERY}{command}\n", (), replace(HOST, is_cron_stopped=is_stopped))
    assert ("crontab-no-cron" in {finding.code for finding in findings}) == is_reported
