"""`make chaos MINUTES=n SEED=s`: inject faults into real agents and servers, and check the guarantees.

Exits with 1 if a guarantee was violated, or 3 if a long run covered too little. Needs root for network, mount
and time namespaces. It first enters a private mount namespace, so its small disks disappear on exit.
"""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

from tests.chaos.disk import enter_mount_namespace
from tests.chaos.history import CHANGED
from tests.chaos.kinds import KINDS
from tests.chaos.nemesis import possible_kinds
from tests.chaos.proof import LONG_MINUTES, LONG_MINUTES_WITH_SERVICES, coverage_gaps
from tests.chaos.run import RunPlan, for_minutes, report, run
from tests.chaos.systems import LEADER, SystemUnderTest

EXIT_LOW_COVERAGE = 3
VERDICTS = {
    (True, True): "no promise was broken",
    (True, False): "no promise was broken, but this run proves TOO LITTLE",
    (False, True): "NOT GOOD",
    (False, False): "NOT GOOD",
}


def main() -> int:
    """Run the chaos test and return the exit code."""
    parser = argparse.ArgumentParser(prog="chaos", description=__doc__)
    parser.add_argument("--minutes", type=float, default=10.0)
    parser.add_argument("--seed", default="1")
    parser.add_argument("--mutant", metavar="MUTANT", help="run this mutant, and stop at the first violation")
    parser.add_argument("--only", metavar="KIND", action="append", choices=sorted(KINDS), default=[])
    parser.add_argument("--changes", action="store_true", help="change the quorum meanwhile, again and again")
    parser.add_argument("--services", action="store_true", help="run a service on each node, with its faults")
    parser.add_argument(
        "--no-alert-wait", action="store_true", help="do not wait minutes for the alerts of the last runs"
    )
    parser.add_argument("--keep", action="store_true", help="keep the files of a good run, too")
    options = parser.parse_args()
    enter_mount_namespace()
    directory = Path(tempfile.mkdtemp(prefix="chaos-"))
    system = SystemUnderTest.with_mutant(options.mutant) if options.mutant else LEADER
    rounds = for_minutes(options.minutes)
    waits_for_alerts = not options.no_alert_wait
    plan = RunPlan(options.seed, rounds, options.only, options.changes, waits_for_alerts, options.services)
    outcome = run(plan, directory, system)
    print(f"seed {options.seed}, {options.minutes:g} minutes")  # noqa: T201 - report output
    print(report(outcome))  # noqa: T201 - likewise
    wanted = possible_kinds(services=options.services).intersection(options.only or KINDS)
    wanted |= {CHANGED} if options.changes else set()
    lacking = list(coverage_gaps(outcome.history, wanted))
    print("".join(f"lacks: {sentence}\n" for sentence in lacking), end="")  # noqa: T201 - likewise
    is_good = not (outcome.violations or outcome.troubles)
    long_minutes = LONG_MINUTES_WITH_SERVICES if options.services else LONG_MINUTES
    is_proof = options.minutes < long_minutes or not lacking
    if is_good and is_proof and not options.keep:
        shutil.rmtree(directory)
    else:
        print(f"kept in {directory}: timeline, picture.svg, prober, listener, alerts, daemons, the logs")  # noqa: T201
    print(VERDICTS[is_good, is_proof])  # noqa: T201
    return 1 if not is_good else 0 if is_proof else EXIT_LOW_COVERAGE


if __name__ == "__main__":
    sys.exit(main())
