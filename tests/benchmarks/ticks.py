"""Missed and repeated runs under three ways of guarding a crontab line, and how many were reported.

    python -m tests.benchmarks.ticks [--clusters 15] [--fault WORDS]

Three nodes run real cron daemons at the default lease, with clocks up to 2 s apart. Each cluster gives every
fault one run. Needs root. Goals: `leader-once` starts each run once while a majority is up, `is-leader &&`
does so in planned hand-overs, and every run that either of them misses is reported.
"""

import argparse
import os
import shutil
import sys
from collections.abc import Sequence

from tests.benchmarks.goals import check_max, exit_code
from tests.benchmarks.published import ONCE_LOSSES, PLANNED_LOSSES, UNREPORTED_MISSES
from tests.benchmarks.rows import Figure, Row, part, record
from tests.benchmarks.ticks_cron import IS_LEADER, LOCK, ONCE, RunOutcome, measure
from tests.benchmarks.ticks_faults import FAULTS, NO_FAULT

COLUMNS = {ONCE: "`leader-once`", IS_LEADER: "`leader is-leader &&`", LOCK: "Redis lock"}


def count_outcomes(outcomes: Sequence[RunOutcome]) -> tuple[Figure, ...]:
    """Count the runs, the losses, the reported losses, and the warnings about runs that started once."""
    counts = {
        "runs": len(outcomes),
        "missed": sum(run.starts == 0 for run in outcomes),
        "twice": sum(run.starts > 1 for run in outcomes),
        "reported": sum(run.starts != 1 and run.is_reported for run in outcomes),
        "false alarms": sum(run.starts == 1 and run.is_reported for run in outcomes),
    }
    return tuple(Figure(name, count, "") for name, count in counts.items())


def build_rows(outcomes: Sequence[RunOutcome]) -> list[Row]:
    """Return one row for each fault that was applied and each guard."""
    return [
        Row(part(), fault.name, column, count_outcomes(runs))
        for fault in (NO_FAULT, *FAULTS)
        for guard, column in COLUMNS.items()
        if (runs := [run for run in outcomes if (run.fault, run.guard) == (fault, guard)])
    ]


def format_table(rows: Sequence[Row]) -> str:
    """Format the rows of `build_rows` as the table in the guide. Other rows are ignored."""
    counts = {(row.case, row.who): {each.name: each.value for each in row.figures} for row in rows}
    lines = [["fault", "runs", *COLUMNS.values()], ["---", "---:", *["---"] * len(COLUMNS)]]
    for fault in dict.fromkeys(row.case for row in rows if row.who in COLUMNS.values()):
        cells = [_format_losses(counts[fault, column]) for column in COLUMNS.values()]
        lines.append([fault, f"{counts[fault, COLUMNS[ONCE]]['runs']:g}", *cells])
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _format_losses(counts: dict[str, float]) -> str:
    losses = ", ".join(f"{counts[name]:g} {name}" for name in ("missed", "twice") if counts[name])
    return f"{losses} ({counts['reported']:g} reported)" if counts["reported"] else losses or "none"


def check_goals(outcomes: Sequence[RunOutcome]) -> None:
    """Record and print the number of runs that miss each goal."""
    losses = [run for run in outcomes if run.starts != 1 and run.guard != LOCK]
    for goal, count in {
        ONCE_LOSSES: sum(run.guard == ONCE and run.fault.keeps_majority for run in losses),
        PLANNED_LOSSES: sum(run.guard == IS_LEADER and run.fault.is_planned for run in losses),
        UNREPORTED_MISSES: sum(run.starts == 0 and not run.is_reported for run in losses),
    }.items():
        print(f"{goal}: {count}, {check_max(goal, count, 0, 'runs')}")


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--clusters", type=int, default=15, help="how many run side by side")
    parser.add_argument("--fault", default="", metavar="WORDS", help="only faults with this in their name")
    options = parser.parse_args()
    faults = [fault for fault in FAULTS if options.fault in fault.name]
    if not faults:
        parser.error(f"no fault has {options.fault!r} in its name")
    if os.geteuid() or not shutil.which("redis-cli"):
        raise SystemExit("this benchmark needs root and redis-cli")
    outcomes = measure(options.clusters, faults)
    rows = build_rows(outcomes)
    for row in rows:
        record(row)
    print(format_table(rows))
    check_goals(outcomes)
    return exit_code()


if __name__ == "__main__":
    sys.exit(main())
