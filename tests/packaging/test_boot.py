"""A node boots under real systemd, and something that its agent needs arrives late."""

import pytest

from leader.base.clock import now_ns
from leader.cli.start_retry import RETRY_TIMEOUT_NS
from tests.packaging.installed import FILE, PORTS, configure, installed, lead, term, wait_until_leader
from tests.support.polling import until

pytestmark = [
    pytest.mark.xdist_group("packages-boot"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "ip", "curl"),
    pytest.mark.timeout(300),
]
PASSWORD = "/etc/leader/password"
JOURNAL_SETTINGS = "/etc/systemd/system/leader.service.d/z-journal.conf"


@pytest.fixture
def node(deb):
    """Boot a machine whose Redis servers also start after a reboot."""
    with installed(deb) as booted:
        booted.do("systemctl add-wants multi-user.target " + " ".join(f"redis@{port}" for port in PORTS))
        yield booted


def assert_agent_is_retried(node, cause):
    """Wait until systemd has restarted the agent after exit code 75."""
    node.wait_for_log("leader", cause, count=2)
    until(lambda: node.shown("leader", "ExecMainStatus") == "75", "the agent has exited 75")


@pytest.mark.parametrize(
    ("host", "prefix"), [("10.0.0.11", "10.0.0.11/32"), ("[fd00::11]", "fd00::11/128")], ids=["IPv4", "IPv6"]
)
def test_node_leads_before_its_listen_address_exists_and_then_serves_it(node, host, prefix):
    """A reload keeps that address, but refuses to move to another one that the machine lacks."""
    configure(node, f'[api]\nlisten = "{host}:7380"\n')
    node.reboot()
    wait_until_leader(node)
    node.wait_for_log("leader", f"does not have the address {host.strip('[]')} yet")
    node.do("systemctl reload leader")
    node.wait_for_log("leader", "agent starts", count=2)

    probe = f"curl --fail --silent --noproxy '*' 'http://{host}:7380/leader'"
    node.do(f"ip address add {prefix} dev lo")
    until(lambda: node.succeeds(probe), "the port responds")

    node.do(f"sed -i s/11]*:7380/12{host[-1:].strip('1')}:7380/ {FILE}; systemctl reload leader")
    node.wait_for_log("leader", "not reloaded")
    assert node.succeeds(probe)
    assert node.shown("leader", "NRestarts") == "0"


def test_agent_starts_once_its_listen_name_resolves(node):
    """The machine has no name server, so the name arrives in /etc/hosts."""
    configure(node, '[api]\nlisten = "late.test:7380"\n')
    node.reboot()
    assert_agent_is_retried(node, "cannot listen at late.test:7380")
    node.do("echo 127.0.0.1 late.test >> /etc/hosts")
    wait_until_leader(node)


def test_agent_starts_once_its_password_file_is_written(node):
    """The file is first missing and then empty. `config check` calls both invalid."""
    configure(node, f'password_file = "{PASSWORD}"\n')
    node.reboot()
    assert_agent_is_retried(node, "No such file or directory")
    assert node.run("leader config check").code == 78
    node.do(f"umask 027; : > {PASSWORD}.new; chgrp leader {PASSWORD}.new; mv {PASSWORD}.new {PASSWORD}")
    assert_agent_is_retried(node, "must hold a password")

    for port in PORTS:
        node.do(f"redis-cli -p {port} config set requirepass example-secret")
    node.do(f"echo example-secret > {PASSWORD}")
    wait_until_leader(node)


def test_agent_starts_once_its_port_is_free(node):
    """Each process retries for some seconds, so that systemd does not load Python every second."""
    configure(node, f'[api]\nlisten = "127.0.0.1:{PORTS[0]}"\n')
    started_ns = now_ns()
    assert not node.succeeds("systemctl start leader")
    assert now_ns() - started_ns >= RETRY_TIMEOUT_NS
    assert_agent_is_retried(node, "Address already in use")
    node.do(f"systemctl stop redis@{PORTS[0]}")
    wait_until_leader(node)


@pytest.mark.parametrize(
    ("fault", "repair", "cause"),
    [("ro", "rw", "Read-only file system"), ("nr_inodes=1", "nr_inodes=1000", "No space left on device")],
    ids=["read-only", "full"],
)
def test_agent_starts_once_its_state_directory_is_writable(node, fault, repair, cause):
    """The directory is a file system of its own, which is repaired by a remount."""
    configure(node)
    owner = "uid=$(id -u leader),gid=$(id -g leader),mode=755"
    node.do(f"mkdir -p /var/lib/leader; mount -t tmpfs -o {owner},{fault} none /var/lib/leader")
    assert not node.succeeds("systemctl start leader")
    assert_agent_is_retried(node, cause)
    node.do(f"mount -o remount,{repair} /var/lib/leader")
    wait_until_leader(node)


def test_agent_replaces_the_directory_that_a_container_engine_made_for_its_socket(node):
    """Root creates it before the agent starts, as Docker does for a missing source of a bind mount."""
    lead(node)
    before = term(node)
    node.do("systemctl stop leader; mkdir /run/leader/leader.sock; systemctl start leader")
    wait_until_leader(node)
    node.wait_for_log("leader", "mount /run/leader instead")
    assert term(node) > before


def test_journal_has_the_priority_of_each_line(node):
    """The error that ends the agent has one too. The prefixes are no part of the messages."""
    node.write(JOURNAL_SETTINGS, "[Service]\nStandardOutput=journal\n")
    node.do("systemctl daemon-reload; systemctl start systemd-journald")
    lead(node)
    node.do(f"echo nonsense = 1 >> {FILE}")
    node.run("systemctl restart leader")

    def lines(priority):
        return node.do(f"journalctl --identifier leader --priority {priority}..{priority} --output cat")

    until(lambda: "quorum.nonsense" in lines("err"), "the journal has the error")
    assert lines("err").startswith("leader: ")
    assert "warning /etc/leader/leader.toml: quorum.instances" in lines("warning")
    assert lines("info").startswith("info    agent starts")
