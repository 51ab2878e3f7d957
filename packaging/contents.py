"""Stages everything outside the virtual environment: commands, units, crontab and documentation.

The only configuration files are the launcher's crontab and two for needrestart, so an upgrade never prompts
about `leader.toml`.
"""

import gzip
import shutil
import sys
from datetime import UTC, datetime
from importlib.metadata import PackageMetadata, PathDistribution
from pathlib import Path

from common import CONFIGURATION_FILES, LIBRARIES, PACKAGING, PREFIX, copy, maintainer, run, source_date
from formats import render
from version import PROJECT, build_version

COMMANDS = ("leader", "leader-once")
UNIT_SUFFIXES = (".service", ".socket")
SHADOW_SETTING = "InaccessiblePaths=-/etc/shadow -/etc/gshadow\n"
ZSH_DIRECTORIES = {"deb": "vendor-completions", "rpm": "site-functions"}
GUIDE = (
    *("README.md", "CHANGELOG.md", "leader/**/*.md", "leader/manual/pictures/*.svg"),
    *("leader/manual/schemas/*.json", "examples/**/*", "packaging/systemd/**/*"),
    *("tests/benchmarks/*.md", "tests/benchmarks/results.svg"),
)
"""Documentation included in the package."""


def add_files(root: Path, kind: str) -> None:
    """Stage the command, the units, manual pages, completions and documents.

    The parent of `root` serves as scratch space.
    """
    (root / "etc/leader").mkdir(parents=True)
    (root / "usr/bin").mkdir(parents=True)
    # These must be copies. With a link, SELinux would use the target's label, which is that of a library.
    # Cron may not execute a library as its shell, and a service started from one may not connect to Redis.
    for name in COMMANDS:
        shutil.copy(root / PREFIX / "bin" / name, root / "usr/bin")
    shutil.copy(PACKAGING / "systemd/hold", root / PREFIX / "hold")
    for path, source in CONFIGURATION_FILES.items():
        (root / path).parent.mkdir(parents=True)
        shutil.copy(PACKAGING / source, root / path)
    for unit in (PACKAGING / "systemd").iterdir():
        if unit.suffix in UNIT_SUFFIXES:
            copy(unit, root / "usr/lib/systemd/system")
    if kind == "rpm":
        adapt_scanner_to_selinux(root / "usr/lib/systemd/system/leader-scan@.service")
    documents = root / "usr/share/doc/leader"
    add_guide(documents)
    for file in (PACKAGING / "systemd/drop-ins").iterdir():
        copy(file, documents / "examples/systemd")
    run(sys.executable, "-m", "leader", "config", "init", "--config", documents / "examples/leader.toml")
    (documents / "copyright").write_text(copyright_of(root / LIBRARIES))
    add_pages(root, kind, root.parent)
    if kind == "deb":
        write_compressed(documents / "changelog.gz", (PROJECT / "CHANGELOG.md").read_text())
        write_compressed(documents / "changelog.Debian.gz", debian_changelog())
        copy(PACKAGING / "package/deb/lintian-overrides", root / "usr/share/lintian/overrides", "leader")


def adapt_scanner_to_selinux(unit: Path) -> None:
    """Remove the shadow files from the scanner's inaccessible paths.

    SELinux's policy does not let systemd mount over them, so the unit would fail to start.
    """
    unit.write_text(unit.read_text().replace(SHADOW_SETTING, ""))


def add_guide(documents: Path) -> None:
    """Copy the README, manual and examples, keeping their layout so that links work."""
    for file in {file for pattern in GUIDE for file in PROJECT.glob(pattern) if file.is_file()}:
        if "__pycache__" not in file.parts:
            copy(file, documents / file.relative_to(PROJECT).parent)


def add_pages(root: Path, kind: str, scratch: Path) -> None:
    """Generate and stage the manual pages and shell completions."""
    written = {target: scratch / target for target in ("man", "completions")}
    for target, folder in written.items():
        run(sys.executable, "-m", "leader.manual", target, folder)
    for page in written["man"].iterdir():
        folder = root / f"usr/share/man/man{page.suffix[1:]}"
        folder.mkdir(parents=True, exist_ok=True)
        write_compressed(folder / f"{page.name}.gz", page.read_text())
    share = root / "usr/share"
    for name in COMMANDS:  # bash and fish look for a file of the command's name
        copy(written["completions"] / "leader.bash", share / "bash-completion/completions", name)
        copy(written["completions"] / "leader.fish", share / "fish/vendor_completions.d", f"{name}.fish")
    copy(written["completions"] / "_leader", share / "zsh" / ZSH_DIRECTORIES[kind])


def write_compressed(path: Path, text: str) -> None:
    """Write a reproducible gzip file."""
    path.write_bytes(gzip.compress(text.encode(), compresslevel=9, mtime=0))  # the level that Debian asks for


def copyright_of(packages: Path) -> str:
    """Return the copyright file, which also lists the licences of the dependencies."""
    found = (PathDistribution(folder).metadata for folder in sorted(packages.glob("*.dist-info")))
    lines = (f"{each['Name']} {each['Version']}: {licence_of(each)}" for each in found)
    return render("copyright", licence=(PROJECT / "LICENSE").read_text(), packages="\n".join(lines))


def licence_of(metadata: PackageMetadata) -> str:
    """Return the licence of an installed Python package."""
    classified = (line.split(":: ")[-1] for line in metadata.get_all("Classifier", []) if "License" in line)
    return metadata.get("License-Expression") or ", ".join(classified) or metadata["License"]


def debian_changelog() -> str:
    """Return the mandatory Debian changelog entry, which refers to changelog.gz."""
    when = datetime.fromtimestamp(source_date(), UTC).strftime("%a, %d %b %Y %H:%M:%S +0000")
    entry = "  * See changelog.gz in this directory."
    return f"leader ({build_version()}-1) unstable; urgency=medium\n\n{entry}\n\n -- {maintainer()}  {when}\n"
