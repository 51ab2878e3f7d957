"""What it costs that `is-leader` lines claim their runs: outside cron, for one call, and for 200 at once.

    python -m tests.benchmarks.line_cost [--quick] [--only outside|call|burst]

Goals: outside cron, `is-leader` takes at most 1.1 times as long as in the previous release. Under cron, a
claiming call takes no more time or memory than `leader-once`, and 200 lines that are due together all start
within 15 s. All versions are installed from wheels. Needs root, and the git history.
"""

import argparse
import sys
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from tests.benchmarks.is_leader import WARM_UP_RUNS, Command, time_ms
from tests.benchmarks.line_cost_cron import compare_calls, measure_burst
from tests.benchmarks.pairs import ratio_figures
from tests.benchmarks.previous_release import CRONTAB, create_cluster, install_versions
from tests.benchmarks.published import CALLERS, LINE_USERS, ON_FOLLOWER, ON_LEADER, OUTSIDE_CRON
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.e2e.released import PREVIOUS_RELEASE, PREVIOUS_VERSION, Release
from tests.support.agents import Node, short_directory
from tests.support.inventories import inventory_of

MAX_OUTSIDE_CRON_RATIO = 1.1


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--only", choices=("outside", "call", "burst"))
    options = parser.parse_args()
    with short_directory() as directory:
        directory.chmod(0o755)
        checkout, release = install_versions(directory)
        if options.only in (None, "outside"):
            compare_outside_cron(checkout, release, directory, rounds=20 if options.quick else 200)
        if options.only in (None, "call"):
            compare_calls(checkout, rounds=5 if options.quick else 30)
        if options.only in (None, "burst"):
            for user in LINE_USERS:
                measure_burst(checkout, user)
    return exit_code()


def compare_outside_cron(checkout: Release, release: Release, directory: Path, rounds: int) -> None:
    """Time `is-leader` in both versions, on nodes whose crontab has lines that claim."""
    script = directory / "job.sh"
    script.write_text('#!/bin/sh\n"$1" is-leader && true\n')
    script.chmod(0o755)
    with ExitStack() as stack:
        clusters = [
            create_cluster(stack, version, crontab=CRONTAB, lease="10s") for version in (checkout, release)
        ]
        leaders = [cluster.settle() for cluster in clusters]
        followers = [cluster.others(node)[0] for cluster, node in zip(clusters, leaders, strict=True)]
        for node in (*leaders, *followers):
            assert len(inventory_of(node)["lines"]) == len(CRONTAB.splitlines())
        # Without this list, the script `leader` would not even look at its caller.
        for node in (leaders[0], followers[0]):
            assert len(Path(f"{node.socket}.lines").read_text().splitlines()) == len(CRONTAB.splitlines())
        for role, nodes, code, count in (
            (ON_LEADER, leaders, 0, 10 * rounds),
            (ON_FOLLOWER, followers, 1, rounds),
        ):
            for caller in CALLERS:
                commands = [is_leader_commands(node, script, code)[caller] for node in nodes]
                compare_versions(OUTSIDE_CRON.format(role, caller), commands, count)


def is_leader_commands(node: Node, script: Path, code: int) -> dict[str, Command]:
    """Return a call of `is-leader` for each of `CALLERS`. The last looks most like a crontab line."""
    (program,) = node.program
    calls = [program, "is-leader"], [str(script), program], ["/bin/sh", "-c", f"{program} is-leader && true"]
    return {caller: Command(argv, node.socket, code) for caller, argv in zip(CALLERS, calls, strict=True)}


def compare_versions(case: str, commands: list[Command], rounds: int) -> None:
    """Time the checkout's command and the release's in turns, and report the ratio of their medians."""
    orders = [(-1) ** number for number in range(WARM_UP_RUNS + rounds)]  # neither always goes first
    pairs = [[time_ms(command) for command in commands[::order]][::order] for order in orders][WARM_UP_RUNS:]
    figures = (
        Figure("time", median(new for new, _ in pairs), "ms"),
        *ratio_figures(pairs, median, f"times {PREVIOUS_VERSION}", MAX_OUTSIDE_CRON_RATIO),
        Figure("of", rounds, "times"),
    )
    report_row(case, OWN, figures, f"against release {PREVIOUS_RELEASE}")


if __name__ == "__main__":
    sys.exit(main())
