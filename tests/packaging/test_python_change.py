"""One package runs on every supported Python, and follows when dpkg or dnf replaces that."""

import shutil
from itertools import pairwise
from pathlib import Path

import pytest

from tests.packaging.installed import installed, lead, term, wait_until_leader
from tests.packaging.machine import SHARED, Machine, machine
from tests.packaging.pythons import PYTHONS, REPOSITORY, build_link_rpm, copy_python, install_python_deb

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "ip", "dpkg", "redis-server"),
    pytest.mark.timeout(900),
]
INSTALL_TIMEOUT_S = 200
DEPENDENCIES = "/bin/sh, glibc = 2.28, cronie, grep, openssl, procps-ng, shadow-utils, util-linux"
DNF = f"HOME=/root dnf --assumeyes --nogpgcheck --releasever=9 --repofrompath=test,{REPOSITORY}"


def assert_runs_on(node: Machine, version: str, expected_term: int) -> None:
    """Assert that the agent has kept its term on this Python, and that a job runs with its bytecode."""
    tag, pid = f"cpython-{version.replace('.', '')}", node.shown("leader", "MainPID")
    has_extensions = f"grep -q hiredis.{tag} /proc/{pid}/maps && grep -q msgspec/_core.{tag} /proc/{pid}/maps"
    node.wait_for("leader", lambda: node.succeeds(has_extensions), f"the agent runs on {version}")
    wait_until_leader(node)
    assert term(node) == expected_term
    bytecode = node.do("cd /usr/lib/leader/dist-packages/leader/admin/demo/__pycache__; ls __init__.*")
    assert bytecode == f"__init__.{tag}.pyc"
    assert node.do(f"leader-once -c 'LEADER_JOB={tag} echo ran' 2>&1") == "ran"
    assert tag in node.do("leader job runs")
    assert "Traceback" not in node.log("leader") + node.run("leader doctor").stderr


def test_deb_keeps_leading_while_each_python_replaces_the_previous(deb: Path) -> None:
    """Only the triggers act: the package is neither reinstalled nor reconfigured."""
    with installed(deb) as node:
        lead(node)
        before = term(node)
        for old, new in pairwise(PYTHONS):
            install_python_deb(node, new)
            # The host's other packages need its Python. Later removals must pass dpkg's check.
            host_packages = f"--force-depends python{old}-minimal" if old == PYTHONS[0] else ""
            node.do(f"dpkg --remove {host_packages} python{old}", within_s=INSTALL_TIMEOUT_S)
            assert_runs_on(node, new, before)
        assert "leader depends on python" in node.run(f"dpkg --remove python{PYTHONS[-1]}").stderr


@pytest.mark.needs("dnf", "createrepo_c", "rpmbuild")
def test_dnf_installs_the_rpm_swaps_its_python_and_removes_it(rpm: Path) -> None:
    """The repository has stand-ins for Red Hat's packages. dnf prefers Valkey."""
    with machine() as node:
        # dnf keeps its Python, but under a name that the package does not use.
        node.do("mv /usr/bin/python3.11 /usr/bin/platform-python; ln -sf platform-python /usr/bin/python3")
        build_link_rpm(node, "base", provides=DEPENDENCIES)
        for server in ("redis", "valkey"):
            build_link_rpm(node, server)
        shutil.copy(rpm, node.shared)
        install = f"createrepo_c {REPOSITORY} && {DNF} --refresh install {SHARED}/{rpm.name}"
        assert "nothing provides (/usr/bin/python3.11 or" in node.run(install).stderr

        for version in ("3.12", "3.14"):
            build_link_rpm(node, f"python{version}", copy_python(node, version))
        node.do(install, within_s=INSTALL_TIMEOUT_S)
        packages = node.do("HOME=/root rpm --query --all --queryformat '%{NAME} '").split()
        assert sorted(packages) == ["base", "leader", "python3.12", "valkey"]
        node.do("ip address add 10.0.0.11/32 dev lo; leader setup 10.0.0.11")
        wait_until_leader(node)
        before = term(node)

        # The first change is a removal alone, and the second an installation alone.
        node.do(f"{DNF} install python3.14 && {DNF} remove python3.12", within_s=INSTALL_TIMEOUT_S)
        assert_runs_on(node, "3.14", before)
        node.do(f"{DNF} install python3.12", within_s=INSTALL_TIMEOUT_S)
        assert_runs_on(node, "3.12", before)

        assert "leader: " not in node.do(f"{DNF} remove leader python3.12 python3.14 2>&1")
        assert not node.succeeds("test -e /usr/lib/leader || systemctl is-active leader leader-redis")
        assert node.succeeds("test -e /etc/leader/leader.toml")
