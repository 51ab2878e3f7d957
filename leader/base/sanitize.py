"""Validation of names, and sanitizing of untrusted text for display.

Names of clusters, nodes, elections, instances and jobs appear in keys, URLs and file names. Untrusted text
appears in logs, terminals and headers, so it must contain no control characters or line breaks. This module
is on the fast path, so it imports nothing.
"""

MAX_NAME_LENGTH = 64
NAME_CHARACTERS = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-")
NAME_RULE = f"1 to {MAX_NAME_LENGTH} letters, digits, dots, dashes or underscores"
HASH_ALPHABET, HASH_LENGTH = "abcdefghijklmnopqrstuvwxyz234567", 10
"""The hash that ends a generated job name. Source: base 32, RFC 4648."""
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


def looks_generated(name: str) -> bool:
    """Return whether a job's name has the form that `guards/line_name.py` gives it."""
    program, _, digest = name.rpartition("-")
    return bool(program) and len(digest) == HASH_LENGTH and not digest.strip(HASH_ALPHABET)


def is_job_reference(value: object) -> bool:
    """Return whether a value is a valid name, or has a line number, as in `crontabs/ann:3`.

    The agent refuses the second kind with a list of the jobs that it could mean; see `model/job_names.py`.
    """
    if isinstance(value, str) and value.rpartition(":")[2].isdecimal() and ":" in value:
        return len(value) <= MAX_NAME_LENGTH and not value.strip("".join(NAME_CHARACTERS) + "@:/")
    return is_valid_name(value)


def is_printable(char: str) -> bool:
    """Return whether a character is safe to display within a line."""
    return char.isprintable() or char in TYPOGRAPHIC_CHARACTERS


def printable(text: str, max_length: int | None = None) -> str:
    """Truncate text to `max_length` and replace unprintable characters with question marks."""
    if max_length is not None:
        text = text[:max_length]
    if text.isprintable():
        return text
    return "".join(char if is_printable(char) else "?" for char in text)


def name_argument(name: str) -> str:
    """Return a valid name as the last argument of a recommended command, where it is never an option."""
    return f"-- {name}" if name.startswith("-") else name


CONTROL_CODES = (
    *(code for code in range(0x20) if chr(code) not in "\n\t"),
    *range(0x7F, 0xA0),
    *range(0xDC80, 0xDCA0),  # Python can print these surrogates as the bytes 0x80 to 0x9F
    *range(0x202A, 0x202F),  # these and the next reorder the displayed text
    *range(0x2066, 0x206A),
)
_CONTROL_ESCAPES = {code: ascii(chr(code))[1:-1] for code in CONTROL_CODES}


def escape_control_characters(text: str) -> str:
    """Replace each control character with its backslash escape, except tabs and line breaks."""
    return text if text.isprintable() else text.translate(_CONTROL_ESCAPES)
