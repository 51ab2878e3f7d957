"""Validation of names, and sanitizing of untrusted text for display.

Names of clusters, nodes, elections, instances and jobs appear in keys, URLs and file names. Untrusted text
appears in logs, terminals and headers, so it must contain no control characters or line breaks. This module
is on the fast path, so it imports nothing.
"""

MAX_NAME_LENGTH = 64
NAME_CHARACTERS = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-")
NAME_RULE = f"1 to {MAX_NAME_LENGTH} letters, digits, dots, dashes or underscores"
TYPOGRAPHIC_CHARACTERS = frozenset(
    map(chr, (0xA0, 0x1680, *range(0x2000, 0x200B), 0x200C, 0x200D, 0x202F, 0x205F, 0x3000))
)
"""The spaces and joiners of ordinary text, which `str.isprintable` rejects."""


def is_valid_name(value: object) -> bool:
    """Return whether a value is a valid cluster, node, election, instance or job name."""
    return (
        isinstance(value, str)
        and 1 <= len(value) <= MAX_NAME_LENGTH
        and NAME_CHARACTERS.issuperset(value)
        and value not in (".", "..")
    )


def is_printable(char: str) -> bool:
    """Return whether a character is safe to display within a line."""
    return char.isprintable() or char in TYPOGRAPHIC_CHARACTERS


def printable(text: str, max_length: int | None = None) -> str:
    """Truncate text to `max_length` and replace unprintable characters with question marks."""
    text = text[:max_length]
    if text.isprintable():
        return text
    return "".join(char if is_printable(char) else "?" for char in text)
