"""An agent with one mutated protocol line, to show that the lab detects violations.

The mutants are those of the simulation, applied only in this process's memory.

    python -m tests.chaos.mutant_agent MUTANT agent …
"""

import sys

from tests.simulation.loader import MutantFinder
from tests.simulation.mutants import MUTANTS


def main() -> None:
    """Install the mutant and run `leader` with the remaining arguments."""
    name = sys.argv.pop(1)
    sys.meta_path.insert(0, MutantFinder(next(mutant for mutant in MUTANTS if mutant.name == name)))
    from leader.__main__ import main as leader  # noqa: PLC0415 - after the mutant is installed

    leader()


if __name__ == "__main__":
    main()
