"""Fixtures for the package tests. Each package is built once."""

import os
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.installed import build_once
from tests.packaging.built import download_locked_wheels, package_to_test
from tests.packaging.debian import debian_root
from tests.packaging.installed import BYTECODE, installed, save_bytecode
from tests.packaging.machine import Machine
from tests.support.node import PROJECT
from tests.support.requirements import skip_for


@pytest.fixture(scope="session")
def deb(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the Debian package."""
    return package_to_test("deb", tmp_path_factory)


@pytest.fixture(scope="session")
def bytecode(deb: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return an archive of the bytecode that installing the Debian package compiles."""
    return build_once(tmp_path_factory, "bytecode", partial(save_bytecode, deb)) / BYTECODE


@pytest.fixture(scope="session")
def rpm(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the RPM package."""
    return package_to_test("rpm", tmp_path_factory)


@pytest.fixture(scope="session")
def wheels(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory with the wheels that an installation from the source needs."""
    return build_once(tmp_path_factory, "wheels", download_locked_wheels)


@pytest.fixture(scope="session")
def debian13_root() -> Path:
    """Return the Debian 13 root directory, which tests must not modify."""
    return debian_root(13)


@pytest.fixture(scope="session")
def podman_root() -> Path:
    """Return the root directory with Podman, which tests must not modify."""
    root = Path(os.environ.get("LEADER_TEST_PODMAN_DIR") or PROJECT / "build/podman")
    if not (root / "usr/bin/podman").exists():
        skip_for(".ci/podman")
    return root


@pytest.fixture(scope="module")
def node(deb: Path, bytecode: Path) -> Iterator[Machine]:
    """Boot a machine with the package installed, shared by the module's tests."""
    with installed(deb, bytecode) as booted:
        yield booted
