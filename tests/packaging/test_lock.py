"""The lock files agree with pyproject.toml and with the package. After a change, run `make lock`."""

import re
import tomllib
from importlib.metadata import distributions, version
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name

from packaging.version import Version
from tests.e2e.installed import PROJECT, run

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
    """Every declared requirement is locked at a version that it allows. No older one is allowed or tested."""
    versions = locked_versions(lock)
    for requirement in map(Requirement, REQUIREMENTS[lock]):
        locked = versions[canonicalize_name(requirement.name)]
        (lowest,) = (each.version for each in requirement.specifier if each.operator == ">=")
        assert locked in requirement.specifier, requirement
        assert Version(lowest) == Version(locked), requirement


@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
def test_interpreter_is_locked_by_build_and_checksum_at_the_required_version(machine: str) -> None:
    """The lock file has no URL."""
    lines = (PROJECT / f"packaging/lock/python-{machine}.txt").read_text().splitlines()
    matches = [re.fullmatch(r"(\w+)==([\d.]+)=\w+\[sha256=[0-9a-f]{64}]", line) for line in lines]
    assert all(matches), lines
    assert dict(match.groups() for match in matches)["python"] in SpecifierSet(
        PYPROJECT["project"]["requires-python"]
    )


@pytest.mark.needs("dpkg-deb")
def test_package_has_exactly_the_required_dependencies(deb: Path, tmp_path: Path) -> None:
    """Following the requirements reaches all locked packages, and no others."""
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
        environments = [{"extra": extra} for extra in ("", *requirement.extras)]
        pending += [
            child
            for child in map(Requirement, installed[name].requires or ())
            if not child.marker or any(map(child.marker.evaluate, environments))
        ]
    assert required == locked_versions("runtime")
    assert installed.keys() == {"leader", *required}


@pytest.mark.parametrize(("name", "parts"), [("redis", 1), ("textual", 1), ("typer", 2)])
def test_upper_bound_excludes_the_next_incompatible_release(name: str, parts: int) -> None:
    """The tests run with the newest allowed version. Before 1.0, each minor release may be incompatible."""
    (requirement,) = (each for each in map(Requirement, REQUIREMENTS["runtime"]) if each.name == name)
    *same, last = Version(version(name)).release[:parts]
    assert ".".join(map(str, (*same, last + 1))) not in requirement.specifier
