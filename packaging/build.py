"""Builds the Debian package or RPM for `make deb` and `make rpm`.

Files are staged in a directory that mirrors `/`, from which dpkg-deb or rpmbuild writes the package.
"""

import argparse
import os
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from common import MACHINES, source_date
from contents import add_files
from environment import create_environment
from formats import RPM_PAYLOADS, PackageSpec, write_deb, write_rpm
from version import PROJECT

TOOLS = {"deb": ("dpkg-deb", "apt install dpkg"), "rpm": ("rpmbuild", "dnf install rpm-build")}


def main() -> None:
    """Build one package and print its path."""
    arguments = parse_arguments()
    tool, install_command = TOOLS[arguments.format]
    if not shutil.which(tool):
        sys.exit(f"{tool} is required to build this package: {install_command}")
    os.umask(0o022)
    arguments.to.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(prefix="leader-package-") as scratch:
        root = Path(scratch, "root")
        packages = create_environment(root, MACHINES[arguments.arch])
        add_files(root, packages, arguments.format)
        normalize(root, source_date())
        spec = PackageSpec(arguments.arch, arguments.compression)
        write = write_deb if arguments.format == "deb" else write_rpm
        print(write(root, spec, arguments.to.resolve()))


def parse_arguments() -> argparse.Namespace:
    """Parse the command line."""
    native = next((name for name, machine in MACHINES.items() if machine == os.uname().machine), None)
    parser = argparse.ArgumentParser(description="Build a package of leader.")
    parser.add_argument("format", choices=TOOLS)
    parser.add_argument("--arch", choices=MACHINES, default=native, required=native is None)
    parser.add_argument("--python", help="ignored: the package runs on every supported Python")
    parser.add_argument("--to", type=Path, default=PROJECT / "dist", help="the output directory")
    parser.add_argument("--compression", choices=RPM_PAYLOADS, default="zstd", help="xz is smaller, but slow")
    return parser.parse_args()


def normalize(root: Path, timestamp: int) -> None:
    """Make permissions and modification times reproducible."""
    for path in (root, *root.rglob("*")):
        if not path.is_symlink():
            path.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)
        os.utime(path, (timestamp, timestamp), follow_symlinks=False)


if __name__ == "__main__":
    main()
