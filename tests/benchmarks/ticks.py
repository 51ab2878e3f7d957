"""Missed and repeated runs under three ways of guarding a crontab line, and how many were reported.

    python -m tests.benchmarks.ticks [--clusters 15] [--fault WORDS]

Three nodes run real cron daemons at the lease that `leader setup` writes, with clocks up to 2 s apart. Each
cluster gives every fault one run, or one for each guard at whose claim it is aimed. Needs root.

Goals: neither `leader-once` nor `is-leader &&` starts a run twice, or misses one that it could start. Every
miss is reported. Where both are due, `is-leader &&` misses no more than `leader-once`, beyond chance.
"""

import argparse
import os
import re
import shutil
import sys
from collections import Counter
from collections.abc import Sequence
from math import comb

from tests.benchmarks.goals import check_max, exit_code
from tests.benchmarks.published import (
    AVOIDABLE_MISSES,
    REPEATED_RUNS,
    UNCLAIMED_STARTS,
    UNREPORTED_MISSES,
    WORSE_FAULTS,
)
from tests.benchmarks.rows import Figure, Row, part, record
from tests.benchmarks.runs import Run
from tests.benchmarks.ticks_cron import RunOutcome, measure
from tests.benchmarks.ticks_faults import FAULTS, IS_LEADER, LOCK, NO_FAULT, ONCE

COLUMNS = {ONCE: "`leader-once`", IS_LEADER: "`leader is-leader &&`", LOCK: "Redis lock"}
SIGNIFICANCE = 0.05
"""A difference is beyond chance if equally good guards would show it less often than this."""
GENERATED_TEXT = re.compile(r"(?<=<!-- written by `make bench` -->\n).*?(?=<!-- end -->)", re.DOTALL)


def count_outcomes(outcomes: Sequence[RunOutcome]) -> tuple[Figure, ...]:
    """Count the runs, the losses, their reports, the false alarms, and the claims that a fault hit."""
    counts = {
        "runs": len(outcomes),
        "missed": sum(run.starts == 0 for run in outcomes),
        "twice": sum(run.starts > 1 for run in outcomes),
        "reported": sum(run.starts != 1 and run.is_reported for run in outcomes),
        "false alarms": sum(run.starts == 1 and run.is_reported for run in outcomes),
        "claims hit": sum(run.is_claim_hit for run in outcomes),
    }
    return tuple(Figure(name, count, "") for name, count in counts.items())


def build_rows(outcomes: Sequence[RunOutcome]) -> list[Row]:
    """Return one row for each fault that was applied and each guard."""
    return [
        Row(part(), name, column, count_outcomes(runs))
        for name in dict.fromkeys(fault.name for fault in (NO_FAULT, *FAULTS))
        for guard, column in COLUMNS.items()
        if (runs := [run for run in outcomes if (run.fault.name, run.guard) == (name, guard)])
    ]


def format_table(rows: Sequence[Row]) -> str:
    """Format the rows of `build_rows` as the table in FAULT_RUNS.md. Other rows are ignored."""
    counts = {(row.case, row.who): {each.name: each.value for each in row.figures} for row in rows}
    lines = [["fault", "runs", *COLUMNS.values()], ["---", "---:", *["---"] * len(COLUMNS)]]
    for fault in dict.fromkeys(row.case for row in rows if row.who in COLUMNS.values()):
        cells = [_format_losses(counts.get((fault, column))) for column in COLUMNS.values()]
        lines.append([fault, f"{counts[fault, COLUMNS[IS_LEADER]]['runs']:g}", *cells])
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def update_page(page: str, run: Run, rows: Sequence[Row]) -> str:
    """Return the text of FAULT_RUNS.md with this run's table, version and totals between the two markers."""
    aimed_faults = {fault.name for fault in FAULTS if fault.aimed_at}

    def total(name: str, chosen: Sequence[Row]) -> str:
        return f"{sum(figure.value for row in chosen for figure in row.figures if figure.name == name):g}"

    aimed = total("runs", [row for row in rows if row.case in aimed_faults and row.who == COLUMNS[LOCK]])
    hits, false_alarms = total("claims hit", rows), total("false alarms", rows)
    version, machine = run.versions.partition(", CPython")[0], run.machine.partition(", Linux")[0]
    text = (
        f"\n{format_table(rows)}\n\n"
        f"This was measured with {version} on this hardware: {machine}.\n"
        f"Of the {aimed} faults in mid-claim, {hits} came before the targeted job had started.\n"
        f"`leader health` also warned about {false_alarms} runs that had in fact started once.\n\n"
    )
    return GENERATED_TEXT.sub(lambda _: text, page)


def _format_losses(counts: dict[str, float] | None) -> str:
    if counts is None:
        return "not due"
    losses = ", ".join(f"{counts[name]:g} {name}" for name in ("missed", "twice") if counts[name])
    return f"{losses} ({counts['reported']:g} reported)" if counts["reported"] else losses or "none"


def is_worse_beyond_chance(misses: int, other_misses: int, runs: int) -> bool:
    """Return whether a guard misses more than another in as many runs, by Fisher's exact test, one-sided.

    Of 15 runs each, 3 misses against none can be chance, but 4 cannot.
    """
    total = misses + other_misses
    as_uneven = sum(comb(runs, count) * comb(runs, total - count) for count in range(misses, total + 1))
    return as_uneven / comb(2 * runs, total) < SIGNIFICANCE


def count_worse_faults(outcomes: Sequence[RunOutcome]) -> int:
    """Count the faults in which `is-leader` misses more than `leader-once`, beyond chance."""
    runs = Counter(run.fault.name for run in outcomes if run.guard == ONCE)
    misses = Counter((run.fault.name, run.guard) for run in outcomes if run.starts == 0)
    return sum(
        is_worse_beyond_chance(misses[name, IS_LEADER], misses[name, ONCE], runs[name]) for name in runs
    )


def check_goals(outcomes: Sequence[RunOutcome]) -> None:
    """Record and print the number of runs or faults that miss each goal."""
    misses = [run for run in outcomes if run.starts == 0 and run.guard != LOCK]
    for goal, count, unit in (
        (REPEATED_RUNS, sum(run.starts > 1 and run.guard != LOCK for run in outcomes), "runs"),
        (AVOIDABLE_MISSES, sum(run.fault.allows_every_run for run in misses), "runs"),
        (WORSE_FAULTS, count_worse_faults(outcomes), "faults"),
        (UNREPORTED_MISSES, sum(not run.is_reported for run in misses), "runs"),
        (UNCLAIMED_STARTS, sum(run.is_unclaimed for run in outcomes), "runs"),
    ):
        print(f"{goal}: {count}, {check_max(goal, count, 0, unit)}")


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
