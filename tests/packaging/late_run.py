"""A missed run and its late start, on a machine with real cron and three servers."""

import json
import re
import time

from leader.base.clock import wall_ms
from tests.packaging.installed import PORTS, lead
from tests.packaging.machine import SHARED, Machine
from tests.support.polling import until

AGENT_UNIT = f"""[Service]
Environment=LD_PRELOAD={SHARED}/clock_shim.so CHAOS_CLOCK={SHARED}/clock
"""
FINGERPRINT = re.compile(r'"[0-9a-f]{16,}"')
"""A line in the agent's records."""
NOTICE_S = 90
"""The leader must have recorded the line a minute before it is due (rule R12). The rest is for its scan."""
MAJORITY = " ".join(f"redis@{port}" for port in PORTS[1:])
STAMP = "/var/lib/leader-catch-up/backup:default"


def install_hourly_job(node: Machine, earliest_in_s: int) -> None:
    """Install the user's crontab, with a job that is due at the first minute from then on."""
    minute = time.gmtime(wall_ms() // 1000 + earliest_in_s + 59).tm_min
    node.write(
        "/run/crontab",
        f"SHELL=/usr/bin/leader-once\n{minute} * * * * "
        "LEADER_JOB=backup LEADER_CATCH_UP=30m; id -un >> runs; echo disk full; exit 3\n",
    )
    node.do("crontab -u app /run/crontab")


def owed_lines(node: Machine) -> set[str]:
    """Return the fingerprints of the catch-up lines that the leader has recorded."""
    text = node.do(f"redis-cli -p {PORTS[0]} --raw HGET leader:test:records owed-lines/default")
    return set(json.loads(text)["lines"]) if text else set()


def assert_missed_run_starts_late(node: Machine) -> None:
    """Assert that a user's run starts late after an outage, with a stamp that the agent cannot remove."""
    node.do("useradd -m app; systemd-run --unit=test-cron cron -f")
    install_hourly_job(node, earliest_in_s=1800)
    lead(node, '[jobs]\nusers = ["app"]\nkeep_output = true\nlog_output = true\n')
    until(lambda: node.succeeds("grep -q backup /var/lib/leader/starts-test.json"), "the job is known", 60)
    until(
        lambda: node.succeeds("leader status --safeguards | grep -E '^catch-up +on'"), "the safeguard is on"
    )
    findings = json.loads(node.run("leader doctor --json").output)["findings"]
    assert [finding for finding in findings if "catch-up" in json.dumps(finding)] == []

    # The real time is chosen last, so that a slow setup cannot overrun it.
    placeholder = until(lambda: owed_lines(node), "the leader records the first line")
    install_hourly_job(node, earliest_in_s=NOTICE_S)
    until(lambda: owed_lines(node) - placeholder, "the leader records the line", 60)
    node.do(f"systemctl stop {MAJORITY}")
    misses = "/var/lib/leader/unconfirmed-misses.json"
    until(lambda: node.succeeds(f"grep -q backup {misses}"), "the scheduled call ends", 240, poll_s=1)
    node.do(f"systemctl start {MAJORITY}")

    def has_failed() -> bool:
        return node.succeeds(f"test -e {STAMP} && leader job logs backup | grep -q 'disk full'")

    until(has_failed, "the late run fails", 180, poll_s=1)
    until(lambda: "disk full" in node.run("leader job logs backup --run last", "app").output, "it is logged")
    assert node.do("cat /home/app/runs") == "app"
    assert not node.succeeds(f"rm -f {STAMP}", "leader")
    assert node.succeeds(f"test -e {STAMP}")
