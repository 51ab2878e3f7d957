"""A fake of the report that a hand-over policy publishes."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Report:
    """What a hand-over policy publishes."""

    ranks_last: bool
