"""Scenarios of late starts as plain functions, each with the mutants that it kills."""

from collections.abc import Callable, Mapping

from tests.simulation.mutants import Mutant
from tests.simulation.promises import InvariantViolation

ONCE, OWED, LATE, CAUGHT_UP, TOLD, ALERT = "once", "owed", "late", "caught up", "told", "alert"
"""The promises that the checkers and scenarios name in an `InvariantViolation`."""


def kills(name: str, promise: str, file: str, old: str, new: str = "") -> Callable:
    """Declare that the decorated scenario breaks a promise if `old` is replaced with `new` in a file."""

    def add_mutant(scenario: Callable) -> Callable:
        mutant = Mutant(
            name, promise, scenario.__name__, file, old, new, by_seeds=False, seeds=scenario.__module__
        )
        scenario.mutants = mutant, *getattr(scenario, "mutants", ())
        return scenario

    return add_mutant


def collect_scenarios(module: Mapping[str, object]) -> tuple[dict, list[Mutant], Callable[[str], str]]:
    """Return the scenarios among a module's globals, their mutants, and a function that runs a scenario."""
    scenarios = {
        name: scenario
        for name, scenario in module.items()
        if getattr(scenario, "__module__", "") == module["__name__"] and name[0].islower()
    }

    def broken_promise(name: str) -> str:
        """Run a scenario, and return the name of the promise that it breaks, or an empty string."""
        try:
            scenarios[name]()
        except InvariantViolation as broken:
            return broken.promise
        return ""

    mutants = [mutant for scenario in scenarios.values() for mutant in getattr(scenario, "mutants", ())]
    return scenarios, mutants, broken_promise
