"""Building and running the packages where `python3` is 3.9, as on RHEL 9 and Amazon Linux 2023."""

import os
import shutil
from pathlib import Path

import pytest

from tests.packaging.built import download_locked_wheels
from tests.packaging.installed import INSTALLER, installed
from tests.packaging.machine import SHARED, machine
from tests.packaging.pythons import PYTHONS
from tests.support.node import PROJECT
from tests.support.polling import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "make", "rpmbuild", "redis-server"),
    pytest.mark.timeout(900),
]
MAKE = f"cd {SHARED}/source; PIP_NO_INDEX=1 PIP_FIND_LINKS={SHARED}/wheels make"


def find_python39() -> Path:
    """Return the system's or pyenv's Python 3.9."""
    pyenv = Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv"))
    found = [*Path("/usr/bin").glob("python3.9"), *pyenv.glob("versions/3.9.*/bin/python3.9")]
    if not found:
        pytest.skip("needs Python 3.9 in /usr/bin or in pyenv")
    return found[0]


def test_packages_build_and_run_with_a_versioned_interpreter() -> None:
    """Both the build and the installation find python3.N, and `PYTHON=` is still accepted."""
    python39 = find_python39()
    with machine() as node:
        ignored = shutil.ignore_patterns(".*", "build", "dist", "__pycache__")
        shutil.copytree(PROJECT, node.shared / "source", ignore=ignored)
        for version in PYTHONS:
            download_locked_wheels(node.shared / "wheels", version)
        node.do(f"ln -sf {python39} /usr/bin/python3; ip address add 10.0.0.11/32 dev lo")
        assert node.do("python3 -V").startswith("Python 3.9.")

        node.do(f"{MAKE} deb && {MAKE} rpm PYTHON=python3", within_s=700)

        for suffix, remove in ((".deb", "dpkg --purge"), (".rpm", "rpm --erase")):
            node.do(f"{INSTALLER[suffix]} {SHARED}/source/dist/*{suffix}")
            node.do("leader setup 10.0.0.11")
            until(lambda: node.succeeds("leader is-leader", user="nobody"), "the node leads")
            assert node.do("leader-once -c 'echo ran'") == "ran"
            node.do(f"{remove} leader")


def test_unsupported_python_is_refused_with_the_supported_versions(deb: Path) -> None:
    """No guard exits 1, which would mean that another node leads. Reinstalling finds python3.N again."""
    reinstall = f"dpkg --install {SHARED}/leader.deb"
    with installed(deb) as node:
        node.do(f"ln -sf {find_python39()} /usr/bin/python3")
        for command, code in (
            ("leader is-leader", 3),
            ("leader health --ready", 1),
            ("leader once a -- true", 75),
            ("leader-once -c true", 75),
        ):
            result = node.run(command)
            assert result.code == code
            assert result.stderr.startswith(
                "leader: this package does not run on Python 3.9: install Python 3.11"
            )

        node.do("mv /usr/bin/python3.11 /root")
        result = node.run(reinstall)
        assert result.code != 0
        assert "no supported Python is installed" in result.stderr

        node.do(f"mv /root/python3.11 /usr/bin && {reinstall} && leader --version")
