"""The packaged guards log the streams that real cron, systemd and `leader job run` give them."""

import pytest

from tests.packaging.installed import lead
from tests.packaging.machine import Machine
from tests.support.polling import until

pytestmark = [
    pytest.mark.xdist_group("packages-logged-streams"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "cron", "curl"),
    pytest.mark.timeout(300),
]
READ_INVENTORY = "curl -sS --unix-socket /run/leader/leader.sock http://localhost/v1/inventory"
CRONTAB = """\
@reboot root leader once plain -- cat /run/text
@reboot root leader once dump -c 'echo data; echo warning >&2' | gzip >/run/dump.gz
SHELL=/usr/bin/leader-once
@reboot root LEADER_JOB=shell; echo out; echo err >&2
MAILTO=""
@reboot root LEADER_JOB=unmailed; echo out
"""


@pytest.fixture(scope="module", autouse=True)
def _logging_agent(node: Machine) -> None:
    lead(node, "[jobs]\nkeep_output = true\nlog_output = true\n")


def expect_log(node: Machine, job: str, text: str) -> None:
    """Wait until this is the logged output of the job's last run."""
    until(
        lambda: node.run(f"leader job logs {job} --run last").output == text, f"{job} logs {text[:20]!r}", 60
    )


@pytest.mark.needs("script")
def test_scheduled_and_manual_runs_are_logged_without_piped_data(node: Machine) -> None:
    """A manual run has one terminal, or two different destinations."""
    node.write("/run/text", "scheduled\n")
    node.write("/etc/cron.d/jobs", CRONTAB)
    node.do("systemd-run --unit=test-cron cron -f")
    expect_log(node, "plain", "scheduled\n")
    expect_log(node, "dump", "warning\n")
    expect_log(node, "shell", "out\nerr\n")
    expect_log(node, "unmailed", "out\n")
    until(lambda: "/etc/cron.d/jobs" in node.do(READ_INVENTORY), "the agent scans the crontab")
    for command in ("script -qec 'leader job run plain' /dev/null", "leader job run plain >/run/copy"):
        node.write("/run/text", f"{command}\n")
        node.do(command)
        expect_log(node, "plain", f"{command}\n")


def test_output_of_the_report_service_is_logged_whole(node: Machine) -> None:
    """The unit ends with the guard. Its output goes to the journal, as by default."""
    node.write("/usr/local/bin/report.sh", "#!/bin/sh\nseq 20000\n", 0o755)
    node.write("/etc/systemd/system/report.service.d/log.conf", "[Service]\nStandardOutput=journal\n")
    node.do("cp /usr/share/doc/leader/examples/systemd/report.service /etc/systemd/system")
    node.do("systemctl daemon-reload; systemctl start systemd-journald; systemctl start report")
    expect_log(node, "report", node.run("seq 20000").output)
    assert node.shown("report", "Result") == "success"
    until(lambda: node.succeeds("journalctl -o cat | grep -qx 100"), "the journal has the output too")
