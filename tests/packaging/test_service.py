"""The agent as a systemd service, with real systemd as PID 1 of an isolated machine."""

import re

import pytest

from tests.packaging.installed import FILE, PORTS, configure, election_status, lead, term, wait_until_leader
from tests.packaging.machine import Machine
from tests.support.pages import all_pages_text
from tests.support.polling import until

pytestmark = [
    pytest.mark.xdist_group("packages-service"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server"),
    pytest.mark.timeout(300),
]
PASSWORD = "/etc/leader/password"
DROP_INS = "/usr/share/doc/leader/examples/systemd"


def main_pid(node: Machine) -> int:
    """Return the agent's PID in the machine's PID namespace."""
    return int(node.shown("leader", "MainPID"))


def drop_in(node: Machine, text: str) -> None:
    """Override service settings until the next call, also for later tests."""
    node.write("/etc/systemd/system/leader.service.d/test.conf", f"[Service]\n{text}\n")
    node.do("systemctl daemon-reload")


def test_units_pass_systemd_analyze_verify(node: Machine) -> None:
    """The programs that the units refer to are installed first."""
    units = "leader.service leader-redis.service leader-contend@default.service leader-held@default.service"
    examples = "health-check.timer health-check.service report.timer report.service"
    examples += " worker.service bound-worker.service"
    node.do(f"cd {DROP_INS}; cp {examples} /etc/systemd/system/")
    for name in ("health-check.py", "report.sh", "worker"):
        node.write(f"/usr/local/bin/{name}", "#!/bin/sh\nexec sleep infinity\n", 0o755)
    checked = node.run(f"systemd-analyze --man=no verify {units} {examples}")
    assert (checked.code, checked.output, checked.stderr) == (0, "", "")


def test_service_exposure_score_matches_guide(node: Machine) -> None:
    """The score, from 0 to 10, comes from `systemd-analyze security`."""
    measured = node.do("systemd-analyze security --offline=yes /lib/systemd/system/leader.service")
    (exposure,) = re.findall(r"Overall exposure level for leader.service: (\S+)", measured)
    assert f"rates the service {exposure} of 10" in " ".join(all_pages_text().split())


def test_service_without_config_is_enabled_but_does_not_start(node: Machine) -> None:
    """An unmet start condition leaves the unit inactive, not failed."""
    node.do(f"systemctl stop leader; rm -f {FILE}; systemctl start leader")
    assert node.do("systemctl is-enabled leader") == "enabled"
    assert (node.shown("leader", "ActiveState"), node.shown("leader", "ConditionResult")) == (
        "inactive",
        "no",
    )


def test_service_with_invalid_config_fails_without_restart(node: Machine) -> None:
    """The agent logs the error and exits with status 78, which systemd does not retry."""
    node.stop_and_clear_log("leader")
    configure(node, "nonsense = 1\n")
    assert node.run("systemctl start leader").code != 0
    until(lambda: node.shown("leader", "ActiveState") == "failed", "the service has failed")
    assert (node.shown("leader", "ExecMainStatus"), node.shown("leader", "NRestarts")) == ("78", "0")
    node.wait_for_log("leader", "quorum.nonsense")
    node.do("systemctl reset-failed leader")


@pytest.mark.needs("cron")
def test_failing_agent_does_not_block_cron(node: Machine) -> None:
    """Cron is ordered after the agent, but starts even if the agent keeps crashing."""
    configure(node)
    drop_in(node, "ExecStartPre=/bin/false")
    node.write("/etc/systemd/system/boot.target", "[Unit]\nWants=leader.service cron.service\n")
    node.do(
        "rm -rf /etc/crontab /etc/cron.d/* /var/spool/cron/crontabs/*; systemctl start --no-block boot.target"
    )
    try:
        assert "leader.service" in node.shown("cron", "After").split()
        until(lambda: node.succeeds("systemctl is-active cron"), "cron starts")
    finally:
        node.do("systemctl stop leader cron")
        drop_in(node, "")


def test_started_service_is_ready_when_its_socket_answers(node: Machine) -> None:
    """With Type=notify, `systemctl start` waits for the socket. The status text names node and cluster."""
    configure(node)
    node.do("systemctl stop leader; systemctl start leader; leader status --json --timeout 10s")
    assert node.shown("leader", "StatusText") == "node machine of cluster test"
    wait_until_leader(node)


def test_killed_agent_restarts_and_keeps_its_term(node: Machine) -> None:
    """It resumes its lease from the state in the runtime directory."""
    lead(node)
    before, process = term(node), main_pid(node)
    node.do("systemctl kill --kill-whom=main --signal=KILL leader")
    until(lambda: main_pid(node) not in {0, process}, "the agent has a new PID")
    wait_until_leader(node)
    assert term(node) == before


def test_hung_agent_is_restarted_by_systemd_watchdog(node: Machine) -> None:
    """SIGSTOP stops the agent's watchdog notifications."""
    drop_in(node, "WatchdogSec=3s")
    lead(node)
    process = main_pid(node)
    # Not `kill PID`: between restarts the PID is 0, which would stop the test's own process group.
    node.do("systemctl kill --kill-whom=main --signal=STOP leader")
    until(lambda: main_pid(node) not in {0, process}, "the agent has a new PID")
    wait_until_leader(node)
    assert node.shown("leader", "NRestarts") != "0"
    drop_in(node, "")


def test_reload_keeps_process_and_leadership(node: Machine) -> None:
    """The agent re-executes itself and keeps its lease."""
    node.stop_and_clear_log("leader")
    lead(node)
    before, process = term(node), main_pid(node)
    configure(node, "[fitness]\nmax_load_per_cpu = 1000.0\n")
    node.do("systemctl reload leader")
    node.wait_for_log("leader", "agent starts", count=2)
    until(lambda: node.shown("leader", "ActiveState") == "active", "the reload has finished")
    wait_until_leader(node)
    assert (term(node), main_pid(node)) == (before, process)


def test_reload_with_invalid_config_fails_and_agent_keeps_leading(node: Machine) -> None:
    """`systemctl reload` reports the failure, and the term does not change."""
    lead(node)
    before = term(node)
    configure(node, "nonsense = 1\n")
    assert node.run("systemctl reload leader").code != 0
    assert node.shown("leader", "ActiveState") == "active"
    assert term(node) == before


def test_runtime_directory_survives_service_stop(node: Machine) -> None:
    """It stores the state of held leases (rule R5). A stop hands over leadership."""
    lead(node)
    node.do("systemctl stop leader")
    assert node.shown("leader", "ExecMainStatus") == "0"
    assert node.succeeds("test -d /run/leader -a -e /run/leader/lock")


def test_only_root_and_group_members_can_pause_node(node: Machine) -> None:
    """The agent checks the socket peer's user. Other users may still read the status."""
    lead(node)
    node.do("leader pause; leader resume")
    assert node.succeeds("leader status", user="nobody")
    refused = node.run("leader pause", user="nobody")
    assert refused.code == 1
    assert "usermod -aG leader nobody" in refused.stderr
    node.do("usermod --append --groups leader games")
    node.do("leader pause; leader resume", user="games")


def test_socket_group_requires_agent_membership(node: Machine) -> None:
    """The group gets access only if the agent's user is a member. Otherwise the agent logs the cause."""
    configure(node, '[api]\ngroup = "news"\nsocket_mode = "0660"\n')
    node.stop_and_clear_log("leader")
    node.do("systemctl start leader")
    node.wait_for_log("leader", "stays closed to the group news")
    assert not node.succeeds("leader status", user="news")
    drop_in(node, "SupplementaryGroups=news")
    node.stop_and_clear_log("leader")
    node.do("systemctl start leader")
    node.wait_for_log("leader", "agent starts")  # the warning would precede this line
    assert "stays closed" not in node.log("leader")
    node.do("leader status", user="news")
    drop_in(node, "")


def test_fitness_checks_see_whole_machine_from_sandbox(node: Machine) -> None:
    """They see load, memory, other users' processes, and mounts added after the agent started."""
    more = """
[fitness]
interval = "1s"
rise = 1
fall = 1
max_load_per_cpu = 1000.0
max_memory = "99%"
min_free_disk = { "/var/lib" = "0%", "/home" = "0%" }
required_processes = ["redis-server"]
required_mounts = ["/mnt"]
"""
    configure(node, more)
    node.do("systemctl restart leader")
    status = "leader status default --timeout 10s"
    until(lambda: "/mnt" in node.do(status), "the status reports the missing mount")
    assert "redis-server" not in node.do(status)
    node.do("mount -t tmpfs tmpfs /mnt")
    until(lambda: node.succeeds("leader is-leader"), "the node is fit and leads")
    node.do("umount /mnt")
    until(lambda: not node.succeeds("leader is-leader"), "the node is unfit again")


def test_password_comes_from_a_file_that_only_root_can_read(node: Machine) -> None:
    """A drop-in passes it as a systemd credential. The configuration does not name the file."""
    set_password = (
        "for port in "
        + " ".join(map(str, PORTS))
        + "; do redis-cli -p $port {} config set requirepass '{}'; done"
    )
    drop_in_dir = "/etc/systemd/system/leader.service.d"
    node.do(set_password.format("", "open-sesame"))
    node.write(PASSWORD, "open-sesame\n", 0o600)
    node.do(f"mkdir -p {drop_in_dir}; cp {DROP_INS}/password.conf {drop_in_dir}")
    try:
        lead(node)
        assert not node.succeeds(f"cat {PASSWORD}", user="leader")
        node.do("systemctl stop leader")  # the log is complete only after the exit
        assert "open-sesame" not in node.log("leader")
    finally:
        node.do(
            set_password.format("-a open-sesame", "")
            + f"; rm {PASSWORD} {drop_in_dir}/password.conf; systemctl daemon-reload"
        )


def test_any_user_can_run_is_leader_with_cron_path(node: Machine) -> None:
    """The socket is open to all users, and `leader` is in cron's default PATH."""
    lead(node)
    node.do("PATH=/usr/bin:/bin leader is-leader", user="nobody")
    assert election_status(node)["leader"] == "machine"
