"""Which files count as changeable by another user, or as unusable by the service."""

import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from leader.admin.setup.installation.environment import (
    PermissionChecker,
    UnsuitableEnvironmentError,
    _code_locations,
)

needs_root = pytest.mark.needs("root")
TREE = "chmod 755 .; mkdir -p top/env/lib safe; mkdir -m 1777 open; touch top/env/lib/a.py safe/b.py"


def check_after(change: str) -> list[str]:
    """Change a safe tree with a shell command, check top/env, and return the names of the unusable files."""
    with TemporaryDirectory(dir="/var/lib") as directory:  # all users can write to the usual place
        subprocess.run(["sh", "-ec", f"{TREE}; {change}"], cwd=directory, umask=0o022, check=True)
        checker = PermissionChecker()
        checker.check_tree(Path(directory, "top/env"))
        return sorted({path.name for path in checker.unreadable})


@needs_root
@pytest.mark.parametrize(
    ("change", "name"),
    [
        ("chown nobody top/env/lib/a.py", "a.py"),
        ("chgrp users top/env/lib; chmod g+w top/env/lib", "lib"),
        ("chmod o+w top", "top"),
        ("ln -s ../../safe top/env/link; chmod o+w safe/b.py", "b.py"),
        ("ln -s ../safe/b.py open/hop; ln -s ../../open/hop top/env/link", "open"),
        ("ln -s $PWD/open/missing/file top/env/link", "open"),
        ("mv top open; ln -s open/top top", "open"),
        ("install -m 666 /dev/null top/env/.lock; ln -s .lock top/env/module.py", ".lock"),
        ("mkdir -m 777 top/env/lib/__pycache__", "__pycache__"),
    ],
)
def test_path_that_another_user_can_replace_is_refused(change, name):
    """The error names the file or directory that allows it."""
    with pytest.raises(UnsuitableEnvironmentError, match=f"another user can change .*/{name} "):
        check_after(change)


@needs_root
@pytest.mark.parametrize(
    "change",
    [
        "install -m 666 /dev/null top/env/lib/.lock",
        "ln -s .. top/env/lib/up; ln -s loop top/env/loop; ln -s missing top/env/dangling",
        "ln -s ../../safe top/env/link; chown -h nobody top/env/link",
        "mkdir -m 700 top/env/lib/__pycache__; chmod 711 top",
    ],
)
def test_lock_files_harmless_links_and_private_bytecode_are_accepted(change):
    """A link's own owner cannot change it."""
    assert check_after(change) == []


@needs_root
@pytest.mark.parametrize(
    ("mode", "path"),
    [(750, "top"), (711, "top/env/lib"), (640, "top/env/lib/a.py"), (744, "top/env/lib/a.py")],
)
def test_file_that_others_cannot_enter_list_read_or_run_is_reported(mode, path):
    """The services' users have no group in common."""
    assert check_after(f"chmod {mode} {path}") == [Path(path).name]


def test_checked_files_include_the_shared_libraries_of_the_interpreter():
    """They are on no import path, but root runs their code too. The C library is the example."""
    names = [path.name for path in _code_locations(Path(sys.prefix))]
    assert any(name.startswith(("libc.so", "libc-", "ld-musl")) for name in names)
