"""The RPM, tested with `rpm` on Debian because no RPM distribution is available."""

import subprocess
from pathlib import Path

import pytest

from tests.packaging.installed import installed, lead, term, wait_until_leader
from tests.packaging.machine import SHARED
from tests.packaging.pythons import PYTHONS

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "rpm", "systemctl", "unshare", "nsenter", "redis-server"),
    pytest.mark.timeout(300),
]


def query(rpm: Path, *options: str) -> str:
    """Query the package file."""
    command = ["rpm", "--query", "--package", *options, str(rpm)]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def test_rpm_has_valid_digests_and_dependencies(rpm: Path) -> None:
    """It requires any one of the supported Pythons."""
    subprocess.run(["rpm", "--checksig", "--nosignature", str(rpm)], check=True, capture_output=True)
    pythons = " or ".join(f"/usr/bin/python{version}" for version in PYTHONS)
    assert f"({pythons})" in query(rpm, "--requires").splitlines()
    files = query(rpm, "--list").splitlines()
    assert {
        "/usr/bin/leader",
        "/usr/bin/leader-once",
        "/etc/leader",
        "/usr/lib/systemd/system/leader.service",
    } <= set(files)
    assert query(rpm, "--configfiles").split() == [
        "/etc/cron.d/leader-catch-up",
        "/etc/needrestart/conf.d/leader.conf",
        "/etc/needrestart/restart.d/leader.service",
    ]


def test_rpm_is_installed_upgraded_while_leading_and_erased(rpm: Path) -> None:
    """Its scriptlets create the user, keep leadership on upgrade, and keep the configuration on erase."""
    with installed(rpm) as booted:
        assert booted.do("id -un leader; id -gn leader") == "leader\nleader"
        assert booted.do("systemd-analyze --man=no verify leader.service") == ""
        assert booted.succeeds("test -x /etc/needrestart/restart.d/leader.service")
        lead(booted)
        before = term(booted)
        booted.do(f"rpm --upgrade --force --nodeps {SHARED}/leader.rpm")
        booted.wait_for_log("leader", "agent starts", count=2)
        wait_until_leader(booted)
        assert term(booted) == before
        booted.do("rpm --erase leader")
        booted.wait_for_log("leader", "cause=released")
        assert booted.do("ls /etc/leader") == "leader.toml"
        assert not booted.succeeds(
            "test -e /usr/lib/leader -o -e /usr/bin/leader -o -e /etc/cron.d/leader-catch-up"
        )
