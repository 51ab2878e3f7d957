"""Builds packages from the working tree, or finds prebuilt ones."""

import os
import sys
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.installed import build_once, run
from tests.support.node import PROJECT

VARIABLE = "LEADER_TEST_PACKAGES"
"""A folder of packages to test, such as those that are about to be published."""


def package_to_test(kind: str, factory: pytest.TempPathFactory) -> Path:
    """Return the package to test, building it at most once per test run."""
    folder = os.environ.get(VARIABLE) or build_once(factory, kind, partial(build, kind))
    (found,) = Path(folder).glob(f"*.{kind}")
    return found


def build(kind: str, directory: Path, *options: str) -> Path:
    """Build a package in that directory. It is uncompressed, which saves CPU time."""
    output = run(
        [sys.executable, "packaging/build.py", kind, f"--to={directory}", "--compression=none", *options]
    )
    return Path(output.strip().splitlines()[-1])


def download_locked_wheels(directory: Path, python: str = sys.executable, source: Path = PROJECT) -> None:
    """Download the locked wheels for a Python, since test machines have no package index."""
    locks = [f"--requirement=packaging/lock/{name}.txt" for name in ("build", "runtime")]
    pip = [sys.executable, "-m", "pip", "--python", python]
    run([*pip, "download", "--quiet", "--no-deps", "--dest", str(directory), *locks], source)
