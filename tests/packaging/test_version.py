"""Build versions increase with each commit, however the source was obtained."""

import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from leader import __version__
from packaging.version import Version
from tests.e2e.installed import PROJECT, build_wheel, run
from tests.e2e.released import VERSIONS

pytestmark = pytest.mark.needs("git")
FIRST = f"{__version__}.post20300131235959"
SECOND = f"{__version__}.post20300201000000"
ASCENDING = [
    *((f"{version}.post20300131235959", __version__) for version in sorted(set(VERSIONS.values()))),
    (__version__, FIRST),
    (FIRST, SECOND),
    ("1.0.0.post2030", "1.0.1"),
]
"""Pairs of an older and a newer version. Every build of a released version is older than this one."""


def commit(repository: Path, time: str) -> None:
    """Commit all files at the given time."""
    git = ["env", f"GIT_COMMITTER_DATE={time}", "GIT_CONFIG_GLOBAL=/dev/null", "git"]
    identity = ["-c", "user.name=test", "-c", "user.email=test@localhost"]
    run([*git, "add", "."], repository)
    run([*git, *identity, "commit", "--allow-empty", "--message", time], repository)


def wheel_version(source: Path) -> str:
    """Build a wheel and return its version, which `leader.__version__` must match."""
    wheel = build_wheel(source / "wheel", source)
    version = wheel.name.split("-")[1]
    with zipfile.ZipFile(wheel) as archive:
        assert archive.namelist().count("leader/__init__.py") == 1
        assert f'__version__ = "{version}"' in archive.read("leader/__init__.py").decode()
    return version


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """A repository with the project's build files, one commit and no tags."""
    root = tmp_path / "repository"
    shutil.copytree(PROJECT / "packaging", root / "packaging")
    (root / "packaging/commit-time").write_text("$Format:%ct$\n")  # these tests may run from an archive
    (root / "leader").mkdir()
    for name in ("pyproject.toml", "README.md", "LICENSE", "leader/__init__.py"):
        shutil.copy(PROJECT / name, root / name)
    run(["git", "init"], root)
    commit(root, "2030-01-31T23:59:59Z")
    return root


def test_shallow_clone_of_a_later_commit_has_a_higher_version(repository: Path, tmp_path: Path) -> None:
    """The version increases, regardless of the committer's time zone."""
    commit(repository, "2030-01-31T19:00:00-05:00")
    run(["git", "clone", "--depth=1", repository.as_uri(), "clone"], tmp_path)
    assert wheel_version(tmp_path / "clone") == SECOND


@pytest.mark.parametrize(
    "export",
    [
        ["git", "archive", "--prefix=leader/", "--output=source.tar.gz", "HEAD"],
        [sys.executable, "-m", "hatchling", "build", "--target=sdist", "--directory=."],
    ],
    ids=["archive", "sdist"],
)
def test_exported_source_keeps_its_version(repository: Path, tmp_path: Path, export: list[str]) -> None:
    """No repository is needed."""
    run(export, repository)
    run(["tar", "--strip-components=1", "-xf", str(next(repository.glob("*.tar.gz")))], tmp_path)
    assert wheel_version(tmp_path) == FIRST


def test_plain_copy_has_the_release_number(repository: Path, tmp_path: Path) -> None:
    """An enclosing repository is ignored."""
    (repository / ".git").rename(tmp_path / ".git")
    assert wheel_version(repository) == __version__


def test_pip_on_an_old_python_names_the_required_version(tmp_path: Path) -> None:
    """It runs the build's version hook first. Debian's own Python is too old."""
    python = "/usr/bin/python3"
    subprocess.run([python, "-m", "venv", tmp_path], check=True)
    command = [tmp_path / "bin/pip", "install", PROJECT]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "Traceback" not in result.stdout + result.stderr
    assert "requires Python 3.15 or later, but this is 3." in result.stdout + result.stderr


@pytest.mark.needs("dpkg", "rpm")
@pytest.mark.parametrize(("older", "newer"), ASCENDING)
def test_package_managers_agree_on_the_order(older: str, newer: str) -> None:
    """Uses the comparison functions behind pip, apt and dnf."""
    assert Version(older) < Version(newer)
    run(["dpkg", "--compare-versions", f"{older}-1", "lt", f"{newer}-1"])
    run(["rpm", "--eval", f"%{{lua: assert(rpm.vercmp('{older}', '{newer}') < 0)}}"])
