"""A repository for dnf, with stand-ins for Red Hat's packages."""

from tests.packaging.machine import Machine

DEPENDENCIES = (
    "/bin/sh, glibc = 2.28, ca-certificates, cronie, diffutils, grep, libgcc, openssl, procps-ng, "
    "shadow-utils, util-linux, zlib"
)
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
ln -s true %{{buildroot}}/usr/bin/{name}
%files
/usr/bin/{name}
"""
REPOSITORY = "/srv/repository"


def build_link_rpm(node: Machine, name: str, provides: str = "") -> None:
    """Add a package to the repository, whose only file is the link /usr/bin/NAME."""
    node.write("/srv/link.spec", SPEC.format(name=name, provides=provides or name))
    node.do(f"HOME=/root rpmbuild -bb --nodeps --define '_rpmdir {REPOSITORY}' /srv/link.spec")
