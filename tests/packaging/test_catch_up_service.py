"""The packaged launcher starts a missed run from an ordinary user's crontab."""

import pytest

from tests.packaging.late_run import assert_missed_run_starts_late
from tests.packaging.machine import Machine

pytestmark = [
    pytest.mark.stage("process"),
    pytest.mark.xdist_group("packages-catch-up"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "cron"),
    pytest.mark.timeout(600),
]


def test_users_run_starts_late_as_that_user_after_the_majority_was_down(node: Machine) -> None:
    """The agent's user cannot remove the stamp that keeps the launcher from starting it again."""
    assert_missed_run_starts_late(node)
