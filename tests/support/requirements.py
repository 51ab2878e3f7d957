"""The requirements of tests: checking for them, and telling a user how to get the missing ones.

A requirement is a program, `root`, `pidfd` (in Python), `import:MODULE`, or a script in `.ci` that installs
something.
"""

import importlib.util
import os
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import NoReturn

import pytest

IN_CI = bool(os.environ.get("CI"))
IS_NON_ROOT_STAGE = bool(os.environ.get("LEADER_TEST_NON_ROOT"))
"""Whether CI runs the tests as an ordinary user on purpose, so that those which need root may be skipped."""

POSTGRES = ":".join(sorted(map(str, Path("/usr/lib/postgresql").glob("*/bin")), reverse=True))
SYSTEM_PROGRAMS = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin:{POSTGRES}"
"""Where to look for daemons: an ordinary user's PATH leaves them out."""

DEBIAN_PACKAGES = {
    "/usr/bin/aws": "awscli",
    "/usr/lib/nagios/plugins/check_http": "monitoring-plugins-basic",
    "/usr/lib/nagios/plugins/check_nrpe": "nagios-nrpe-plugin",
    "ansible-playbook": "ansible-core",
    "arping": "iputils-arping",
    "busybox": "busybox-static",
    "celery": "celery python3-redis",
    "createrepo_c": "createrepo-c",
    "crontab": "cron",
    "dbus-daemon": "dbus",
    "dpkg-deb": "dpkg",
    "flock": "util-linux",
    "fsfreeze": "util-linux",
    "initdb": "postgresql",
    "ip": "iproute2",
    "ldd": "libc-bin",
    "man": "man-db",
    "mkfs.ext4": "e2fsprogs",
    "nrpe": "nagios-nrpe-server",
    "nsenter": "util-linux",
    "postgres": "postgresql",
    "prlimit": "util-linux",
    "promtool": "prometheus",
    "psql": "postgresql-client",
    "redis-check-rdb": "redis-tools",
    "redis-cli": "redis-tools",
    "rpmbuild": "rpm",
    "script": "bsdutils",
    "setpriv": "util-linux",
    "setsid": "util-linux",
    "ssh": "openssh-client",
    "sshd": "openssh-server",
    "systemctl": "systemd",
    "systemd-analyze": "systemd",
    "unshare": "util-linux",
    "update-ca-certificates": "ca-certificates",
    "useradd": "passwd",
}
"""The package of each program that is not named after its package."""

OTHER_REMEDIES = {"root": "run as root", "pidfd": "use a Python that has os.pidfd_open"}
MODULE_PREFIX = "import:"
SCRIPT_PREFIX = ".ci/"
SKIP_PREFIX = "missing: "
"""Starts the reason of a test that was skipped for its requirements."""


def is_available(requirement: str) -> bool:
    """Return whether this machine meets the requirement."""
    if requirement == "root":
        return os.geteuid() == 0
    if requirement == "pidfd":
        return hasattr(os, "pidfd_open")
    if requirement.startswith(MODULE_PREFIX):
        return importlib.util.find_spec(requirement.removeprefix(MODULE_PREFIX)) is not None
    return shutil.which(requirement, path=SYSTEM_PROGRAMS) is not None


def skip_for(*requirements: str) -> NoReturn:
    """Skip the running test, because these requirements are missing."""
    pytest.skip(SKIP_PREFIX + " ".join(requirements))


def describe_remedies(skip_reasons: Iterable[str]) -> str:
    """Return one line with everything that the skipped tests need. Free-form reasons are quoted."""
    packages: set[str] = set()
    remedies: set[str] = set()
    for reason in skip_reasons:
        if not reason.startswith(SKIP_PREFIX):
            remedies.add(reason)
            continue
        for requirement in reason.removeprefix(SKIP_PREFIX).split():
            if requirement in OTHER_REMEDIES:
                remedies.add(OTHER_REMEDIES[requirement])
            elif requirement.startswith(MODULE_PREFIX):
                remedies.add(f"pip install {requirement.removeprefix(MODULE_PREFIX)}")
            elif requirement.startswith(SCRIPT_PREFIX):
                remedies.add(f"run {requirement}")
            else:
                packages.add(DEBIAN_PACKAGES.get(requirement, requirement))
    install = [f"apt install {' '.join(sorted(packages))}"] if packages else []
    return "; ".join([*install, *sorted(remedies)])
