"""The RPM, tested with `rpm` on Debian because no RPM distribution is available."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.packaging.dnf import DEPENDENCIES, REPOSITORY, build_link_rpm
from tests.packaging.installed import installed, lead, term, wait_until_leader
from tests.packaging.machine import SHARED, machine

pytestmark = [
    pytest.mark.needs("root", "rpm", "systemctl", "unshare", "nsenter", "redis-server"),
    pytest.mark.timeout(300),
]
DNF = f"HOME=/root dnf --assumeyes --nogpgcheck --releasever=9 --repofrompath=test,{REPOSITORY}"


def query(rpm: Path, *options: str) -> str:
    """Query the package file."""
    command = ["rpm", "--query", "--package", *options, str(rpm)]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def test_rpm_has_valid_digests_and_dependencies(rpm: Path) -> None:
    """It requires no Python."""
    subprocess.run(["rpm", "--checksig", "--nosignature", str(rpm)], check=True, capture_output=True)
    assert "python" not in query(rpm, "--requires")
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


@pytest.mark.needs("dnf", "createrepo_c", "rpmbuild", "ip")
def test_dnf_installs_the_rpm_with_valkey_and_removes_it(rpm: Path) -> None:
    """The repository has stand-ins for Red Hat's packages, among them both servers, but no Python."""
    with machine() as node:
        build_link_rpm(node, "base", provides=DEPENDENCIES)
        for server in ("redis", "valkey"):
            build_link_rpm(node, server)
        shutil.copy(rpm, node.shared)
        node.do(f"createrepo_c {REPOSITORY} && {DNF} install {SHARED}/{rpm.name}", within_s=200)
        packages = node.do("HOME=/root rpm --query --all --queryformat '%{NAME} '").split()
        assert sorted(packages) == ["base", "leader", "valkey"]
        assert node.do("HOME=/root rpm --verify leader") == ""
        node.do("ip address add 10.0.0.11/32 dev lo; leader setup 10.0.0.11")
        wait_until_leader(node)
        assert node.do("leader-once -c 'echo ran' 2>&1") == "ran"

        assert "leader: " not in node.do(f"{DNF} remove leader 2>&1")
        assert not node.succeeds("test -e /usr/lib/leader || systemctl is-active leader leader-redis")
        assert node.succeeds("test -e /etc/leader/leader.toml")
