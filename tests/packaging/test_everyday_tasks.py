"""The recipes of the page "Everyday tasks" and similar ones, as typed on a packaged node.

`virtual/test_everyday_tasks.py` has those that need several nodes or hours.
"""

import re

import pytest

from tests.packaging.bare import readme_script
from tests.packaging.installed import lead, wait_until_leader
from tests.packaging.machine import SHARED, Machine
from tests.packaging.manual_sections import script_of
from tests.packaging.quick_start_steps import RECEIVER
from tests.support.pages import GUIDE, REFERENCE, blocks
from tests.support.polling import until
from tests.support.quick_start import EXAMPLE_SERVER, LOCAL_SERVER

pytestmark = [
    pytest.mark.xdist_group("packages-everyday"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "cron", "apprise"),
    pytest.mark.timeout(500),
]
GUARD, RARELY = "SHELL=/usr/bin/leader-once\n", "0 0 29 2 *"


@pytest.fixture(scope="module", autouse=True)
def _leader(node: Machine) -> None:
    node.do("systemctl start cron")
    lead(node, "[jobs]\nkeep_output = true\nlog_output = true\n")


def write_program(node: Machine, name: str, commands: str) -> None:
    """Write a job's program."""
    node.write(f"/srv/{name}", f"#!/bin/sh\n{commands}\n", 0o755)


def wait_for_job(node: Machine, job: str) -> None:
    """Wait until the agent has found the job's line."""
    until(lambda: job in node.run("leader jobs").output.split(), "the job is listed", 60, poll_s=0.5)


def install_crontab(node: Machine, text: str, job: str) -> None:
    """Install root's crontab, in which the doctor must find no fault."""
    node.write("/run/crontab", text)
    assert "Nothing is wrong" in node.do("leader doctor --offline --crontab /run/crontab", "nobody")
    node.do("crontab /run/crontab")
    wait_for_job(node, job)


def test_new_line_is_deployed_tested_corrected_and_followed(node: Machine) -> None:
    """A file with a typo is not installed."""
    deploy, test = script_of("Deploying crontabs"), script_of("Testing a new line")
    for schedule in ("0 0 29 2", RARELY):
        node.write(f"{SHARED}/cron.d/app", f"{GUARD}{schedule} root LEADER_JOB=report /srv/report\n")
        assert node.succeeds(deploy) == node.succeeds("test -e /etc/cron.d/app") == (schedule == RARELY)
    wait_for_job(node, "report")
    assert node.run(test).code == 127
    write_program(node, "report", "echo 42 rows")
    assert "42 rows" in node.do(test)
    assert {"rows", "failed", "done"} <= set(node.do(script_of("Following a run")).split())


def test_alert_has_the_output_of_the_failed_job_and_its_recovery_has_none(node: Machine) -> None:
    """The command works in the agent's sandbox, and also for a notification without a job."""
    node.write("/run/receiver.py", RECEIVER)
    node.do("systemd-run --unit=receiver python3 -u /run/receiver.py")
    node.wait_for_log("receiver", "listening")
    node.do(script_of("Output in an alert").replace(EXAMPLE_SERVER, LOCAL_SERVER))
    node.do("leader config test-alert")
    assert node.run("leader once accounts -c 'echo no such table >&2; exit 3'").code == 3
    node.wait_for("leader", lambda: "no such table" in node.log("receiver"), "the alert arrives", 240)
    node.do("leader once accounts --gap 1ms -- true")
    node.wait_for("leader", lambda: "accounts has recovered" in node.log("receiver"), "it recovers", 240)
    assert "no such table" in node.do("leader job logs accounts")
    assert node.log("receiver").count("no such table") == 1


def test_migration_waits_for_runs_and_enables_only_the_jobs_that_it_disabled(node: Machine) -> None:
    """An `is-leader` line that claims is disabled too. One that only asks must be commented out first."""
    stop, start = map(readme_script, blocks("sh", "Stopping all jobs for a migration"))
    jobs = "".join(f"{RARELY} LEADER_JOB={job} true\n" for job in ("busy", "new", "retired"))
    claims, asks = "LEADER_JOB=plain leader is-leader && true", "true && leader is-leader && true"
    install_crontab(node, f"{RARELY} {claims}\n{RARELY} {asks}\n{GUARD}{jobs}", "retired")
    node.do("leader job disable retired")
    node.do("systemd-run leader once busy -c 'touch /run/busy; sleep 30; rm /run/busy'")
    until(lambda: node.succeeds("test -e /run/busy"), "a job runs")
    call_all = "for job in busy new retired; do leader once $job --gap 1ms -- echo $job; done"

    refused = node.run(stop, within_s=180)
    assert (refused.code, refused.stderr.split()[-1]) == (1, "/var/spool/cron/crontabs/root:2")
    assert not node.succeeds("test -e /run/busy")
    node.do("crontab -l | sed '2s/^/# /' | crontab -")
    until(lambda: node.succeeds(stop), "the agent has scanned the change", 60, poll_s=1)
    assert node.do(call_all) == ""
    assert node.succeeds("leader jobs | grep '^plain .* disabled'")
    node.do(start)
    assert node.succeeds("leader jobs | grep '^plain ' | grep -v disabled")
    assert node.do(call_all).split() == ["busy", "new"]


def test_redirections_store_what_the_manual_says(node: Machine) -> None:
    """Each command of the table fails once and succeeds once, with both streams in one pipe as under cron."""
    commands = re.findall(r"(?m)^\| `(leader once dump .*?)`", REFERENCE.read_text())
    node.write("/run/bin/pg_dump", "#!/bin/sh\necho data; echo error >&2; exit $CODE\n", 0o755)

    def stored(number: int, code: int) -> list[str]:
        job = f"dump-{number}-{code}"
        command = commands[number].replace("dump", job, 1)
        node.do(f"cd /run; (PATH=/run/bin:$PATH CODE={code} {command}) 2>&1 | cat")
        return node.run(f"leader job logs {job} {'' if code else '--run last'}").output.split()

    both, rows = ["data", "error"], range(len(commands))
    assert [stored(row, 1) for row in rows] == [both, ["error"], both, both, []]
    assert [stored(row, 0) for row in rows] == [both, ["error"], [], both, []]


def test_leader_that_loses_a_required_mount_stops_leading(node: Machine) -> None:
    """The command is from the checklist. The test machine needs /srv/shared, so another path is used."""
    (command,) = re.findall(r"`(leader .*required_mounts .*?)`", (GUIDE / "promises.md").read_text())
    node.do("mkdir /srv/data; mount -t tmpfs tmpfs /srv/data")
    node.do(command.replace(SHARED, "/srv/data"))
    wait_until_leader(node)
    node.do("umount /srv/data")
    until(lambda: node.run("leader is-leader").code == 1, "the node stops leading", 120, poll_s=1)
    node.do("mount -t tmpfs tmpfs /srv/data")
    wait_until_leader(node)
