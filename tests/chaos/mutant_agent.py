"""An agent or a `leader run` with one mutated line, to show that the lab detects violations.

The mutants are those of the simulation and one for services. They are applied only in this process's memory.

    python -m tests.chaos.mutant_agent MUTANT agent …
"""

import sys

from tests.simulation.loader import MutantFinder
from tests.simulation.mutants import MUTANTS, Mutant

SLOW_STOP_MUTANT = Mutant(
    "leader/guards/supervisor.py",
    "a slow stop outlives the lease",
    story="",
    old="self._slow_stop_reason or reason",
    new='reason; self._policy._kill_at_ns = 2**63; self._send_report(f"sure {2**63}")',
)
"""It lifts the deadline in both the supervisor and its parent, since either would kill the daemon in time."""


def main() -> None:
    """Install the mutant and run `leader` with the remaining arguments."""
    name = sys.argv.pop(1)
    mutants = {mutant.name: mutant for mutant in (*MUTANTS, SLOW_STOP_MUTANT)}
    sys.meta_path.insert(0, MutantFinder(mutants[name]))
    from leader.__main__ import main as leader  # noqa: PLC0415 - after the mutant is installed

    leader()


if __name__ == "__main__":
    main()
