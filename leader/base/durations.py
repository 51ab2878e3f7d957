"""The units of time, and the parsing and formatting of durations such as `1m30s`.

This module is on the fast path, so it imports nothing.
"""

MINUTE_S = 60
DAY_S = 24 * 60 * MINUTE_S

SECOND_MS = 1000
MINUTE_MS = 60 * SECOND_MS
HOUR_MS = 60 * MINUTE_MS
DAY_MS = 24 * HOUR_MS

MILLISECOND_NS = 1_000_000
SECOND_NS = SECOND_MS * MILLISECOND_NS
MINUTE_NS = MINUTE_MS * MILLISECOND_NS

MAX_PAUSE_MS = 10 * 366 * DAY_MS
"""The longest time for which a node can be paused or a job disabled, other than indefinitely."""

_UNITS_MS = {"d": DAY_MS, "h": HOUR_MS, "m": MINUTE_MS, "s": SECOND_MS, "ms": 1}
"""The units that `format_duration` writes."""
_SPELLINGS = (
    (7 * _UNITS_MS["d"], ("w", "wk", "wks", "week", "weeks")),
    (_UNITS_MS["d"], ("d", "day", "days")),
    (_UNITS_MS["h"], ("h", "hr", "hrs", "hour", "hours")),
    (_UNITS_MS["m"], ("m", "min", "mins", "minute", "minutes")),
    (_UNITS_MS["s"], ("s", "sec", "secs", "second", "seconds")),
    (_UNITS_MS["ms"], ("ms", "msec", "msecs", "millisecond", "milliseconds")),
)
_LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
_MAX_LENGTH = 48


def parse_duration_ms(text: str) -> int:
    """Parse a duration such as `500ms`, `1.5s`, `1h30m` or `4 min` into milliseconds.

    Units go from large to small, each at most once: w, d, h, m, s, ms. They may be spelled out, in upper or
    lower case. Only zero needs no unit.

    Raises:
        ValueError: the text is not a duration; the message gives examples.
    """
    if len(text) > _MAX_LENGTH:
        raise _not_a_duration(text)
    total_ms, previous_unit_ms, rest = 0, None, text.strip(" ")
    if rest == "0":
        return 0
    while rest or previous_unit_ms is None:
        number, unit_ms, rest = _first_part(text, rest)
        if previous_unit_ms is not None and unit_ms >= previous_unit_ms:
            raise _not_a_duration(text)
        previous_unit_ms = unit_ms
        total_ms += _exact_ms(text, number, unit_ms)
    return total_ms


def format_duration(milliseconds: int) -> str:
    """Format non-negative milliseconds compactly, in the syntax of `parse_duration_ms`."""
    parts, rest = [], milliseconds
    for unit, size in _UNITS_MS.items():
        count, rest = divmod(rest, size)
        if count:
            parts.append(f"{count}{unit}")
    return "".join(parts) or "0s"


def _first_part(text: str, rest: str) -> tuple[str, int, str]:
    """Split `rest` into its first number, that number's unit in milliseconds, and the remaining text."""
    number = _leading(rest, "0123456789.")
    rest = rest[len(number) :].lstrip(" ")
    unit = _leading(rest, _LETTERS)
    # A capital M means months to systemd, and minutes to other programs.
    if number and unit != "M":
        for unit_ms, spellings in _SPELLINGS:
            if unit.lower() in spellings:
                return number, unit_ms, rest[len(unit) :].lstrip(" ")
    raise _not_a_duration(text)


def _leading(text: str, alphabet: str) -> str:
    return text[: len(text) - len(text.lstrip(alphabet))]


def _exact_ms(text: str, number: str, unit_ms: int) -> int:
    whole, _, fraction = number.partition(".")
    if "." in fraction or not whole or number.endswith("."):
        raise _not_a_duration(text)
    scale: int = 10 ** len(fraction)
    scaled, left_over = divmod(int(whole + fraction) * unit_ms, scale)
    if left_over:
        raise _not_a_duration(text)
    return scaled


def _not_a_duration(text: str) -> ValueError:
    shown = text if len(text) <= _MAX_LENGTH else text[:_MAX_LENGTH] + "…"
    return ValueError(f"{shown!r} is not a duration such as 500ms, 10s, 2m, 1h30m or 7d")
