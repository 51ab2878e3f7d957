"""The packaged launcher starts a missed run from an ordinary user's crontab."""

import time

import pytest

from leader.base.clock import wall_ms
from tests.packaging.installed import PORTS, lead
from tests.packaging.machine import Machine
from tests.support.polling import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.xdist_group("packages-catch-up"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "cron"),
    pytest.mark.timeout(600),
]
NOTICE_S = 75
"""The agent must have known the line for 45 s when it is due, or it cannot vouch for that run."""
MAJORITY = " ".join(f"redis@{port}" for port in PORTS[1:])


def test_users_run_starts_late_as_that_user_after_the_majority_was_down(node: Machine) -> None:
    """The agent's user cannot remove the stamp that keeps the launcher from starting it again."""
    due_s = (wall_ms() // 1000 + NOTICE_S + 59) // 60 * 60
    node.do("useradd -m app")
    node.write(
        "/run/crontab",
        f"SHELL=/usr/bin/leader-once\n{time.gmtime(due_s).tm_min} * * * * "
        "LEADER_JOB=backup LEADER_CATCH_UP=30m; id -un >> runs; echo disk full; exit 3\n",
    )
    node.do("crontab -u app /run/crontab; systemd-run --unit=test-cron cron -f")
    lead(node, '[jobs]\nusers = ["app"]\nkeep_output = true\n')
    until(lambda: node.succeeds("grep -q backup /var/lib/leader/starts-test.json"), "the line is known", 60)
    assert node.succeeds("leader status --safeguards | grep -E '^catch-up +on'")
    node.do(f"systemctl stop {MAJORITY}")
    until(
        lambda: node.succeeds("test -e /var/lib/leader/unconfirmed-misses.json"),
        "the call ends",
        240,
        poll_s=1,
    )
    node.do(f"systemctl start {MAJORITY}")
    until(
        lambda: "disk full" in node.run("leader job logs backup").output, "the late run fails", 180, poll_s=1
    )
    assert node.do("cat /home/app/runs") == "app"
    assert node.run("rm /var/lib/leader-catch-up/backup:default", "leader").code != 0
    assert node.succeeds("test -e /var/lib/leader-catch-up/backup:default")
