"""Size of the package, and speed of its guards relative to the previous release's package.

    python -m tests.benchmarks.package [--rounds 30]

Each package is installed on a machine of its own, where an ordinary user calls the guards. The machines
take turns. Goal: no guard is more than 5 % slower. Needs root and the git history.
"""

import argparse
import shlex
import sys
from collections.abc import Sequence
from statistics import median

from tests.benchmarks.published import PACKAGE_SIZE, PACKAGED_GUARDS
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.e2e.released import PREVIOUS_RELEASE, VERSIONS
from tests.packaging.built import build
from tests.packaging.installed import installed, lead
from tests.packaging.machine import Machine
from tests.packaging.released import build_released_package
from tests.support.agents import short_directory

MAX_RATIO = 1.05
SETTINGS = """\
[jobs]
users = ["nobody"]
keep_output = true
log_output = true
[elections.default]
[elections.other]
priority = 0
"""
CALLS = (("leader is-leader", 0), ("leader is-leader other", 1), ("leader-once -c 'exit 7 # NOW'", 7))
"""The command and exit code for each of `PACKAGED_GUARDS`. NOW makes each line a new job."""
MEASURE = """
import statistics, subprocess, sys, time
times = []
for _ in range(7):
    time.sleep(0.05)
    command = [word.replace("NOW", str(time.time_ns())) for word in sys.argv[2:]]
    start = time.perf_counter()
    result = subprocess.run(command, env={"PATH": "/usr/bin:/bin"}, capture_output=True)
    times.append(time.perf_counter() - start)
    assert result.returncode == int(sys.argv[1]), result
print(statistics.median(times) * 1000)
"""


def main() -> int:
    """Run the benchmark; return 3 if a guard has become slower."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=30)
    rounds = parser.parse_args().rounds
    with short_directory() as directory:
        package = build("deb", directory / "new", "--compression=zstd")
        baseline = build_released_package(PREVIOUS_RELEASE, package, directory)
        with installed(package) as new, installed(baseline) as old:
            report_size(new, package.stat().st_size)
            for node in (new, old):
                lead(node, SETTINGS)
            for case, call in zip(PACKAGED_GUARDS, CALLS, strict=True):
                compare(case, (new, old), *call, rounds)
    return exit_code()


def report_size(node: Machine, file_bytes: int) -> None:
    """Report the size of the package's file, and of its installed programs and documents."""
    installed_bytes = int(node.do("du -scb /usr/lib/leader /usr/share/doc/leader").split()[-2])
    figures = Figure("file", file_bytes / 1e6, "MB"), Figure("installed", installed_bytes / 1e6, "MB")
    report_row(PACKAGE_SIZE, OWN, figures, "the deb; installed with its bytecode")


def compare(case: str, nodes: Sequence[Machine], command: str, expected_code: int, rounds: int) -> None:
    """Time a command with the new and the old package in turns, and report the medians."""
    line = f"python3 -c {shlex.quote(MEASURE)} {expected_code} {command}"
    orders = [(-1) ** number for number in range(rounds)]  # neither package always goes first
    pairs = [[float(node.do(line, "nobody")) for node in nodes[::order]][::order] for order in orders]
    figures = (
        Figure("time", median(new for new, _ in pairs), "ms"),
        Figure("time ratio", median(new / old for new, old in pairs), "times", most=MAX_RATIO),
    )
    report_row(case, OWN, figures, f"medians of {rounds} rounds; against {VERSIONS[PREVIOUS_RELEASE]}")


if __name__ == "__main__":
    sys.exit(main())
