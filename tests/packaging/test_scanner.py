"""The packaged agent learns of users' crontabs through the sandboxed scanner."""

import json
from typing import Any

import pytest

from tests.packaging.installed import configure, installed, lead, wait_until_leader
from tests.packaging.machine import Machine
from tests.support.polling import until

pytestmark = [
    pytest.mark.stage("process"),
    pytest.mark.xdist_group("packages-scanner"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "cron", "curl"),
    pytest.mark.timeout(400),
]
SPOOL = "/var/spool/cron/crontabs"
SCAN_SOCKET = "/run/leader-scan.sock"
UNITS = "/etc/systemd/system"


def inventory(node: Machine) -> dict[str, Any]:
    """Return the node's cron status, merged with its inventory if it has one."""
    document = json.loads(
        node.do("curl -sS --unix-socket /run/leader/leader.sock http://localhost/v1/inventory")
    )
    (status,) = document["nodes"]
    return status | document["inventories"].get(status["inventory"], {})


def install_with_fixed_mtime(node: Machine, schedule: str) -> None:
    """Replace a crontab as a reproducible build does. Cron does not read it again."""
    node.do(f"echo '{schedule} root leader once app -- true' > /etc/app")
    node.do("chmod 644 /etc/app && touch -d 2000-01-01 /etc/app && mv /etc/app /etc/cron.d/app")


def test_scanner_reads_user_crontab_for_unprivileged_agent(node: Machine) -> None:
    """It also reports the versions of the files, from which the agent finds a change that cron overlooks.

    Without the scanner's socket the inventory is incomplete, and the doctor's remedy completes it.
    """
    lead(node, '[jobs]\nusers = ["daemon"]\n')
    assert until(lambda: inventory(node)["inventory"], "the first scan ends", 60)
    assert inventory(node)["scan_errors"] == [], node.log("leader*")
    node.do("systemd-run --unit=test-cron cron -f")
    node.do("echo '@daily leader once report -- true' | crontab -u daemon -")
    (line,) = until(lambda: inventory(node)["lines"], "the crontab is scanned", 60)
    assert (line["job"], line["file"], line["may_claim"]) == ("report", f"{SPOOL}/daemon", True)
    until(lambda: inventory(node)["cron_running"], "the agent sees that cron runs", 60)
    assert inventory(node)["findings"] == []
    assert not node.succeeds(f"cat {SPOOL}/daemon", "leader")
    assert node.do("stat -c %U:%a /run/leader-scan.sock").strip() == "leader:600"

    install_with_fixed_mtime(node, "@daily")
    node.do("systemctl restart test-cron && systemctl reload leader")
    until(lambda: len(inventory(node).get("lines", ())) == 2, "the second crontab is scanned", 60)
    assert inventory(node)["findings"] == []
    install_with_fixed_mtime(node, "@weekly")
    findings = until(lambda: inventory(node).get("findings"), "the overlooked change is found", 60)
    assert findings == [{"code": "crontab-not-reloaded", "file": "/etc/cron.d/app", "number": 0}]
    node.do("systemctl restart test-cron")
    until(lambda: inventory(node).get("findings") == [], "the restart of cron ends the finding", 60)

    node.do("systemctl stop leader-scan.socket && systemctl kill --kill-whom=main -s HUP leader")
    errors = until(lambda: inventory(node).get("scan_errors"), "the agent scans by itself", 60)
    assert errors == [{"code": "unreadable", "file": path, "number": 0} for path in (SCAN_SOCKET, SPOOL)]
    remedy = "systemctl start leader-scan.socket && systemctl reload leader"
    assert remedy in node.run("leader doctor --json").output
    node.do(remedy)
    until(lambda: inventory(node).get("complete"), "the inventory is complete again", 60)


def test_scanner_survives_many_restarts_and_its_failure_is_a_problem(deb, bytecode) -> None:
    """The socket restarts with the agent. The scanner then fails before the node's first complete scan."""
    with installed(deb, bytecode) as node:
        configure(node)
        node.write(f"{UNITS}/leader-scan.socket.d/limit.conf", "[Unit]\nStartLimitBurst=2\n")
        node.write(f"{UNITS}/leader-scan@.service.d/fail.conf", "[Service]\nExecStartPre=/bin/false\n")
        node.do("echo DefaultStartLimitIntervalSec=1h >> /etc/systemd/system.conf; systemctl daemon-reexec")
        node.do("for _ in 1 2 3 4; do systemctl restart leader; done")
        assert node.shown("leader-scan.socket", "ActiveState") == "active"

        wait_until_leader(node)
        until(lambda: "cannot reach the scanner" in node.run("leader health").output, "health warns", 60)
        node.do(f"rm {UNITS}/leader-scan@.service.d/fail.conf; systemctl daemon-reload")
        until(lambda: inventory(node).get("complete"), "the agent retries without a reload", 180)
        assert "scan" not in node.run("leader health").output
