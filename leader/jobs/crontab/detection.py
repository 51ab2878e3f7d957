"""Detect the installed cron daemon.

It is identified by the contents of its binary, because a distribution may ship any of them.
"""

import os
import re
from dataclasses import replace
from pathlib import Path

from leader.base.files import read_limited
from leader.jobs.crontab.dialects import (
    BUSYBOX,
    CRONIE,
    DEBIAN,
    LSB_DEBIAN,
    OLD_BUSYBOX,
    OTHER,
    QUOTED_PRINTABLE,
    SYSTEMD,
    CronDialect,
    uses_lsb_names,
)
from leader.jobs.crontab.ownership import CRON_SPOOLS
from leader.jobs.crontab.service import default_path

DAEMONS = ("usr/sbin/cron", "usr/sbin/crond", "sbin/crond", "usr/bin/crond")
BUSYBOX_PROGRAM = "bin/busybox"
GENERATOR = "systemd-crontab-generator"
GENERATORS = ("usr/lib/systemd/system-generators", "lib/systemd/system-generators")
MAX_PROGRAM_BYTES = 20_000_000
"""Ten times the size of a full BusyBox build."""

BUSYBOX_VERSION = re.compile(rb"BusyBox v(\d+)\.(\d+)")
FIRST_WITH_SHELL = (1, 23)

CRONIE_VERSION = re.compile(rb"cronie (\d+)\.(\d+)")
FIRST_WITH_STRICT_FIELDS, FIRST_WITH_RANGE_CHECK = (1, 6), (1, 8)
COMPILED_PATH = re.compile(rb"\0((?:/[a-z/]*bin:)+/[a-z/]*bin)\0")
"""The default PATH in cronie's binary. It depends on the version and on build options."""

DPKG_STATUS = "var/lib/dpkg/status"
MAX_DPKG_STATUS_BYTES = 50_000_000
DEBIAN_REVISION = re.compile(rb"Package: cron\n(?:.+\n)*?Version: 3\.0pl1-(\d+)")
FIRST_WITH_EMPTY_VALUES = 187
"""The revision of Debian's cron that first accepts `MAILTO=` without quotes. Source: its changelog."""


def detect_cron(root: Path = Path("/")) -> CronDialect:
    """Detect the cron that is installed below `root`; default to Debian's, the strictest."""
    has_generator = any((root / folder / GENERATOR).exists() for folder in GENERATORS)
    # Many machines have BusyBox only as a rescue shell, so it counts only if no other cron is installed.
    for program in DAEMONS if has_generator else (*DAEMONS, BUSYBOX_PROGRAM):
        if dialect := _identify(root, program):
            return replace(dialect, path=default_path(root, dialect))
    return SYSTEMD if has_generator else DEBIAN


def _identify(root: Path, program: str) -> CronDialect | None:
    """Identify a cron binary; return None if it is missing or not a cron."""
    try:
        content = read_limited(root / program, MAX_PROGRAM_BYTES)
    except OSError:
        return None
    if version := BUSYBOX_VERSION.search(content):
        if b"crond" not in content:
            return None
        has_shell = (int(version[1]), int(version[2])) >= FIRST_WITH_SHELL
        return _with_compiled_spool(BUSYBOX if has_shell else OLD_BUSYBOX, root, content)
    if b"this crontab file will be ignored" in content:
        return _debian_dialect(root, content)
    return _with_compiled_spool(_cronie_dialect(content), root, content) if b"cronie" in content else OTHER


def _with_compiled_spool(dialect: CronDialect, root: Path, binary: bytes) -> CronDialect:
    """Restrict a dialect to the spool directory that its binary names, if that is a usual one."""
    compiled = [spool for spool in CRON_SPOOLS if b"\0%s\0" % spool.encode() in binary]
    # A binary may also name the spool's parent, as its working directory.
    return replace(dialect, spools=spool_names(root, max(compiled, key=len))) if compiled else dialect


def spool_names(root: Path, directory: str) -> tuple[str, ...]:
    """Return the usual spool directories that lead to `directory`. Alpine links one to another."""

    def resolve(name: str) -> str:
        return os.path.realpath(root / name.lstrip("/"))

    return tuple(spool for spool in CRON_SPOOLS if resolve(spool) == resolve(directory))


def _cronie_dialect(binary: bytes) -> CronDialect:
    path, version = COMPILED_PATH.search(binary), CRONIE_VERSION.search(binary)
    release = (int(version[1]), int(version[2])) if version else (0, 0)
    dialect = replace(CRONIE, path=path[1].decode()) if path else CRONIE
    is_strict, checks_ranges = release >= FIRST_WITH_STRICT_FIELDS, release >= FIRST_WITH_RANGE_CHECK
    return replace(dialect, has_strict_fields=is_strict, rejects_reversed_ranges=checks_ranges)


def _debian_dialect(root: Path, binary: bytes) -> CronDialect:
    dialect = LSB_DEBIAN if uses_lsb_names(root / "etc/default/cron") else DEBIAN
    if QUOTED_PRINTABLE.encode() in binary:
        dialect = replace(dialect, mail_encoding=QUOTED_PRINTABLE)
    return replace(dialect, allows_empty_values=debian_revision(root) >= FIRST_WITH_EMPTY_VALUES)


def debian_revision(root: Path) -> int:
    """Return the revision of the cron package, which its binary does not contain; 0 if it is unknown."""
    try:
        package = DEBIAN_REVISION.search(read_limited(root / DPKG_STATUS, MAX_DPKG_STATUS_BYTES))
    except OSError:
        return 0
    return int(package[1]) if package else 0
