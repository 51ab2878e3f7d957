"""The package as users get it: a wheel, installed in a clean virtual environment."""

import fcntl
import os
import subprocess
import sys
import venv
from collections.abc import Callable
from pathlib import Path

import pytest

PROJECT = Path(__file__).resolve().parents[2]


def build_once(factory: pytest.TempPathFactory, name: str, make: Callable[[Path], object]) -> Path:
    """Return a directory that is built once per test run and shared by all workers."""
    base = factory.getbasetemp()
    folder = (base.parent if "PYTEST_XDIST_WORKER" in os.environ else base) / name
    with folder.with_suffix(".lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not lock.seek(0, os.SEEK_END):
            make(folder)
            lock.write("made\n")
    return folder


def installed(factory: pytest.TempPathFactory) -> Path:
    """Return the bin directory of the shared environment, which tests must not modify."""
    return build_once(factory, "installed", install) / "env/bin"


def install(directory: Path, project: Path = PROJECT) -> Path:
    """Install the package without dependencies in a clean environment, and return its bin directory.

    `leader is-leader` needs no dependencies, and an offline machine cannot download them.
    """
    wheel = build_wheel(directory / "wheel", project)
    venv.create(directory / "env", with_pip=False, symlinks=True)
    programs = directory / "env" / "bin"
    pip = [sys.executable, "-m", "pip", "--python", str(programs / "python"), "--disable-pip-version-check"]
    run([*pip, "install", "--quiet", "--no-deps", "--no-index", str(wheel)])
    return programs


def build_wheel(directory: Path, project: Path = PROJECT) -> Path:
    """Build a wheel of the project, and return its path."""
    build = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", str(directory)]
    run(build, project)
    (wheel,) = directory.glob("*.whl")
    return wheel


def run(command: list[str], project: Path = PROJECT) -> str:
    """Run a build step in the project directory, and return its output.

    Only the test's timeout applies: a build is CPU-bound, so its duration depends on the other workers.
    It gets its own session, since Linux divides the CPU among sessions, and all workers are in pytest's.
    """
    done = subprocess.run(
        command, cwd=project, capture_output=True, text=True, check=False, start_new_session=True
    )
    assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
    return done.stdout
