"""Compare this project with Redlock under the same faults.

    python -m tests.chaos.compare --minutes 3 --seeds 2,3

For each seed, `leader` runs for the given minutes, then Redlock runs with the same server count and fault
rounds. Needs root, like `make chaos`. See `overlaps.py` for the metric and `peer_lock.py` for Redlock usage.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from tests.chaos.disk import enter_mount_namespace
from tests.chaos.kinds import KINDS, ServerEffect
from tests.chaos.overlaps import OverlapStats, overlaps_in, table
from tests.chaos.run import RunPlan, RunResult, for_minutes, run
from tests.chaos.systems import LEADER, REDLOCK, SystemUnderTest

CAPTION = """
Two led at once (overlaps) beside each sort of fault: one that ran when the overlap began, or had ended within
a lease before. An overlap counts in each such row; as alone, where no fault of another row ran so. In all:
"""


def main() -> int:
    """Run the comparison and print the table."""
    parser = argparse.ArgumentParser(prog="compare", description=__doc__)
    parser.add_argument("--minutes", type=float, default=10.0, help="for each seed and each system")
    parser.add_argument("--seeds", default="1", help="with commas between them")
    parser.add_argument("--kinds", action="store_true", help="a row for each kind of fault, too")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="keep the files of all runs there")
    options = parser.parse_args()
    enter_mount_namespace()
    accounts = {system: OverlapStats(system.name) for system in (REDLOCK, LEADER)}
    with tempfile.TemporaryDirectory(prefix="chaos-") as directory:
        for seed in options.seeds.split(","):
            for system, outcome in run_both(seed, options.minutes, options.keep or Path(directory)):
                accounts[system].add(outcome.history)
                print_summary(seed, system, outcome)
    kinds = [kind for kind in KINDS.values() if not kind.needs_service]
    lines = table(list(accounts.values()), kinds, each_kind=options.kinds)
    print(*lines, CAPTION, *accounts.values(), sep="\n")  # noqa: T201 - report output
    return 1 if accounts[LEADER].overlaps else 0


def run_both(seed: str, minutes: float, directory: Path) -> Iterator[tuple[SystemUnderTest, RunResult]]:
    """Run `leader`, then run Redlock through the same fault rounds."""
    rounds: Iterable[ServerEffect] = for_minutes(minutes)
    for system in (LEADER, REDLOCK):
        own = directory / f"{seed}-{system.name}"
        own.mkdir(parents=True)
        outcome = run(RunPlan(seed, rounds), own, system, compares=True)
        rounds = outcome.rounds
        yield system, outcome


def print_summary(seed: str, system: SystemUnderTest, outcome: RunResult) -> None:
    """Print the summary of one run immediately."""
    history = outcome.history
    found = [period for period in history.recoveries if period.agreed is not None]
    words = [
        f"seed {seed}, {system.name}: {history.servers} servers, {len(outcome.rounds)} rounds",
        f"{len(history.faults)} faults, {sum(answer.is_yes for answer in history.answers)} times yes",
        f"{len(list(overlaps_in(history)))} overlaps",
        f"a leader in {len(found)} of {len(history.recoveries)} recoveries",
        *(f"trouble: {trouble}" for trouble in outcome.troubles),
    ]
    print("; ".join(words), flush=True)  # noqa: T201 - likewise


if __name__ == "__main__":
    sys.exit(main())
