"""Parse the TOML of a configuration file, refusing input that would exhaust memory, time or the stack."""

import re
import tomllib

from leader.config.jobs_tables import merge_jobs_tables

MAX_DEPTH = 64
"""The limit for nested values and for the parts of a dotted key. A real configuration has four levels."""
INTEGERS = range(-(2**63), 2**63)
"""Source: TOML 1.0, Integer."""
_LONG_DOTTED_KEY = re.compile(
    rf"""(?:\.[ \t]*+(?:[\w-]++|"(?:[^"\\\n]|\\.)*+"|'[^'\n]*+')[ \t]*+){{{MAX_DEPTH}}}""", re.ASCII
)
_TOO_DEEP = "is nested too deeply: use fewer brackets and dots"
_TOO_LARGE = "has a number that is too large: use at most 18 digits"


class TomlLimitError(Exception):
    """The text exceeds a limit. The message follows the file's name."""


def parse_toml(text: str) -> dict[str, object]:
    """Parse the text of a configuration file, which may have several [jobs] tables.

    Raises:
        tomllib.TOMLDecodeError: the text is not TOML.
        TomlLimitError: it is nested too deeply, or has a huge number.
    """
    # This must precede parsing: tomllib's memory use grows with the square of a key's length.
    if _LONG_DOTTED_KEY.search(text):
        raise TomlLimitError(_TOO_DEEP)
    try:
        document = tomllib.loads(merge_jobs_tables(text))
    except RecursionError:
        raise TomlLimitError(_TOO_DEEP) from None
    except tomllib.TOMLDecodeError:
        raise
    except ValueError:  # Python limits the digits that `int` converts
        raise TomlLimitError(_TOO_LARGE) from None
    _check_limits(document, 0)
    return document


def _check_limits(value: object, depth: int) -> None:
    """Refuse values that tomllib accepts, but that `str` or `float` would fail on later."""
    if depth > MAX_DEPTH:
        raise TomlLimitError(_TOO_DEEP)
    if isinstance(value, int) and value not in INTEGERS:
        raise TomlLimitError(_TOO_LARGE)
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            _check_limits(item, depth + 1)
