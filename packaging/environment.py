"""Stages the package's private virtual environment.

It runs on the distribution's /usr/bin/python3.N, whichever version `python3` is. It neither changes nor uses
the system's Python packages, and ignores a crontab's PYTHONPATH (-I).
"""

import fcntl
import hashlib
import os
import re
import shutil
import sys
import zipfile
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from common import PACKAGING, PREFIX, run
from version import PROJECT

LOCK_FILE = PACKAGING / "lock/runtime.txt"
CACHE = PROJECT / "build/dependencies"
MIN_PYTHON = (3, 11)
MIN_GLIBC_MINOR = 17
UNUSED_DIRECTORIES = ("bin", "*/tests", "*/test", "*/include", "*.data")
INSTALLER_RECORDS = ("RECORD", "direct_url.json", "INSTALLER", "REQUESTED")
PYTHON_LAUNCHERS = {"leader-python": "leader-python", "leader-once": "leader-once-python"}
"""Installed names and their sources. At this fixed path, leader-once needs no shell wrapper."""


@dataclass(frozen=True, slots=True)
class Interpreter:
    """A Python executable and its version, such as 3.11."""

    path: str
    version: str

    @property
    def site_packages(self) -> str:
        """The environment's library directory, relative to the root directory."""
        return f"{PREFIX}/lib/python{self.version}/site-packages"


def find_interpreter(requested: str | None) -> Interpreter:
    """Return the requested Python, else the system's default, else its oldest supported version."""
    system = [*Path("/usr/bin").glob("python3"), *sorted(Path("/usr/bin").glob("python3.[1-9][0-9]"))]
    for path in [requested] if requested else map(str, system):
        version = run(path, "-c", "import sys; print('%d.%d' % sys.version_info[:2])").strip()
        if tuple(map(int, version.split("."))) >= MIN_PYTHON:
            return Interpreter(path, version)
        if requested:
            sys.exit(f"{requested} is Python {version}, but leader needs 3.11 or later")
    sys.exit("/usr/bin has no Python 3.11 or later: install one, such as the package python3.11")


def create_environment(root: Path, interpreter: Interpreter, machine: str) -> Path:
    """Create the environment under `root` and return its site-packages."""
    packages = root / interpreter.site_packages
    install_project(packages, interpreter)
    shutil.copytree(cached_dependencies(interpreter, machine), packages, dirs_exist_ok=True)
    # Written by hand, because the output of venv depends on the path and name of the build's interpreter.
    prefix = root / PREFIX
    (prefix / "pyvenv.cfg").write_text("home = /usr/bin\ninclude-system-site-packages = false\n")
    (prefix / "lib64").symlink_to("lib")
    programs = prefix / "bin"
    programs.mkdir()
    for name in ("python", "python3"):
        (programs / name).symlink_to(f"../../../bin/python{interpreter.version}")
    shutil.copy(PACKAGING / "bin/leader", programs)
    for name, source in PYTHON_LAUNCHERS.items():
        script = (PACKAGING / "bin" / source).read_text()
        (programs / name).write_text(script.replace("#!python", f"#!/{PREFIX}/bin/python -I", 1))
    for name in ("leader", *PYTHON_LAUNCHERS):
        (programs / name).chmod(0o755)
    return packages


def install_project(packages: Path, interpreter: Interpreter) -> None:
    """Build this project's wheel and unpack it."""
    with TemporaryDirectory() as scratch:
        run(sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", scratch)
        (wheel,) = Path(scratch).glob("*.whl")
        with zipfile.ZipFile(wheel) as archive:
            archive.extractall(packages)
    trim_and_compile(packages, interpreter)


def cached_dependencies(interpreter: Interpreter, machine: str) -> Path:
    """Return a directory with the locked dependencies, reusing it until one of its inputs changes."""
    options = wheel_options(interpreter, machine)
    inputs = (LOCK_FILE.read_text(), Path(__file__).read_text(), options, run(interpreter.path, "-VV"))
    cached = CACHE / hashlib.sha256(repr(inputs).encode()).hexdigest()[:16]
    CACHE.mkdir(parents=True, exist_ok=True)
    with cached.with_suffix(".lock").open("w") as lock, TemporaryDirectory(dir=CACHE) as scratch:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not cached.exists():
            packages = Path(scratch, "packages")
            locked = ("--require-hashes", "--no-deps", "--requirement", LOCK_FILE)
            run(
                sys.executable,
                "-m",
                "pip",
                "install",
                "-q",
                "--no-compile",
                "-t",
                packages,
                *locked,
                *options,
            )
            if machine == os.uname().machine and shutil.which("strip"):
                run("strip", "--strip-unneeded", *packages.rglob("*.so"))
            trim_and_compile(packages, interpreter)
            packages.rename(cached)
    return cached


def wheel_options(interpreter: Interpreter, machine: str) -> list[str]:
    """Return pip's options for the target. Using only wheels allows building for another architecture."""
    newest = int(os.confstr("CS_GNU_LIBC_VERSION").split(".")[1])
    tags = [*(f"manylinux_2_{minor}" for minor in range(newest, MIN_GLIBC_MINOR - 1, -1)), "manylinux2014"]
    platforms = [f"--platform={tag}_{machine}" for tag in tags]
    return ["--only-binary=:all:", "--implementation=cp", "--python-version", interpreter.version, *platforms]


def trim_and_compile(packages: Path, interpreter: Interpreter) -> None:
    """Remove unused files and records of the build path, and compile the bytecode.

    An unprivileged `leader is-leader` cannot write bytecode, and would recompile on every call.
    """
    for directory in [path for pattern in UNUSED_DIRECTORIES for path in packages.glob(f"{pattern}/")]:
        shutil.rmtree(directory)
    for record in [path for name in INSTALLER_RECORDS for path in packages.glob(f"*.dist-info/{name}")]:
        record.unlink()
    paths = ("-s", packages, "-p", f"/{interpreter.site_packages}", packages)
    run(interpreter.path, "-I", "-m", "compileall", "-q", "--invalidation-mode=timestamp", *paths)


def min_glibc(packages: Path) -> str:
    """Return the oldest glibc that supports all compiled modules, according to their wheel tags."""
    wheels = (re.findall(r"manylinux_2_(\d+)_", file.read_text()) for file in packages.glob("*/WHEEL"))
    return f"2.{max(min(map(int, minors)) for minors in wheels if minors)}"
