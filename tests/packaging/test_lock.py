"""The lock files agree with pyproject.toml and with the package. After a change, run `make lock`."""

import re
import tomllib
from importlib.metadata import distributions, version
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from packaging.version import Version
from tests.e2e.installed import PROJECT, run
from tests.packaging.pythons import PYTHONS

PYPROJECT = tomllib.loads((PROJECT / "pyproject.toml").read_text())
REQUIREMENTS = {
    "runtime": PYPROJECT["project"]["dependencies"],
    "build": PYPROJECT["build-system"]["requires"],
}


def locked_versions(lock: str) -> dict[str, str]:
    """Parse a lock file, allowing only exact versions with hashes: no index address, URL or marker."""
    versions = {}
    for line in (PROJECT / f"packaging/lock/{lock}.txt").read_text().replace("\\\n", "").splitlines():
        match = re.fullmatch(r"([a-z0-9-]+)==([\w.]+)( +--hash=sha256:[0-9a-f]{64})+", line)
        assert match, line
        versions[match[1]] = match[2]
    return versions


@pytest.mark.parametrize("lock", REQUIREMENTS)
def test_lock_satisfies_pyproject(lock: str) -> None:
    """Every declared requirement is locked at a version that it allows."""
    versions = locked_versions(lock)
    for requirement in map(Requirement, REQUIREMENTS[lock]):
        assert versions[canonicalize_name(requirement.name)] in requirement.specifier, requirement


@pytest.mark.needs("dpkg-deb")
def test_package_has_exactly_the_required_dependencies(deb: Path, tmp_path: Path) -> None:
    """Following the requirements on every supported Python reaches all locked packages, and no others."""
    run(["dpkg-deb", "--extract", str(deb), str(tmp_path)])
    paths = [str(tmp_path / "usr/lib/leader/dist-packages")]
    installed = {canonicalize_name(package.name): package for package in distributions(path=paths)}
    required = {}
    pending = [Requirement(text) for text in REQUIREMENTS["runtime"]]
    while pending:
        requirement = pending.pop()
        name = canonicalize_name(requirement.name)
        required[name] = installed[name].version
        assert required[name] in requirement.specifier, requirement
        environments = [
            {"extra": extra, "python_version": python, "python_full_version": f"{python}.0"}
            for extra in ("", *requirement.extras)
            for python in PYTHONS
        ]
        pending += [
            child
            for child in map(Requirement, installed[name].requires or ())
            if not child.marker or any(map(child.marker.evaluate, environments))
        ]
    assert required == locked_versions("runtime")
    assert installed.keys() == {"leader", *required}


@pytest.mark.parametrize(("name", "parts"), [("psutil", 1), ("redis", 1), ("textual", 1), ("typer", 2)])
def test_upper_bound_excludes_the_next_incompatible_release(name: str, parts: int) -> None:
    """The tests run with the newest allowed version. Before 1.0, each minor release may be incompatible."""
    (requirement,) = (each for each in map(Requirement, REQUIREMENTS["runtime"]) if each.name == name)
    *same, last = Version(version(name)).release[:parts]
    assert ".".join(map(str, (*same, last + 1))) not in requirement.specifier
