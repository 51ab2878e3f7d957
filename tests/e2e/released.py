"""The released versions, installed from the project's own history."""

import subprocess
import sys
import sysconfig
import tarfile
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e.installed import install
from tests.support.node import PROJECT

RELEASES = ("7558f05", "c08ba84")


@dataclass(frozen=True, slots=True)
class Release:
    """A release's source tree and the bin directory of its installation."""

    source: Path
    programs: Path

    @property
    def command(self) -> tuple[str, ...]:
        """The release's `leader` command."""
        return (str(self.programs / "leader"),)

    @property
    def python(self) -> str:
        """The path of the environment's interpreter."""
        return str(self.programs / "python")

    @property
    def library(self) -> Path:
        """The environment's site-packages directory."""
        version = f"python{sys.version_info.major}.{sys.version_info.minor}"
        return self.programs.parent / "lib" / version / "site-packages"


def install_release(directory: Path, commit: str) -> Release:
    """Install a release from git history, reusing the test environment's dependencies."""
    archive, source = directory / "source.tar", directory / "source"
    command = ["git", "archive", "--output", str(archive), commit]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)
    if done.returncode:
        pytest.skip(f"needs the history down to {commit} (git fetch --unshallow): {done.stderr.strip()}")
    with tarfile.open(archive) as packed:
        packed.extractall(source, filter="data")
    release = Release(source, install(directory / "installed", source))
    (release.library / "dependencies.pth").write_text(sysconfig.get_path("purelib"))
    return release
