"""A rolling upgrade from the previous release's package, under real systemd and cron."""

import time
from pathlib import Path

import pytest

from leader import __version__
from leader.base.clock import wall_ms
from tests.e2e.released import PREVIOUS_VERSION
from tests.packaging.bare import ADDRESSES, bare_machines, join, readme_script, token_of
from tests.packaging.installed import FILE, term
from tests.packaging.machine import SHARED, Machine
from tests.packaging.quick_start_steps import start_cron, wait_until_healthy
from tests.packaging.released import released_package
from tests.packaging.ssh_cluster import minutely_job
from tests.support.polling import until
from tests.support.quick_start import INSTALL_PACKAGE

pytestmark = [
    pytest.mark.needs("root", "cron", "git", "ip", "nsenter", "openssl", "redis-check-rdb", "systemctl"),
    pytest.mark.timeout(1500),
]
ALERTS = "/var/lib/leader/alerts"
SETTINGS = f"""
sed -i 's/^lease = "5s"/lease = "15s"/' {FILE}
leader config set jobs.on_trouble 'echo "$LEADER_TEXT" >> {ALERTS}'
systemctl restart leader leader-redis
"""
"""With setup's lease, a stall of the machine during the reload could end the term."""
UPGRADE_SECOND = 55
"""Cron then calls the guards while dpkg replaces the files."""
QUIET_S = 240
"""The schedule check reports a run 2 minutes after it was due, and the alert may be held back for 80 s."""


def interpreter_of_agent(node: Machine) -> str:
    """Return the program that the agent's process runs."""
    return node.do(f"readlink /proc/{node.shown('leader', 'MainPID')}/exe")


def upgrade(node: Machine, deb: Path) -> None:
    """Install the new package around a full minute, and check that the same process changes its Python."""
    pid = node.shown("leader", "MainPID")
    assert PREVIOUS_VERSION in node.do("leader --version")
    assert "/usr/bin/python3." in interpreter_of_agent(node)
    deb.copy(node.shared / "new.deb")
    until(lambda: wall_ms() // 1000 % 60 == UPGRADE_SECOND, "a minute is about to begin", 130)
    assert "leader: " not in node.do(f"apt install --yes {SHARED}/new.deb 2>&1", within_s=300)
    node.wait_for_log("leader", f"version={__version__}")
    assert interpreter_of_agent(node).endswith("/usr/lib/leader/base/bin/python")
    assert node.shown("leader", "MainPID") == pid


def test_upgrade_keeps_the_term_loses_no_run_and_sends_no_alert(deb: Path, tmp_path_factory) -> None:
    """The followers go first. Cron mails nothing either."""
    with bare_machines(released_package(deb, tmp_path_factory)) as nodes:
        for node in nodes:
            start_cron(node)
            node.do(readme_script(INSTALL_PACKAGE), within_s=300)
        nodes[0].do(f"set -e; leader setup {' '.join(ADDRESSES[:3])}{SETTINGS}", within_s=300)
        for node in nodes[1:]:
            join(node, token_of(nodes[0]))
        for node in nodes:
            wait_until_healthy(node)
        nodes.sort(key=lambda node: node.succeeds("leader is-leader"))

        def messages() -> str:
            return "".join(node.run(f"cat {ALERTS} /var/tmp/mail").output for node in nodes)

        with (
            minutely_job(nodes, "plain", "leader is-leader &&"),
            minutely_job(nodes, "once", "leader once once --"),
        ):
            before = term(nodes[-1])
            for node in nodes:
                upgrade(node, deb)
            time.sleep(QUIET_S)
        assert messages() == ""
        assert (term(nodes[-1]), nodes[-1].succeeds("leader is-leader")) == (before, True)
        for node in nodes:
            wait_until_healthy(node)

        nodes[0].do("leader config test-alert")
        until(messages, "an alert would have arrived")
