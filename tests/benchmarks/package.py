"""Size of the package, and speed of its guards.

    python -m tests.benchmarks.package [--rounds 15]

The package is installed on a machine of its own, where an ordinary user calls the guards. Needs root.
"""

import argparse
import shlex
import sys
from statistics import median

from tests.benchmarks.published import PACKAGE_SIZE, PACKAGED_GUARDS
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.packaging.built import build
from tests.packaging.installed import installed, lead
from tests.packaging.machine import Machine
from tests.support.agents import short_directory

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
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=15)
    rounds = parser.parse_args().rounds
    with short_directory() as directory:
        package = build("deb", directory / "new", "--compression=xz")
        with installed(package) as node:
            report_size(node, package.stat().st_size)
            lead(node, SETTINGS)
            for case, call in zip(PACKAGED_GUARDS, CALLS, strict=True):
                compare(case, node, *call, rounds)
    return exit_code()


def report_size(node: Machine, file_bytes: int) -> None:
    """Report the size of the package's file, and of its installed programs and documents."""
    installed_bytes = int(node.do("du -scb /usr/lib/leader /usr/share/doc/leader").split()[-2])
    figures = Figure("file", file_bytes / 1e6, "MB"), Figure("installed", installed_bytes / 1e6, "MB")
    report_row(PACKAGE_SIZE, OWN, figures, "the deb; installed with its bytecode")


def compare(case: str, node: Machine, command: str, expected_code: int, rounds: int) -> None:
    """Time a command and the bare interpreter in turns, and report the medians."""
    # The system's `python3` would also load the .pth files of its packages, which the guards do not.
    calls = f"{expected_code} {command}", "0 /usr/lib/leader/bin/python -I -c pass"
    lines = [f"python3 -c {shlex.quote(MEASURE)} {call}" for call in calls]
    pairs = [[float(node.do(line, "nobody")) for line in lines] for _ in range(rounds)]
    figures = (
        Figure("time", median(own for own, _ in pairs), "ms"),
        Figure("time ratio", median(own / bare for own, bare in pairs), "times bare Python"),
    )
    report_row(case, OWN, figures, f"medians of {rounds} rounds")


if __name__ == "__main__":
    sys.exit(main())
