"""The faults of the product that the accident test finds. Their cases are strict expected failures."""

from dataclasses import dataclass

from tests.virtual.accidents.checker import Rule


class KnownFaultError(Exception):
    """An accident broke only the rules that its known faults explain."""


@dataclass(frozen=True)
class KnownFault:
    """A fault, the rules that it breaks, and the cases in which it does."""

    description: str
    rules: tuple[Rule, ...]
    cases: tuple[str, ...]


KNOWN_FAULTS: list[KnownFault] = []
