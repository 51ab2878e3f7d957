"""Run as many seeds as time allows: `python -m tests.simulation.soak --minutes 60 --jobs 2`.

By default each seed enables everything: faults, operator actions, quorum changes and a crontab. The other
simulations are `leases` (elections only), `operators` (frequent hand-overs), `changes` (continual quorum
changes), `ticks` (once-only runs), `catch-up` (late runs) and `deploys` (changing crontabs). `--mutants`
instead runs each mutant until a seed violates an invariant, and reports the number of seeds needed. A failing
seed is printed at once with the command that reproduces it, and the exit code is 1.
"""

import argparse
import logging
import sys
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, as_completed, wait
from concurrent.futures.process import BrokenProcessPool
from itertools import count

from leader.base import clock
from tests.simulation.loader import load
from tests.simulation.mutants import Mutant
from tests.simulation.runners import RUNNERS
from tests.simulation.seeds import SeedResult
from tests.simulation.summary import SeedSummary

MINUTE_NS = 60 * 10**9
MAX_FAILED_SEEDS = 20
"""Number of failing seeds after which no more are started."""


def print_line(text: str) -> None:
    """Print a line and flush it."""
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def start_pool(jobs: int) -> ProcessPoolExecutor:
    """Return worker processes without the agents' log, whose messages about faults would bury the report."""
    return ProcessPoolExecutor(jobs, initializer=logging.disable)


def soak(minutes: float, jobs: int, first: int, name: str) -> SeedSummary:
    """Run seeds for the given time and return their summary, printing failures immediately."""
    end = clock.now_ns() + int(minutes * MINUTE_NS)
    runner = RUNNERS[name]
    summary, numbers = SeedSummary(must_happen=runner.must_happen), count(first)
    with start_pool(jobs) as pool:
        running: dict[Future[SeedResult], int] = {}
        goes_on = True
        while running or goes_on:
            while goes_on and len(running) < jobs:
                seed = next(numbers)
                running[pool.submit(runner.run_seed, seed)] = seed
            for done in wait(running, return_when=FIRST_COMPLETED).done:
                outcome = outcome_of(done, running.pop(done))
                summary.add(outcome)
                if outcome.broken:
                    print_line(f"BROKEN {outcome.what}\n  {command(name, outcome.seed)}")
                goes_on = goes_on and outcome.broken != POOL and len(summary.broken) < MAX_FAILED_SEEDS
            goes_on = goes_on and clock.now_ns() < end
    return summary


POOL = "pool"
"""The value of `broken` when a worker process has died."""


def outcome_of(done: Future[SeedResult], seed: int) -> SeedResult:
    """Return a seed's result, treating an exception as a failure."""
    error = done.exception()
    if error is None:
        return done.result()
    return SeedResult(seed, POOL if isinstance(error, BrokenProcessPool) else "crash", repr(error))


def command(name: str, seed: int) -> str:
    """Return the command that reproduces a seed."""
    return f"python -m tests.simulation.soak {name} --seed {seed}"


def kill(mutant: Mutant, name: str, limit: int) -> SeedResult | None:
    """Return the result of the first seed that kills the mutant, or None if it survives `limit` seeds.

    Rule R3's deadline formula is not checked here: an invariant that it protects must fail.
    """
    mutated = load(mutant, "tests.simulation.runners").RUNNERS[name]
    for seed in range(limit):
        outcome: SeedResult = mutated.run_seed(seed, checks_deadline=False)
        if outcome.broken:
            return SeedResult(seed, outcome.broken, outcome.what)
    return None


def kill_all(limit: int, jobs: int, only: str = "") -> Iterator[tuple[Mutant, SeedResult | None]]:
    """Yield each mutant with the result that killed it, or None, in order of completion."""
    with start_pool(jobs) as pool:
        deaths = {
            pool.submit(kill, mutant, name, limit): mutant
            for name, runner in RUNNERS.items()
            for mutant in runner.mutants
            if only in mutant.name and mutant.by_seeds
        }
        for death in as_completed(deaths):
            yield deaths[death], death.result()


def _soak_mutants(limit: int, jobs: int, only: str) -> bool:
    survivors = 0
    print_line("| mutant | scenario | seeds to kill | broken promise |\n| --- | --- | --- | --- |")
    for mutant, death in kill_all(limit, jobs, only):
        survivors += death is None
        took, what = (f"{death.seed + 1}", death.what) if death else (f"> {limit}", "")
        print_line(f"| {mutant.name} | {mutant.story} | {took} | {what} |")
    print_line(f"{survivors} of them survived {limit} seeds")
    return survivors == 0


def _soak_seeds(minutes: float, jobs: int, first: int, name: str) -> bool:
    runner = RUNNERS[name]
    summary = soak(minutes, jobs, first, name)
    print_line("\n".join(summary.lines()))
    for outcome in summary.broken:
        print_line(f"\nseed {outcome.seed}: {outcome.what}\n  {command(name, outcome.seed)}")
    return not summary.broken and (summary.seeds < runner.enough_seeds or not summary.never())


def main() -> int:
    """Run the command line; return 1 if a check failed or a mutant survived."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.soak", description=__doc__)
    words = "which worlds (default everything)"
    parser.add_argument("world", nargs="?", choices=RUNNERS, default="everything", help=words)
    parser.add_argument("--minutes", type=float, default=60, help="how long to run seeds (default 60)")
    parser.add_argument("--jobs", type=int, default=2, help="processes (default 2)")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seed", type=int, help="run this one seed and print its transcript")
    parser.add_argument("--mutants", action="store_true", help="kill the mutants instead")
    parser.add_argument("--only", default="", help="with --mutants: those whose name has this in it")
    parser.add_argument("--limit", type=int, default=2000, help="seeds per mutant at most")
    options = parser.parse_args()
    if options.seed is not None:
        outcome = RUNNERS[options.world].run_seed(options.seed, keeps_log=True)
        print_line("\n".join((*outcome.log, outcome.what or "every promise held")))
        return int(bool(outcome.broken))
    if options.mutants:
        return int(not _soak_mutants(options.limit, options.jobs, options.only))
    return int(not _soak_seeds(options.minutes, options.jobs, options.first, options.world))


if __name__ == "__main__":
    sys.exit(main())
