"""Counts in messages, with the noun and the verb in the right number."""


def format_count(count: int, noun: str) -> str:
    """Format a count of a regular noun, as in "1 key" or "2 keys"."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def format_server_share(count: int, total: int, verb: str) -> str:
    """Format a clause such as "2 of 3 Redis servers respond" or "1 of 1 Redis server responds"."""
    return f"{count} of {format_count(total, 'Redis server')} {verb}{'s' if total == 1 else ''}"
