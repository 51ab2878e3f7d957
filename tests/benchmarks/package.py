"""Size of the deb, as a file and installed on a machine of its own. Needs root.

python -m tests.benchmarks.package
"""

import sys

from tests.benchmarks.published import PACKAGE_SIZE
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.packaging.built import build
from tests.packaging.installed import installed
from tests.support.agents import short_directory


def main() -> int:
    """Run the benchmark, which has no goal."""
    with short_directory() as directory:
        package = build("deb", directory / "new", "--compression=xz")
        file_bytes = package.stat().st_size
        with installed(package) as node:
            installed_bytes = int(node.do("du -scb /usr/lib/leader /usr/share/doc/leader").split()[-2])
    figures = Figure("file", file_bytes / 1e6, "MB"), Figure("installed", installed_bytes / 1e6, "MB")
    report_row(PACKAGE_SIZE, OWN, figures, "the deb; installed with its bytecode")
    return exit_code()


if __name__ == "__main__":
    sys.exit(main())
