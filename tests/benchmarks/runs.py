"""Metadata of a step's run: start time, duration, concurrent steps, machine, versions and lease."""

from dataclasses import dataclass
from typing import Any, Self

from tests.benchmarks.rows import MISSED


@dataclass(frozen=True, slots=True)
class Run:
    """The stored metadata of one run; `whole` identifies the invocation that started it."""

    step: str
    whole: str
    began: str
    seconds: float
    load: float
    quick: bool
    code: int
    beside: tuple[str, ...]
    machine: str
    versions: str
    lease_s: int
    """The lease of all measurements whose rows name none."""

    @property
    def is_complete(self) -> bool:
        """Return whether the step ran to completion, even if it missed a goal."""
        return self.code in (0, MISSED)

    def serves(self, *, quick: bool, machine: str, versions: str) -> bool:
        """Return whether this run completed with the same mode, machine and versions, so needs no rerun."""
        mine = (self.quick, self.machine, self.versions)
        return self.is_complete and mine == (quick, machine, versions)

    @classmethod
    def of(cls, found: dict[str, Any]) -> Self:
        """Build a run from parsed JSON."""
        return cls(**found | {"beside": tuple(found["beside"])})
