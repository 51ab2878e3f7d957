"""The example Ansible role builds the quick start's cluster, or a node for existing Redis servers."""

import json
import re
import shutil
import subprocess
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.packaging.bare import PACKAGE, bare_machines, readme_script, token_of
from tests.packaging.installed import FILE, PORTS, start_servers, term
from tests.packaging.machine import SHARED, Machine, machine
from tests.packaging.quick_start_steps import RUN_TIMEOUT_S, run_minutes, start_cron
from tests.packaging.ssh_cluster import enable_ssh
from tests.support.node import PROJECT, ProcessResult
from tests.support.pages import blocks
from tests.support.polling import until

LONG_S = 240
"""A playbook run needs seconds of CPU time, which can take minutes on a busy machine."""
pytestmark = [
    pytest.mark.needs("root", "ansible-playbook", "ansible-lint", "nsenter", "redis-server", "systemctl"),
    pytest.mark.timeout(3 * LONG_S),
]
ROLE = PROJECT / "examples" / "ansible"
FILES = [
    "ansible/site.yml",
    "ansible/hosts.yml",
    "ansible/roles/leader/defaults/main.yml",
    "ansible/roles/leader/handlers/main.yml",
    "ansible/roles/leader/tasks/check_crontabs.yml",
    "ansible/roles/leader/tasks/main.yml",
    "ansible/roles/leader/tasks/setup.yml",
    "ansible/roles/leader/templates/leader.toml.j2",
]
HOST = "web1"
INVENTORY = f"nodes:\n  hosts:\n    {HOST}:\n"
VARIABLES = {
    "leader_package": f"{SHARED}/leader.deb",
    "leader_instances": [f"redis://127.0.0.1:{port}" for port in PORTS],
    "ansible_python_interpreter": "/usr/bin/python3",
}


@dataclass(frozen=True)
class Target:
    """A machine that the playbook is run on."""

    machine: Machine

    def run_playbook(self, **overrides: object) -> ProcessResult:
        """Run the playbook with these variables."""
        self.machine.write("/root/said.json", json.dumps(VARIABLES | overrides))
        line = "HOME=/root ansible-playbook -i hosts.yml -c local -e @/root/said.json site.yml"
        return self.machine.run(f"cd {SHARED}/ansible; {line}", within_s=LONG_S)

    def play(self, **overrides: object) -> int:
        """Run the playbook, which must succeed, and return the number of changed tasks from its recap."""
        result = self.run_playbook(**overrides)
        assert result.code == 0, result
        (changed,) = re.findall(rf"^{HOST} .* changed=(\d+) ", result.output, re.MULTILINE)
        return int(changed)


@pytest.fixture
def target(deb: Path) -> Iterator[Target]:
    """A machine with three servers, and without leader."""
    with machine() as booted:
        shutil.copytree(ROLE, booted.shared / "ansible")
        (booted.shared / "ansible/hosts.yml").write_text(INVENTORY)
        shutil.copy(deb, booted.shared / "leader.deb")
        start_servers(booted)
        yield Target(booted)


def test_role_installs_node_and_keeps_leadership_on_config_change(target: Target) -> None:
    """A second run only writes the changed configuration and reloads the agent."""
    assert target.play() >= 4
    assert target.machine.do("leader is-leader --verbose").startswith(f"{HOST} leads")
    before = term(target.machine)
    assert target.play(leader_elections={"default": 50, "reports": 100}) == 2
    until(
        lambda: target.machine.succeeds("leader is-leader reports"),
        "the agent has reloaded its configuration",
    )
    assert term(target.machine) == before
    assert target.machine.do("systemctl is-enabled leader") == "enabled"


def test_role_renames_a_cluster_while_another_node_still_leads_the_old_one(target: Target) -> None:
    """The play updates one node at a time, so a failure here would never let the other node follow."""
    target.play()
    node = "LEADER_NODE=other LEADER_RUNTIME_DIR=/run/other LEADER_STATE_DIR=/var/lib/other"
    target.machine.do(f"systemd-run --unit other env {node} leader agent --config {FILE}")
    until(lambda: " other" in target.machine.run("leader status").output, "the other node has joined")
    assert target.play(leader_cluster="shop") == 2
    until(
        lambda: "former cluster still runs" in target.machine.run("leader health").output, "it stands aside"
    )
    assert target.play(leader_cluster="shop") == 0  # the first wait may have reached the old agent
    target.machine.do("systemctl stop other; leader wait --timeout 60s")


def test_role_undoes_neither_config_set_nor_a_quorum_change(target: Target) -> None:
    """It stops until its variables have the new values."""

    def assert_refused(message: str, **overrides: object) -> None:
        before = target.machine.do(f"cat {FILE}")
        result = target.run_playbook(**overrides)
        assert (result.code > 0, message in result.output) == (True, True), result
        assert target.machine.do(f"cat {FILE}") == before

    target.play(leader_lease="3s")
    assert "may overwrite" in target.machine.do("leader config set jobs.users nobody")
    assert_refused("would remove jobs.users", leader_lease="3s")
    target.machine.do("leader config set elections.reports.priority 200")
    assert_refused("elections.reports.priority", leader_lease="3s", leader_users=["nobody"])
    target.machine.do("leader config unset elections.reports")
    assert "may overwrite" in target.machine.do("leader quorum --lease 4s", within_s=LONG_S)
    assert_refused("leader quorum --lease 4s", leader_lease="3s", leader_users=["nobody"])
    command = 'echo "🔔 $LEADER_SUMMARY"'
    target.play(
        leader_lease="4s",
        leader_generation=3,
        leader_users=["nobody"],
        leader_on_trouble=[command],
        leader_extra_config="[fitness]\nrise = 3",
    )
    written = tomllib.loads(target.machine.do(f"cat {FILE}"))
    assert written["jobs"] == {"users": ["nobody"], "on_trouble": [command]}
    assert written["fitness"] == {"rise": 3}
    assert not target.machine.succeeds(f"cat {FILE}", user="nobody")
    target.machine.do("leader config test-alert")


def test_role_keeps_the_nodes_log_output_unless_its_variable_is_set(target: Target) -> None:
    """It adds no such key by itself, because version 0.5 would reject it."""

    def value_after_play(**overrides: object) -> bool | None:
        target.play(leader_keep_output=True, **overrides)
        return tomllib.loads(target.machine.do(f"cat {FILE}"))["jobs"].get("log_output")

    assert value_after_play() is None
    target.machine.do("leader config set jobs.log_output true")
    assert value_after_play() is True
    assert value_after_play(leader_log_output=False) is False


def test_role_repairs_a_broken_crontab_and_installs_none_unless_all_pass(target: Target) -> None:
    """The files are checked against the new configuration, which permits their user."""
    good = "SHELL=/usr/bin/leader-once\n0 3 * * * nobody LEADER_JOB=report true"
    typo = good.replace("* * *", "* *")
    target.play()
    target.machine.write("/etc/cron.d/app", f"{typo}\n")
    until(lambda: "/etc/cron.d/app" in target.machine.run("leader health").output, "the fault is reported")
    target.play(leader_crontabs={"app": good}, leader_users=["nobody"])
    assert target.machine.do("cat /etc/cron.d/app") == good

    before = node_state(target.machine)
    for crontabs, code in (
        ({"app": typo}, "crontab-schedule"),
        ({"app": f"{good} new", "unguarded": "0 3 * * * /srv/job now"}, "crontab-user-missing"),
        ({"app.cron": good}, "crontab-ignored-name"),
    ):
        result = target.run_playbook(leader_crontabs=crontabs, leader_users=["nobody", "daemon"])
        assert (result.code > 0, code in result.output) == (True, True), result
        assert node_state(target.machine) == before
    assert target.machine.do("find /tmp -name cron.d") == ""


def test_role_creates_a_single_server_cluster_with_its_lease(target: Target) -> None:
    """Such a cluster may elect a leader before the lease is replaced. An invalid lease creates nothing."""
    target.machine.do("ip address add 10.0.0.11/32 dev lo")
    cluster = {"leader_instances": [], "leader_addresses": ["10.0.0.11"]}
    assert "soon" in target.run_playbook(**cluster, leader_lease="soon").output
    assert not target.machine.succeeds(f"test -e {FILE}")
    target.play(**cluster, leader_lease="4s")
    assert tomllib.loads(target.machine.do(f"cat {FILE}"))["quorum"]["lease"] == "4s"


def play_manual(controller: Machine, options: str = "") -> tuple[str, list[int]]:
    """Run the manual's commands, and return their output and each host's number of changed tasks."""
    _, commands = blocks("sh", "Ansible")
    # The test's sshd has no SFTP.
    settings = (
        "export HOME=/root ANSIBLE_SSH_TRANSFER_METHOD=piped ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3"
    )
    output = controller.do(
        readme_script(f"{settings}\n{commands.strip()} {options} 2>&1"), within_s=3 * LONG_S
    )
    return output, [int(count) for count in re.findall(r"^web\d +: .* changed=(\d+) ", output, re.MULTILINE)]


def node_state(node: Machine) -> str:
    """Return what a restart, a reload or a rewritten file would change."""
    return node.do(
        "systemctl show --property=MainPID,ExecReload leader leader-redis;"
        "stat --format '%n %i %z' /etc/leader/* /etc/cron.d/*"
    )


@pytest.mark.needs("apprise", "cron", "ip", "openssl", "ssh", "sshd", "sudo", "unshare")
@pytest.mark.timeout(8 * LONG_S)
def test_role_builds_the_quick_start_cluster_and_second_run_changes_nothing(deb: Path) -> None:
    """No secret is logged. If the first machine is replaced, it joins instead of creating another cluster."""
    with bare_machines(deb) as nodes:
        first, _, controller = nodes
        enable_ssh(nodes)
        shutil.copytree(ROLE, controller.shared / "examples/ansible")
        copy, _ = blocks("sh", "Ansible")
        controller.do(readme_script(f"export HOME=/root; mkdir dist; mv {PACKAGE} dist\n{copy}"))
        # No alert may be sent to the example's server.
        controller.do("sed -i s/ntfy.example.org/127.0.0.1/ /root/cluster/hosts.yml")
        controller.do("echo '    leader_lease: 8s' >> /root/cluster/hosts.yml")
        for node in nodes:
            start_cron(node)

        log, changed = play_manual(controller, "-vvv --diff")
        assert len(changed) == len(nodes), log
        assert not re.search(r"eN[o-r][\w-]{200}|PRIVATE KEY", log)
        assert re.match(r"eN[o-r][\w-]{200}", token_of(first))
        assert first.do("cat /etc/leader/password") not in log

        assert all(node.succeeds(f"grep -x 'log_output = true' {FILE}") for node in nodes)
        assert {tomllib.loads(node.do(f"cat {FILE}"))["quorum"]["lease"] for node in nodes} == {"8s"}

        before = [node_state(node) for node in nodes]
        assert play_manual(controller)[1] == [0, 0, 0]
        assert [node_state(node) for node in nodes] == before
        until(lambda: run_minutes(nodes), "cron starts the job", RUN_TIMEOUT_S, poll_s=0.5)
        assert len(run_minutes(nodes)) == len(set(run_minutes(nodes)))

        with pytest.raises(AssertionError, match="Set leader_cluster to prod"):
            play_manual(controller, "--limit web1 -e leader_cluster=staging")

        first.do("dpkg --purge leader; rm /etc/cron.d/report", within_s=LONG_S)
        play_manual(controller, "--limit web1")
        assert len({node.do("cat /etc/leader/password") for node in nodes}) == 1
        until(lambda: " instances=3;" in first.run("leader health").output, "all servers vote")


def test_role_passes_ansible_lint() -> None:
    """The production profile enables the strictest rules."""
    command = ["ansible-lint", "--offline", "--profile", "production"]
    done = subprocess.run(command, cwd=ROLE, check=False, timeout=LONG_S, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("path", FILES)
def test_role_contains_exactly_the_listed_files(path: str) -> None:
    """Every listed file exists, and the role has no others besides its README."""
    assert (PROJECT / "examples" / path).is_file()
    assert len(FILES) == sum(1 for file in ROLE.rglob("*") if file.is_file() and file.name != "README.md")
