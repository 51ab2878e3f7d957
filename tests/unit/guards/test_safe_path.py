"""Which symlinks `SafePathResolver` follows. `tests/integration/test_links.py` has real users and races."""

import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.guards import safe_path
from leader.guards.safe_path import MAX_LINKS, SafePathResolver, UntrustedLinkError
from tests.unit.guards.descriptors import open_files

ROOT, USER, OTHER = 0, 1000, 2000


class Owners:
    """Replaces the module `os`, so that files have other owners without the rights of root."""

    def __init__(self) -> None:
        self.by_name: dict[str, int] = {}

    def __getattr__(self, name: str):
        return getattr(os, name)

    def geteuid(self) -> int:
        return USER

    def fstat(self, descriptor: int) -> SimpleNamespace:
        name = Path(f"/proc/self/fd/{descriptor}").readlink().name
        return SimpleNamespace(st_mode=os.fstat(descriptor).st_mode, st_uid=self.by_name.get(name, USER))


@pytest.fixture(autouse=True)
def owners(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, int]]:
    """Work in a directory with `release/file`, and check that no descriptor is left open there."""
    (tmp_path / "release").mkdir()
    (tmp_path / "release/file").touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(safe_path, "os", replacement := Owners())
    yield replacement.by_name
    assert open_files(tmp_path.resolve()) == []


def resolve(path: str) -> str:
    """Return the resolved path, relative to the working directory."""
    directory, name = SafePathResolver().open_parent(path)
    resolved = Path(f"/proc/self/fd/{directory}").readlink() / name
    os.close(directory)
    return os.path.relpath(resolved)


@pytest.mark.parametrize(
    "path", ["release/file", "./release//file/", "release/../release/file", "{}/release/file"]
)
def test_relative_and_absolute_paths_name_the_same_file(path: str) -> None:
    """Extra slashes do not matter."""
    assert resolve(path.format(Path.cwd())) == "release/file"


def test_root_directory_is_resolved() -> None:
    """The caller can then say that it is no file."""
    assert resolve("/") == os.path.relpath("/")


@pytest.mark.parametrize(
    ("path", "error"), [("missing/term", FileNotFoundError), ("release/file/term", NotADirectoryError)]
)
def test_path_through_anything_but_a_directory_fails_with_the_systems_error(path, error) -> None:
    """Only the last component may be missing."""
    with pytest.raises(error):
        resolve(path)


@pytest.mark.parametrize(
    ("path", "link_owner", "release_owner", "is_followed"),
    [
        ("term", USER, OTHER, True),
        ("term", ROOT, OTHER, True),
        ("term", OTHER, OTHER, False),
        ("current/file", USER, OTHER, True),
        ("current/file", OTHER, OTHER, True),
        ("current/file", OTHER, USER, False),
    ],
)
def test_another_users_link_is_followed_only_to_that_users_directory(
    owners, path, link_owner, release_owner, is_followed
) -> None:
    """That user can write there anyway."""
    Path("term").symlink_to("release/file")
    Path("current").symlink_to("release")
    owners.update(term=link_owner, current=link_owner, release=release_owner)
    if is_followed:
        assert resolve(path) == "release/file"
    else:
        with pytest.raises(UntrustedLinkError, match=rf"is a symlink owned by another user \(uid {OTHER}\)"):
            resolve(path)


def test_chain_of_links_is_limited_as_in_the_kernel() -> None:
    """Its last link may name a file that does not exist yet."""
    for number in range(1, MAX_LINKS + 2):
        Path(str(number)).symlink_to(str(number - 1))
    assert resolve(str(MAX_LINKS)) == "0"
    with pytest.raises(OSError, match="Too many levels of symbolic links"):
        resolve(str(MAX_LINKS + 1))
