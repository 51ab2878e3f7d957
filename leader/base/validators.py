"""Validators for single values of untrusted data, such as the replies of a Redis server."""

from functools import lru_cache

from leader.base.clock import MAX_WALL_MS
from leader.base.sanitize import is_valid_name

MAX_EXACT_INTEGER = 2**53 - 1
"""The largest integer that Lua, whose numbers are doubles, handles exactly."""

_MAX_STRING_CHARS = 256
"""Length limit for strings such as process identities and fingerprints."""
_MAX_DIGITS = len(str(MAX_EXACT_INTEGER))


def require_list(value: object) -> list[object]:
    """Return the value if it is a list, or raise ValueError."""
    if not isinstance(value, list):
        raise ValueError(f"{type(value).__name__} where an array belongs")  # noqa: TRY004  malformed reply
    return value


def require_string(value: object) -> str:
    """Return the value if it is a string, or raise ValueError."""
    if not isinstance(value, str):
        raise ValueError(f"{type(value).__name__} where a text belongs")  # noqa: TRY004  malformed reply
    return value


def require_strings(value: object) -> list[str]:
    """Return the value if it is a list of strings, or raise ValueError."""
    if isinstance(value, list) and set(map(type, value)) <= {str}:
        return value
    return [require_string(item) for item in require_list(value)]


def require_int(value: object, minimum: int = 0, maximum: int = MAX_EXACT_INTEGER) -> int:
    """Return the value if it is an integer in the inclusive range and no boolean, or raise ValueError."""
    if type(value) is not int or not minimum <= value <= maximum:
        raise ValueError("invalid or out-of-range integer")
    return value


def require_timestamp_ms(value: object) -> int:
    """Return the value if it is Unix milliseconds within the range of calendar dates, or raise ValueError."""
    return require_int(value, maximum=MAX_WALL_MS)


def clamp_int(value: object) -> int:
    """Limit an integer to a range in which it is safe as a time, or raise TypeError."""
    if type(value) is not int:
        raise TypeError("not an integer")
    return max(0, min(value, MAX_WALL_MS // 2))


def parse_unsigned(value: str, maximum: int = MAX_EXACT_INTEGER) -> int:
    """Parse ASCII digits as an integer up to `maximum`, or raise ValueError."""
    if not (value.isascii() and value.isdecimal()) or len(value) > _MAX_DIGITS or int(value) > maximum:
        raise ValueError("invalid or out-of-range integer")
    return int(value)


def parse_signed(value: str) -> int:
    """Parse a bounded, possibly negative integer, or raise ValueError."""
    return -parse_unsigned(value[1:]) if value.startswith("-") else parse_unsigned(value)


def parse_timestamp_ms(value: str) -> int:
    """Parse Unix milliseconds within the range of calendar dates, or raise ValueError."""
    return parse_unsigned(value, MAX_WALL_MS)


def require_name(value: str) -> str:
    """Return the string if it is a valid name, or raise ValueError."""
    if not is_valid_name(value):
        raise ValueError("invalid name")
    return value


def require_names(value: object) -> tuple[str, ...]:
    """Return the items if the value is a list of valid names, or raise ValueError."""
    return tuple(map(require_name, require_strings(value)))


@lru_cache(maxsize=64)
def require_printable(value: str) -> str:
    """Return the string if it is short and has no control characters, or raise ValueError."""
    if len(value) > _MAX_STRING_CHARS or not value.isprintable():
        raise ValueError("string too long or not printable")
    return value
