"""The packages of the previous release, made from the project's history."""

import shutil
import sys
from pathlib import Path

import pytest

from tests.e2e.installed import build_once, run
from tests.e2e.released import extract_release


def released_package(current: Path, factory: pytest.TempPathFactory) -> Path:
    """Return the previous release's package, of the same kind as the `current` one.

    It is built once per test run, with that release's own build script.
    """
    kind = current.suffix.removeprefix(".")

    def build(shared: Path) -> None:
        directory = factory.mktemp("released")
        source, output = extract_release(directory), directory / "packages"
        run([sys.executable, "packaging/build.py", kind, "--to", str(output), "--compression=none"], source)
        (built,) = output.glob(f"*.{kind}")
        shared.mkdir()
        shutil.move(built, shared)

    (package,) = build_once(factory, f"released-{kind}", build).iterdir()
    return package
