"""Builds the Debian package or RPM for `make deb` and `make rpm`.

Files are staged in a directory that mirrors `/`, and nfpm builds either format from one description.
The package has a private virtual environment on the distribution's Python. It neither changes nor uses
the system's Python packages, and ignores a crontab's PYTHONPATH (-I).
"""

import argparse
import gzip
import os
import re
import shutil
import string
import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from email.parser import HeaderParser
from pathlib import Path

from version import build_version, commit_time

PROJECT = Path(__file__).resolve().parents[1]
PACKAGING = PROJECT / "packaging"
BUILD = PROJECT / "build"
WHEELS = BUILD / "wheels"
HOME = "usr/lib/leader"
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
"""Package architectures and their names in uname and wheel tags."""

OLDEST_GLIBC = 17
PIP = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet"]
OF_NO_USE = ("tests", "test", "include")
"""Folders of dependencies that nothing needs once they are installed."""

ZSH = {"deb": "vendor-completions", "rpm": "site-functions"}
OLDEST = (3, 11)
COMMANDS = ("leader", "leader-once")
OWN_PYTHON = ("leader-python", "leader-once")
"""Scripts that run in Python's isolated mode."""
FIRST_LINE = f"#!/{HOME}/bin/python -I\n"
GUIDE = (
    *("README.md", "leader/DESIGN.md", "leader/manual/**/*.md", "leader/manual/pictures/*.svg"),
    *("leader/manual/schemas/*.json", "examples/**/*", "packaging/systemd/**/*"),
    *("tests/benchmarks/RESULTS.md", "tests/benchmarks/results.svg"),
)
"""Documentation included in the package."""
COPYRIGHT = """\
leader: the licence is that of the file below, MIT.

{licence}
The folder /{home} holds these Python packages as well, each with its licence in its .dist-info (that of
Apache stands in /usr/share/common-licenses/Apache-2.0, too):

{packages}
"""


def main() -> None:
    """Build one package, and print where it is."""
    parser = argparse.ArgumentParser(description="Build a package of leader for this distribution.")
    parser.add_argument("format", choices=("deb", "rpm"))
    parser.add_argument(
        "--arch", choices=MACHINES, default=own_architecture(), help="by default this machine's"
    )
    parser.add_argument("--python", default="/usr/bin/python3", help="the distribution's Python")
    parser.add_argument("--to", type=Path, default=PROJECT / "dist", help="the folder for the package")
    parser.add_argument("--compression", default="zstd", help="xz makes it a little smaller, and takes long")
    arguments = parser.parse_args()
    root = BUILD / "package"
    shutil.rmtree(root, ignore_errors=True)
    python = run([arguments.python, "-c", "import sys; print('%d.%d' % sys.version_info[:2])"]).strip()
    if tuple(map(int, python.split("."))) < OLDEST:
        sys.exit(
            f"{arguments.python} is Python {python}, and leader needs 3.11: name another one with --python"
        )
    packages = make_environment(root / HOME, arguments.python, python, MACHINES[arguments.arch])
    trim(packages, has_tools=arguments.arch == own_architecture())
    add_files(root, packages, arguments.format)
    when = source_date()
    settle(root, packages, when, arguments.python)
    arguments.to.mkdir(exist_ok=True)
    description = BUILD / "nfpm.yaml"
    description.write_text(describe(root, packages, python, when, arguments))
    print(pack(description, arguments.format, when, arguments.to))


def own_architecture() -> str:
    """Return this machine's package architecture."""
    return next(name for name, machine in MACHINES.items() if machine == os.uname().machine)


def run(command: list[str], **environment: str) -> str:
    """Run a command, check its exit code and return its output."""
    done = subprocess.run(
        command, cwd=PROJECT, env=os.environ | environment, stdout=subprocess.PIPE, text=True, check=True
    )
    return done.stdout


# The environment.


def make_environment(home: Path, interpreter: str, python: str, machine: str) -> Path:
    """Create the staged virtual environment and return its site-packages."""
    run([interpreter, "-m", "venv", "--without-pip", "--symlinks", str(home)])
    packages = home / f"lib/python{python}/site-packages"
    install(packages, python, machine)
    for command in ("leader", *OWN_PYTHON):
        (packages / "bin" / command).rename(home / "bin" / command)
    shutil.rmtree(packages / "bin")
    for other in (home / "bin").iterdir():
        if other.name not in {"leader", *OWN_PYTHON, "python", "python3"}:
            other.unlink()
    link = home / "bin/python3"
    link.unlink()
    link.symlink_to(f"../../../bin/python{python}")
    for command in (home / "bin" / name for name in OWN_PYTHON):
        command.write_text(re.sub(r"^#!.*\n", FIRST_LINE, command.read_text(), count=1))
    shutil.rmtree(home / "include", ignore_errors=True)
    note = home / "pyvenv.cfg"
    lines = note.read_text().splitlines(keepends=True)
    note.write_text("".join(line for line in lines if not line.startswith("command")))
    return packages


def install(packages: Path, python: str, machine: str) -> None:
    """Install this project, from wheels that an earlier build has fetched, or else through the network.

    Only binary wheels are used, which allows building for another architecture.
    """
    for old in WHEELS.glob("leader-*.whl"):
        old.unlink()
    run([sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", str(WHEELS)])
    (wheel,) = WHEELS.glob("leader-*.whl")
    # redis-py needs async-timeout before Python 3.11.3, and Debian 12 has 3.11.2. pip evaluates such markers
    # for the interpreter that runs it, not for --python-version.
    requirements = [str(wheel), *(["async-timeout>=4.0.3"] if python == "3.11" else [])]
    newest = int(os.confstr("CS_GNU_LIBC_VERSION").rpartition(".")[2])
    platforms = [f"manylinux_2_{minor}_{machine}" for minor in range(newest, OLDEST_GLIBC - 1, -1)]
    ready = ["--only-binary", ":all:", "--implementation", "cp", "--python-version", python]
    ready += [word for name in (*platforms, f"manylinux2014_{machine}") for word in ("--platform", name)]
    local = ["--no-index", "--no-compile", "--find-links", str(WHEELS), "--target", str(packages)]
    installing = [*PIP, "install", *ready, *local, *requirements]
    if subprocess.run(installing, cwd=PROJECT, stderr=subprocess.DEVNULL, check=False).returncode != 0:
        run([*PIP, "download", *ready, "--dest", str(WHEELS), *requirements])
        run(installing)


def trim(packages: Path, *, has_tools: bool) -> None:
    """Remove build-only files and records of the build path."""
    for folder in [found for name in OF_NO_USE for found in packages.glob(f"*/{name}")]:
        if folder.is_dir():
            shutil.rmtree(folder)
    for record in ("RECORD", "direct_url.json", "INSTALLER", "REQUESTED"):
        for file in packages.glob(f"*.dist-info/{record}"):
            file.unlink()
    strip = shutil.which("strip")
    if strip and has_tools:
        run([strip, "--strip-unneeded", *map(str, packages.rglob("*.so"))])


# Other package contents.


def add_files(root: Path, packages: Path, kind: str) -> None:
    """Stage the command, the units, manual pages, completions and documents."""
    (root / "usr/bin").mkdir(parents=True)
    for name in COMMANDS:
        (root / "usr/bin" / name).symlink_to(f"../lib/leader/bin/{name}")
    shutil.copy(PACKAGING / "systemd/hold", root / HOME / "hold")
    for unit in (PACKAGING / "systemd").glob("*.service"):
        copy(unit, root / "usr/lib/systemd/system")
    documents = root / "usr/share/doc/leader"
    add_guide(documents)
    for file in (PACKAGING / "systemd/drop-ins").iterdir():
        copy(file, documents / "examples/systemd")
    run(
        [
            sys.executable,
            "-m",
            "leader",
            "config",
            "init",
            "--config",
            str(documents / "examples/leader.toml"),
        ]
    )
    (documents / "copyright").write_text(copyright_of(packages))
    add_pages(root, kind)
    if kind == "deb":
        write_compressed(documents / "changelog.gz", (PROJECT / "CHANGELOG.md").read_text())
        write_compressed(documents / "changelog.Debian.gz", debian_changelog())
        copy(PACKAGING / "package/deb/lintian-overrides", root / "usr/share/lintian/overrides", "leader")
    else:
        copy(PROJECT / "CHANGELOG.md", documents)


def add_guide(documents: Path) -> None:
    """Copy the README, manual and examples, keeping their layout so that links work."""
    for file in {file for pattern in GUIDE for file in PROJECT.glob(pattern) if file.is_file()}:
        if "__pycache__" not in file.parts:
            copy(file, documents / file.relative_to(PROJECT).parent)


def add_pages(root: Path, kind: str) -> None:
    """Manual pages, and completions where each shell looks for those of packages."""
    written = {what: BUILD / what for what in ("man", "completions")}
    for what, folder in written.items():
        run([sys.executable, "-m", "leader.manual", what, str(folder)])
    for page in written["man"].iterdir():
        folder = root / f"usr/share/man/man{page.suffix[1:]}"
        folder.mkdir(parents=True, exist_ok=True)
        write_compressed(folder / f"{page.name}.gz", page.read_text())
    share = root / "usr/share"
    for name in COMMANDS:  # bash and fish look for a file of the command's name
        copy(written["completions"] / "leader.bash", share / "bash-completion/completions", name)
        copy(written["completions"] / "leader.fish", share / "fish/vendor_completions.d", f"{name}.fish")
    copy(written["completions"] / "_leader", share / "zsh" / ZSH[kind])


def copy(file: Path, folder: Path, name: str = "") -> None:
    """Copy a file, creating the target directory."""
    folder.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(file, folder / (name or file.name))


def write_compressed(path: Path, text: str) -> None:
    """Write a reproducible gzip file."""
    path.write_bytes(gzip.compress(text.encode(), mtime=0))


def copyright_of(packages: Path) -> str:
    """Return the licence, and those of all that is in the environment."""
    listed = (metadata(folder) for folder in sorted(packages.glob("*.dist-info")))
    lines = [f"{name} {version}: {licence}" for name, version, licence in listed if name != "leader"]
    return COPYRIGHT.format(licence=(PROJECT / "LICENSE").read_text(), home=HOME, packages="\n".join(lines))


def metadata(folder: Path) -> tuple[str, str, str]:
    """Name, version and licence of an installed Python package."""
    told = HeaderParser().parsestr((folder / "METADATA").read_text(encoding="utf-8"))
    classified = [
        line.split("::")[-1].strip() for line in told.get_all("Classifier", []) if "License" in line
    ]
    licence = told["License-Expression"] or ", ".join(classified) or told["License"] or "see there"
    return told["Name"], told["Version"], licence


def debian_changelog() -> str:
    """Return the mandatory Debian changelog entry, which refers to changelog.gz."""
    when = datetime.fromtimestamp(source_date(), UTC).strftime("%a, %d %b %Y %H:%M:%S +0000")
    entry = "  * What has changed stands in changelog.gz beside this file."
    return f"leader ({build_version()}-1) unstable; urgency=medium\n\n{entry}\n\n -- {maintainer()}  {when}\n"


# Packing.


def settle(root: Path, packages: Path, when: int, interpreter: str) -> None:
    """Normalize permissions and timestamps, and compile the bytecode.

    An unprivileged `leader is-leader` cannot write bytecode, and would recompile on every call.
    """
    for path in everything(root):
        if not path.is_symlink():
            path.chmod(0o755 if path.is_dir() or path.stat().st_mode & 0o100 else 0o644)
        os.utime(path, (when, when), follow_symlinks=False)
    compiling = ["-m", "compileall", "-q", "--invalidation-mode", "timestamp", "-j", "0"]
    run([interpreter, *compiling, "-s", str(root), "-p", "/", str(packages)])
    for path in everything(root):
        os.utime(path, (when, when), follow_symlinks=False)


def everything(root: Path) -> Iterator[Path]:
    """All files and folders below, and the folder itself."""
    yield root
    yield from root.rglob("*")


def describe(root: Path, packages: Path, python: str, when: int, asked: argparse.Namespace) -> str:
    """Return the nfpm configuration for the staged files."""
    major, minor = python.split(".")
    values = {
        "arch": asked.arch,
        "version": build_version(),
        "maintainer": maintainer(),
        "date": datetime.fromtimestamp(when, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "root": str(root),
        "python": python,
        "next_python": f"{major}.{int(minor) + 1}",
        "glibc": glibc(packages),
        "compression": asked.compression,
    }
    return string.Template((PACKAGING / "package/nfpm.yaml").read_text()).substitute(values)


def pack(description: Path, kind: str, when: int, to: Path) -> Path:
    """Make the package that is described there."""
    nfpm = str(Path(sys.executable).with_name("nfpm"))
    said = run(
        [nfpm, "package", "-f", str(description), "-p", kind, "-t", f"{to}/"], SOURCE_DATE_EPOCH=str(when)
    )
    return Path(said.rpartition("created package: ")[2].strip())


def maintainer() -> str:
    """Return the maintainer, from DEBFULLNAME and DEBEMAIL."""
    name = os.environ.get("DEBFULLNAME", "the leader authors")
    return f"{name} <{os.environ.get('DEBEMAIL', 'leader@localhost')}>"


def glibc(packages: Path) -> str:
    """Return the oldest C library that all compiled modules run with, by the tags of their wheels."""
    tags = (
        re.findall(r"manylinux_(\d+)_(\d+)_", file.read_text()) for file in packages.glob("*.dist-info/WHEEL")
    )
    oldest = max(min((int(major), int(minor)) for major, minor in several) for several in tags if several)
    return ".".join(map(str, oldest))


def source_date() -> int:
    """Return a reproducible timestamp: SOURCE_DATE_EPOCH, the commit time, or the source's mtime."""
    fallback = (PROJECT / "pyproject.toml").stat().st_mtime
    return int(os.environ.get("SOURCE_DATE_EPOCH") or commit_time() or fallback)


if __name__ == "__main__":
    main()
