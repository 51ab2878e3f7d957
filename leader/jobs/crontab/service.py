"""Read the settings with which the cron daemon is started.

They come from its systemd unit, because only root can read the running daemon's environment.
"""

import contextlib
import getopt
import os
import re
import shlex
import string
from collections.abc import Iterable, Iterator
from pathlib import Path

from leader.base.files import read_limited
from leader.base.immutable import immutable
from leader.jobs.crontab.dialects import CRONIE, DEBIAN, MAX_OPTIONS_BYTES, CronDialect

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
EXPORT_LINE = re.compile(r"^[ \t]*export[ \t].*$", re.MULTILINE)
INIT_SCRIPT_OPTIONS = "$EXTRA_OPTS $DAEMON_ARGS $CRONDARGS"
"""The variables in which those files set the daemon's options."""
VARIABLE = re.compile(r"\$\{?(\w+)\}?")
OCTAL = re.compile(r"[0-7]+")
DAEMON_OPTIONS = f"m:x:{string.ascii_letters}{string.digits}"
"""Only -m and -x take text. All other options are accepted, for a wrapper or a newer cron."""
SERVICE_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PAM_ENV_FILE = re.compile(r"^[^#\n]*\bpam_env\.so\b.*\benvfile=(\S+)", re.MULTILINE)
PAM_VARIABLE = re.compile(r"""^[ \t]*(?:export )?(\w+)=(["']?)([^#\n]*?)\2(?:#.*)?$""", re.MULTILINE)


@immutable
class CronService:
    """The settings of the cron daemon's service."""

    environment: dict[str, str]
    arguments: tuple[str, ...]

    @property
    def options(self) -> dict[str, str]:
        """The last value of each option in the daemon's command line."""
        words = [word for word in self.arguments if not word.startswith("--")]  # those are a wrapper's
        try:
            return dict(getopt.gnu_getopt(words, DAEMON_OPTIONS)[0])
        except getopt.GetoptError:  # cron would not start either, so it must have been started another way
            return {}


def read_cron_service(root: Path) -> CronService:
    """Read the unit, drop-ins and environment files of the cron that is installed below `root`."""
    unit = _unit_text(root)
    variables = (word.partition("=") for value in _values(unit, "Environment") for word in _split(value))
    environment = {name: value for name, _, value in variables}
    # As in systemd, the files override Environment=, wherever it is in the unit.
    for file in _values(unit, "EnvironmentFile") if unit else INIT_SCRIPT_FILES:
        text = read_settings(root / file.removeprefix("-").lstrip("/"))
        if unit:
            text = EXPORT_LINE.sub("", text)  # only an init script applies these; systemd ignores them
        environment |= {name: " ".join(_split(value)) for name, value in ASSIGNMENT.findall(text)}
    command = " ".join(_values(unit, "ExecStart")) if unit else INIT_SCRIPT_OPTIONS
    expanded = VARIABLE.sub(lambda match: environment.get(match[1], ""), command)
    return CronService(environment, tuple(_split(expanded)))


def default_path(root: Path, cron: CronDialect) -> str:
    """Return the PATH of jobs whose crontab sets none."""
    if cron.name not in (DEBIAN.name, CRONIE.name):
        return cron.path
    service = read_cron_service(root)
    # With -P, as on Ubuntu, cron sets no PATH, so that of pam_env or of its service applies.
    if "-P" not in service.options:
        return cron.path
    inherited = service.environment.get("PATH", SERVICE_PATH)
    # cronie copies its own PATH into each entry, where it overrides that of pam_env.
    return inherited if cron.name == CRONIE.name else pam_environment(root, cron).get("PATH", inherited)


def service_umask(root: Path) -> int:
    """Return the `UMask=` of cron's unit, or 0 if it has none."""
    values = _values(_unit_text(root), "UMask")
    return int(values[-1], 8) if values and OCTAL.fullmatch(values[-1]) else 0


def pam_environment(root: Path, cron: CronDialect) -> dict[str, str]:
    """Return the variables in the files that pam_env(8) reads for cron."""
    configuration = "\n".join(read_settings(root / "etc/pam.d" / name) for name in cron.pam_services).strip()
    files = ["/etc/environment", *PAM_ENV_FILE.findall(configuration)] if configuration else []
    text = "\n".join(read_settings(root / file.lstrip("/")) for file in files)
    return {name: value for name, _, value in PAM_VARIABLE.findall(text)}


def read_settings(path: Path) -> str:
    """Return the text of a configuration file, or "" if it is missing or unreadable."""
    with contextlib.suppress(OSError, ValueError):
        return read_limited(path, MAX_OPTIONS_BYTES).decode(errors="surrogateescape")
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
