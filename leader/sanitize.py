"""What others wrote: may it be a name, and how is it harmless to show?

Names are those of clusters, nodes, elections, instances and jobs: they stand in keys, URLs and file names. A
text that is shown, of an instance, another node, a user or a request, may stand in a log, on a terminal, in a
header: so nothing in it steers a terminal or breaks a line. Commands in a hurry read this file, so it imports
nothing.
"""

LONGEST_NAME = 64
NAME_CHARACTERS = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-")
NAME_RULE = f"1 to {LONGEST_NAME} letters, digits, dots, dashes or underscores"


def is_name(value: object) -> bool:
    """Whether this can be a name."""
    return (
        isinstance(value, str)
        and 1 <= len(value) <= LONGEST_NAME
        and set(value) <= NAME_CHARACTERS
        and value not in (".", "..")
    )


def printable(text: str, longest: int | None = None) -> str:
    """The text, or its beginning, with a question mark for what would steer a terminal or break a line."""
    text = text[:longest]
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else "?" for char in text)
