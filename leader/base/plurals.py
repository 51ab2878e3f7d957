"""Counts and lists of names in messages, with the noun and the verb in the right number."""

from collections.abc import Sequence

MAX_LISTED_NAMES = 3
MAX_DETAILED_NAMES = 12
"""The limit in a detailed report, such as the doctor's."""


def format_count(count: int, noun: str) -> str:
    """Format a count of a regular noun, as in "1 key" or "2 keys"."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def format_server_share(count: int, total: int, verb: str) -> str:
    """Format a clause such as "2 of 3 Redis servers respond" or "1 of 1 Redis server responds"."""
    return f"{count} of {format_count(total, 'Redis server')} {verb}{'s' if total == 1 else ''}"


def format_spare_servers(count: int) -> str:
    """Say how many more Redis servers the majority can do without: "1 to spare" or "none to spare"."""
    return f"{count if count > 0 else 'none'} to spare"


def list_names(names: Sequence[str], limit: int = MAX_LISTED_NAMES) -> str:
    """Format names as a short list, such as "a, b, c and 2 more"."""
    more = len(names) - limit
    return ", ".join(names[:limit]) + (f" and {more} more" if more > 0 else "")


def names_are(names: Sequence[str]) -> str:
    """Format names with their verb, such as "a is" or "a, b are"."""
    return f"{list_names(names)} {'is' if len(names) == 1 else 'are'}"
