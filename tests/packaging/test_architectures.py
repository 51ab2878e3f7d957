"""Inspect the packages for the other CPU architecture, without running them."""

import os
import re
import struct
import subprocess
from pathlib import Path

import pytest

from tests.packaging.built import build

pytestmark = [pytest.mark.needs("dpkg-deb", "rpm"), pytest.mark.timeout(600)]
OTHER = {"x86_64": ("arm64", "aarch64", 183), "aarch64": ("amd64", "x86_64", 62)}
"""The other architecture's identifiers in Debian, RPM and ELF. Source: elf(5), e_machine."""


def files_of(package: Path, folder: Path) -> dict[str, Path]:
    """Extract a Debian package, and return its files by architecture-independent path."""
    subprocess.run(["dpkg-deb", "--extract", str(package), str(folder)], check=True)
    found = (path for path in folder.rglob("*") if path.is_file() or path.is_symlink())
    found = (path for path in found if "licences" not in path.parts)  # named after their builds
    return {str(path.relative_to(folder)).replace("aarch64", "x86_64"): path for path in found}


def needed_libraries(files: dict[str, Path]) -> set[str]:
    """Return the shared libraries that these files link to. The machines prove only those of our own."""
    compiled = [path for path in files.values() if ".so" in path.suffixes]
    sections = subprocess.check_output(["readelf", "--dynamic", *compiled], text=True)
    return set(re.findall(r"NEEDED.*\[(.*)]", sections))


def test_cross_built_package_has_same_files_for_target_architecture(deb: Path, tmp_path: Path) -> None:
    """The file lists match, and every compiled module is built for the target architecture."""
    debian, red_hat, machine = OTHER[os.uname().machine]
    other = build("deb", tmp_path, "--arch", debian)
    query = ["dpkg-deb", "--field", str(other), "Architecture"]
    assert subprocess.run(query, check=True, capture_output=True).stdout.decode().strip() == debian
    ours, theirs = files_of(deb, tmp_path / "ours"), files_of(other, tmp_path / "theirs")
    assert ours.keys() == theirs.keys()
    compiled = [path for path in theirs.values() if ".so" in path.suffixes or path.name == "python3.15"]
    assert compiled
    assert {struct.unpack_from("<H", path.read_bytes(), 18)[0] for path in compiled} == {machine}

    assert needed_libraries(theirs) <= needed_libraries(ours) | {"ld-linux-aarch64.so.1", "libz.so.1"}

    package = build("rpm", tmp_path, "--arch", debian)
    query = ["rpm", "--query", "--package", "--queryformat", "%{ARCH}", str(package)]
    assert subprocess.run(query, check=True, capture_output=True).stdout.decode() == red_hat
