"""Mutants of the guards against a second copy of a service, and a `leader` that runs with one of them.

python -m tests.integration.service_mutants MUTANT run --service …
"""

import sys
from typing import NamedTuple

from tests.simulation.loader import MutantFinder


class ServiceMutant(NamedTuple):
    """One text replacement in one file."""

    file: str
    old: str
    new: str


SLOW_STOP = "self._slow_stop_reason = self._slow_stop_reason or reason"
AWAIT_ORPHANS = "self._awaited_orphans = processes.children()"
MUTANTS = {
    "slow-stop-ignores-the-lease": ServiceMutant(
        "leader/guards/supervisor.py", SLOW_STOP, f"{SLOW_STOP}; self._policy.until_ns = 2**62"
    ),
    "slow-stop-closes-its-guard": ServiceMutant(
        "leader/guards/supervisor.py", SLOW_STOP, f"{SLOW_STOP}; self._lease.close_guard()"
    ),
    "orphans-ignore-the-lease": ServiceMutant(
        "leader/guards/service_supervisor.py",
        AWAIT_ORPHANS,
        f"{AWAIT_ORPHANS}; self._policy.until_ns = 2**62",
    ),
    "orphans-have-no-guard": ServiceMutant(
        "leader/guards/service_supervisor.py", AWAIT_ORPHANS, f"{AWAIT_ORPHANS}; self._lease.close_guard()"
    ),
    "silence-extends-the-lease": ServiceMutant(
        "leader/api/lease_policy.py",
        "if term == self.term:",
        "if term is None: self.until_ns = now + 3 * self._grace_ns\n        elif term == self.term:",
    ),
    "stopping-guard-never-reconnects": ServiceMutant(
        "leader/api/lease_policy.py", "if self._has_guard:\n", "if True:\n"
    ),
    "lock-is-not-checked": ServiceMutant(
        "leader/guards/service.py", "elif not self._lock.try_acquire():", "elif False:"
    ),
    "command-does-not-inherit-the-lock": ServiceMutant(
        "leader/guards/service_lock.py", "os.set_inheritable(descriptor, True)", "pass"
    ),
}

if __name__ == "__main__":
    sys.meta_path.insert(0, MutantFinder(MUTANTS[sys.argv.pop(1)]))
    from leader.__main__ import main

    main()
