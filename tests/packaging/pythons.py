"""Other Pythons for test machines, and small packages that install them in /usr/bin."""

import shutil

from tests.packaging.machine import SHARED, Machine
from tests.support.node import PROJECT
from tests.support.requirements import skip_for

PYTHONS = ("3.11", "3.12", "3.13", "3.14", "3.15")
CONTROL = """\
Package: python{version}
Version: 1
Architecture: all
Maintainer: nobody
Description: a link to an interpreter
"""
SPEC = """\
Name: {name}
Version: 7
Release: 1
Summary: A stand-in
License: MIT
BuildArch: noarch
AutoReqProv: no
Provides: {provides}
%description
%install
mkdir -p %{{buildroot}}/usr/bin
ln -s {target} %{{buildroot}}/usr/bin/{name}
%files
/usr/bin/{name}
"""
REPOSITORY = "/srv/repository"


def copy_python(node: Machine, version: str) -> str:
    """Copy a Python to where all users of the machine can run it, and return its path there."""
    source = PROJECT / f"build/pythons/python{version}"
    if not source.exists():
        skip_for(".ci/pythons")
    for part in ("bin", "lib"):
        shutil.copytree(source / part, node.shared / source.name / part, symlinks=True)
    # A distribution's Python has its standard library there.
    node.do(f"ln -s {SHARED}/{source.name}/lib/{source.name} /usr/lib/")
    return f"{SHARED}/{source.name}/bin/{source.name}"


def install_python_deb(node: Machine, version: str) -> None:
    """Install /usr/bin/python3.N through dpkg."""
    tree = f"/srv/python{version}"
    node.write(f"{tree}/DEBIAN/control", CONTROL.format(version=version))
    node.do(f"mkdir -p {tree}/usr/bin; ln -s {copy_python(node, version)} {tree}/usr/bin")
    node.do(f"dpkg-deb --build {tree} && dpkg --install {tree}.deb", within_s=180)


def build_link_rpm(node: Machine, name: str, target: str = "true", provides: str = "") -> None:
    """Add a package to the repository, whose only file is the link /usr/bin/NAME."""
    node.write("/srv/link.spec", SPEC.format(name=name, target=target, provides=provides or name))
    node.do(f"HOME=/root rpmbuild -bb --nodeps --define '_rpmdir {REPOSITORY}' /srv/link.spec")
