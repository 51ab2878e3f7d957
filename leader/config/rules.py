"""Parsers for single configuration values from TOML or the environment.

An invalid value raises ValueError with a "must be …" message, which is printed after the file, key and
value. Checks that span several keys are in the section parsers.
"""

import errno
import os
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Self, TypeGuard

from leader.base.durations import format_duration, parse_duration_ms
from leader.base.paths import may_exist
from leader.base.sanitize import NAME_RULE, is_valid_name

MAX_GENERATION = 2**31 - 1
SUDO_ADVICE = "if that is not the agent's user, run this with sudo"


class ConfigMessage(str):
    """An error, warning or note about the configuration, with the parts that some readers need alone."""

    __slots__ = ("advice", "fault", "key", "needs_sudo")
    fault: str
    """The message without its advice."""
    advice: str
    key: str
    needs_sudo: bool
    """Whether nothing is known to be wrong, except that this user may not read a file."""

    def __new__(
        cls, text: str, fault: str = "", advice: str = "", key: str = "", *, needs_sudo: bool = False
    ) -> Self:
        """Attach its parts to the whole `text`."""
        message = super().__new__(cls, text)
        message.fault, message.advice, message.key, message.needs_sudo = fault, advice, key, needs_sudo
        return message


class UnavailableFileError(ValueError):
    """A setting names a file that does not exist or cannot be read, which may change without an edit."""


def name(value: object) -> str:
    """Validate a cluster, node, election or server name for use in keys, URLs and file names."""
    if not isinstance(value, str) or not is_valid_name(value):
        raise ValueError(f"must be {NAME_RULE}")
    return value


def _is_text(value: object) -> TypeGuard[str]:
    """Return whether the value is a non-empty string without NUL characters. System calls reject NUL."""
    return isinstance(value, str) and value != "" and "\0" not in value


def text(value: object) -> str:
    """Validate a non-empty string."""
    if not _is_text(value):
        raise ValueError("must be a non-empty string, without NUL")
    return value


def describe_current_user() -> str:
    """Describe the user that this process runs as, for permission error messages.

    The agent may run as a different user than the administrator who reads the message.
    """
    uid = str(os.geteuid())
    # A reload runs this in the agent's event loop, where `pwd` could wait for a directory server.
    with suppress(OSError):
        for line in Path("/etc/passwd").read_text(errors="replace").splitlines():
            match line.split(":"):
                case [user, _, number, *_] if number == uid:
                    return f"user {user}"
    return f"user {uid}"


def unreadable_file_error(error: OSError, describe: Callable[[str], str]) -> str:
    """Return the message about an unreadable file. `describe` builds it from a "must be …" rule."""
    if error.errno == errno.EFBIG:
        return describe("must be a smaller file, so check that it is the right one")
    rule = f"must be a file that {describe_current_user()} can read"
    # The real uid counts, because root checks the service's files with the service's effective uid.
    if isinstance(error, PermissionError) and os.getuid() != 0:
        return ConfigMessage(describe(f"{rule}; {SUDO_ADVICE}"), describe(rule), needs_sudo=True)
    return describe(rule)


def absolute_path(value: object) -> str:
    """Validate that a path is absolute, and so independent of the working directory."""
    if not _is_text(value) or not value.startswith("/"):
        raise ValueError("must be an absolute path, without NUL")
    return value


def readable_file(value: object) -> str:
    """Validate the absolute path of a file that this process can read."""
    path = absolute_path(value)
    if not may_exist(path):
        raise UnavailableFileError("must be a file, and does not exist")
    if not os.access(path, os.R_OK, effective_ids=True) or not Path(path).is_file():
        rule = f"must be a file that {describe_current_user()} can read"
        raise ValueError(rule) if os.path.isdir(path) else UnavailableFileError(rule)  # noqa: PTH112 - never raises
    return path


def _quotes_hint(value: object, pattern: str = r"[0-9]{1,18}(\.[0-9]+)?") -> str:
    """Return a hint if `value` is a string that would have the right type without its quotes.

    `pattern` matches the values of that type, by default numbers.
    """
    return ", without quotes" if isinstance(value, str) and re.fullmatch(pattern, value) else ""


def flag(value: object) -> bool:
    """Validate a boolean."""
    if not isinstance(value, bool):
        raise ValueError(f"must be true or false{_quotes_hint(value, 'true|false')}")
    return value


def integer(minimum: int, maximum: int) -> Callable[[object], int]:
    """Build a parser for integers in an inclusive range."""

    def parse(value: object) -> int:
        if not isinstance(value, int) or isinstance(value, bool) or not minimum <= value <= maximum:
            raise ValueError(f"must be a whole number from {minimum} to {maximum}{_quotes_hint(value)}")
        return value

    return parse


def duration(min_ms: int, max_ms: int) -> Callable[[object], int]:
    """Build a parser that converts a duration such as "10s" to milliseconds.

    The parser rejects values below `min_ms` or above `max_ms`.
    """
    rule = f"must be from {format_duration(min_ms)} to {format_duration(max_ms)}"

    def parse(value: object) -> int:
        if not isinstance(value, str):
            raise ValueError('must be a duration in quotes, such as "10s"')
        try:
            milliseconds = parse_duration_ms(value)
        except ValueError:
            raise ValueError("must be a duration such as 500ms, 10s, 2m or 1h30m") from None
        if not min_ms <= milliseconds <= max_ms:
            raise ValueError(rule)
        return milliseconds

    return parse


def texts(value: object) -> tuple[str, ...]:
    """Validate a list of non-empty strings."""
    if not isinstance(value, list) or not all(_is_text(item) for item in value):
        raise ValueError("must be a list of non-empty strings, without NUL")
    return tuple(value)


def positive(value: object) -> float:
    """Validate a finite number greater than zero."""
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 < value < float("inf"):
        raise ValueError(f"must be a number greater than 0{_quotes_hint(value)}")
    return float(value)


def percent(value: object) -> float:
    """Parse a percentage such as `95%` into 95.0."""
    with suppress(ValueError):
        if isinstance(value, str) and value.endswith("%") and 0 <= (share := float(value[:-1])) <= 100:
            return share
    raise ValueError('must be a percentage in quotes, such as "95%"')


def percent_by_path(value: object) -> dict[str, float]:
    """Parse a table of absolute paths and percentages, such as `{ "/" = "2%" }`."""
    if not isinstance(value, dict):
        raise ValueError('must be a table such as { "/" = "2%" }')
    return {absolute_path(path): percent(share) for path, share in value.items()}


def file_mode(value: object) -> int:
    """Parse a string of octal permissions, such as `0660`."""
    if not isinstance(value, str) or not value or set(value) - set("01234567") or int(value, 8) > 0o777:
        raise ValueError('must be octal permissions in quotes, such as "0660"')
    return int(value, 8)


def host_and_port(value: object) -> str:
    """Validate a listen address, such as `127.0.0.1:8009` or `[::1]:8009`."""
    host, _, port = value.rpartition(":") if isinstance(value, str) else ("", "", "")
    bracketed = host.startswith("[") and host.endswith("]")
    is_host = _is_valid_host(host) and "@" not in host and (bracketed or ":" not in host)
    if not is_host or not port.isdecimal() or not 0 < int(port) <= 65_535:
        raise ValueError('must be host and port, such as "127.0.0.1:8009"')
    return f"{host}:{port}"


def _is_valid_host(host: str) -> bool:
    """Check that no label of the host name is empty or too long."""
    try:
        return _is_text(host) and host.encode("idna") != b""
    except UnicodeError:
        return False
