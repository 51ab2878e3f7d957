"""Runner for all benchmarks, in plan order, with a summary table.

    python -m tests.benchmarks [--quick] [--resume] [--within N] [--minutes N] [--out DIRECTORY] [PART…]

PART names programs in this directory, or steps of the plan. Results are written to `data/`, `RESULTS.md` and
`results.svg` here step by step, so `--resume` can continue an interrupted run. The results of a quick run are
only printed, unless `--out` is given.
"""

import argparse
import compileall
import signal
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import leader
from leader.guards.processes import adopt_orphans
from tests.benchmarks import surroundings
from tests.benchmarks.plan import PROGRAMS, STEPS, Group, groups_within, select_groups, timetable
from tests.benchmarks.results import HERE, load, load_step, save
from tests.benchmarks.running import Session, minute, run_together
from tests.benchmarks.table import render_table

EXIT_INTERRUPTED = 130


def main() -> int:
    """Run the selected steps; return 1 on failure, 3 if a goal was missed, 130 if interrupted."""
    options = parse_arguments()
    with ExitStack() as stack:
        out = options.out or HERE
        if options.quick and not options.out:
            out = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-")))
        session = Session(
            out, options.quick, options.minutes, minute(), surroundings.machine(), surroundings.versions()
        )
        groups = select_groups(options.part, quick=options.quick)
        if options.resume:
            groups = [left for group in groups if (left := pending_steps(group, session))]
        if options.within:
            groups = groups_within(groups, options.within, quick=options.quick)
        try:
            return run_groups(groups, session)
        except KeyboardInterrupt:
            print(f"\ncut off: --resume (RESUME=1) goes on with what {out} lacks", file=sys.stderr)
            return EXIT_INTERRUPTED


def parse_arguments() -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="few repetitions")
    parser.add_argument("--resume", action="store_true", help="only what these versions did not measure yet")
    parser.add_argument("--minutes", type=float, help="for how long each burden of `load` lasts")
    parser.add_argument("--within", type=float, help="only as much as fits into so many minutes")
    parser.add_argument("--out", type=Path, help="where results are kept")
    names = dict.fromkeys([*PROGRAMS, *(step.slug for step in STEPS)])
    parser.add_argument("part", nargs="*", choices=[*names, []], metavar="PART", help=" ".join(names))
    return parser.parse_args()


def pending_steps(group: Group, session: Session) -> Group:
    """Return the steps that have not completed with the same versions on this machine."""
    return tuple(step for step in group if not is_done(step.slug, session))


def is_done(slug: str, session: Session) -> bool:
    """Return whether a step has complete results for this mode, machine and versions."""
    found = load_step(session.out, slug)
    return found is not None and found[0].serves(
        quick=session.quick, machine=session.machine, versions=session.versions
    )


def run_groups(groups: list[Group], session: Session) -> int:
    """Run the groups in sequence, print all results and return the exit code."""
    adopt_orphans()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    compileall.compile_dir(leader.__path__[0], quiet=2)  # as installers do, or each process may recompile
    print(f"{session.machine}\n{session.versions}\n\n{timetable(groups, quick=session.quick)}\n", flush=True)
    runs = []
    for group in groups:
        session.versions = (
            surroundings.versions()
        )  # the page must tell if the code has changed since the start
        try:
            runs += run_together(group, session)
        finally:
            save(session.out)
    print(f"\n{render_table(load(session.out).rows)}")
    if not all(run.is_complete for run in runs):
        return 1
    return max((run.code for run in runs), default=0)


if __name__ == "__main__":
    sys.exit(main())
