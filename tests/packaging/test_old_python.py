"""Building and running the packages where `python3` is 3.9, as on RHEL 9 and Amazon Linux 2023."""

import os
import shutil
from pathlib import Path

import pytest

from tests.packaging.built import download_locked_wheels
from tests.packaging.installed import INSTALLER
from tests.packaging.machine import SHARED, machine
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
    """Plain `make deb rpm` in a fresh copy of the source finds python3.N, and both packages run a job."""
    python39 = find_python39()
    with machine() as node:
        ignored = shutil.ignore_patterns(".*", "build", "dist", "__pycache__")
        shutil.copytree(PROJECT, node.shared / "source", ignore=ignored)
        download_locked_wheels(node.shared / "wheels")
        node.do(f"ln -sf {python39} /usr/bin/python3; ip address add 10.0.0.11/32 dev lo")
        assert node.do("python3 -V").startswith("Python 3.9.")

        node.do(f"{MAKE} deb rpm", within_s=700)
        assert "python3 is Python 3.9, but leader needs 3.11" in node.run(f"{MAKE} deb PYTHON=python3").stderr

        for suffix, remove in ((".deb", "dpkg --purge"), (".rpm", "rpm --erase")):
            node.do(f"{INSTALLER[suffix]} {SHARED}/source/dist/*{suffix}")
            node.do("leader setup 10.0.0.11")
            until(lambda: node.succeeds("leader is-leader", user="nobody"), "the node leads")
            assert node.do("leader-once -c 'echo ran'") == "ran"
            node.do(f"{remove} leader")
