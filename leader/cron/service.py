"""Read the settings with which the cron daemon is started.

They come from its systemd unit, because only root can read the running daemon's environment.
"""

import contextlib
import os
import re
import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path

from leader.base.files import read_limited
from leader.base.immutable import immutable
from leader.cron.dialects import MAX_OPTIONS_BYTES

UNITS = ("cron.service", "cronie.service", "crond.service")
UNIT_DIRECTORIES = (
    "etc/systemd/system",
    "run/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
)
"""In order of precedence."""
INIT_SCRIPT_FILES = ("/etc/default/cron", "/etc/default/cronie", "/etc/sysconfig/crond")
"""The environment files that apply if there is no unit."""
ASSIGNMENT = re.compile(r"^[ \t]*(?:export[ \t]+)?(\w+)[ \t]*=[ \t]*(.*)$", re.MULTILINE)


@immutable
class CronService:
    """The settings of the cron daemon's service."""

    environment: dict[str, str]


def read_cron_service(root: Path) -> CronService:
    """Read the unit, drop-ins and environment files of the cron that is installed below `root`."""
    unit = _unit_text(root)
    variables = (word.partition("=") for value in _values(unit, "Environment") for word in _split(value))
    environment = {name: value for name, _, value in variables}
    # As in systemd, the files override Environment=, wherever it is in the unit.
    for file in _values(unit, "EnvironmentFile") if unit else INIT_SCRIPT_FILES:
        text = read_settings(root / file.removeprefix("-").lstrip("/"))
        environment |= {name: " ".join(_split(value)) for name, value in ASSIGNMENT.findall(text)}
    return CronService(environment)


def read_settings(path: Path) -> str:
    """Return the text of a configuration file, or "" if it is missing or unreadable."""
    with contextlib.suppress(OSError, ValueError):
        return os.fsdecode(read_limited(path, MAX_OPTIONS_BYTES))
    return ""


def _unit_text(root: Path) -> str:
    """Return cron's unit followed by its drop-ins, or "" if there is no unit."""
    directories = [root / directory for directory in UNIT_DIRECTORIES]
    for name in UNITS:
        unit = next((folder / name for folder in directories if os.path.lexists(folder / name)), None)
        # A link is an alias of another unit in the list, or masks the unit of a removed cron.
        if unit is None or (unit.is_symlink() and unit.readlink().name != name):
            continue
        if text := read_settings(unit):
            drop_ins = {file.name: file for file in _drop_ins(reversed(directories), name)}
            texts = [text, *(read_settings(drop_ins[file]) for file in sorted(drop_ins))]
            return "\n".join(texts).replace("\\\n", " ")
    return ""


def _drop_ins(directories: Iterable[Path], unit: str) -> Iterator[Path]:
    for directory in directories:
        with contextlib.suppress(OSError):
            yield from (directory / "service.d").glob("*.conf")  # these apply to all services
            yield from (directory / f"{unit}.d").glob("*.conf")


def _values(unit: str, key: str) -> list[str]:
    """Return the values of a unit's list setting. An empty value resets the list."""
    values: list[str] = []
    for name, value in ASSIGNMENT.findall(unit):
        if name == key:
            values = [*values, value.strip()] if value.strip() else []
    return values


def _split(text: str) -> list[str]:
    """Split a value into unquoted words; return none if a quote is not closed."""
    try:
        return shlex.split(text, comments=True)
    except ValueError:
        return []
