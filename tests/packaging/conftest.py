"""Fixtures for the package tests. Each package is built once."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.packaging.built import package_to_test
from tests.packaging.installed import installed
from tests.packaging.machine import Machine


@pytest.fixture(scope="session")
def deb(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the Debian package."""
    return package_to_test("deb", tmp_path_factory)


@pytest.fixture(scope="session")
def rpm(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the RPM package."""
    return package_to_test("rpm", tmp_path_factory)


@pytest.fixture(scope="module")
def node(deb: Path) -> Iterator[Machine]:
    """Boot a machine with the package installed, shared by the module's tests."""
    with installed(deb) as booted:
        yield booted
