"""Validation of names, and sanitizing of untrusted text for display.

Names of clusters, nodes, elections, instances and jobs appear in keys, URLs and file names. Untrusted text
appears in logs, terminals and headers, so it must contain no control characters or line breaks. This module
is on the fast path, so it imports nothing.
"""

LONGEST_NAME = 64
NAME_CHARACTERS = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-")
NAME_RULE = f"1 to {LONGEST_NAME} letters, digits, dots, dashes or underscores"


def is_name(value: object) -> bool:
    """Return whether a value is a valid cluster, node, election, instance or job name."""
    return (
        isinstance(value, str)
        and 1 <= len(value) <= LONGEST_NAME
        and set(value) <= NAME_CHARACTERS
        and value not in (".", "..")
    )


def printable(text: str, longest: int | None = None) -> str:
    """Truncate text to `max_length` and replace unprintable characters with question marks."""
    text = text[:longest]
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else "?" for char in text)
