"""Which files setup closes to other users. tests/e2e/test_setup.py also checks their group."""

import os
import stat
from pathlib import Path

import pytest

from leader.admin.setup import files
from leader.config.load import load
from leader.node import origin


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Provide the configuration directory of a machine without the group `leader`."""
    path = tmp_path.resolve() / "leader"
    path.mkdir()
    monkeypatch.setattr(files, "FOLDER", str(path))
    monkeypatch.setattr(files, "GROUP", "no-such-group")
    return path


def write_readable(path: Path, text: str) -> Path:
    """Write a file that every user can read."""
    path.write_text(text)
    path.chmod(0o644)
    return path


def closed_files(folder: Path, url: str, keys: str = "") -> list[Path]:
    """Set the permissions for a configuration, and return the files that other users can no longer read."""
    text = f'cluster = "prod"\n[quorum]\ninstances = ["{url}"]\n{keys}\n'
    reported = files.set_permissions(load(str(write_readable(folder / files.CONFIGURATION, text))))
    paths = (path for path in folder.parent.rglob("*") if path.is_file())
    assert reported == [path for path in paths if not path.stat().st_mode & stat.S_IROTH]
    return reported


def test_configuration_is_closed_only_if_it_has_a_password(folder: Path) -> None:
    """Ordinary users read it for `leader doctor`."""
    assert closed_files(folder, "redis://a") == []
    assert closed_files(folder, "redis://:sesame@a") == [folder / files.CONFIGURATION]


@pytest.mark.parametrize("is_inside", [True, False])
def test_password_file_is_closed_only_in_the_configuration_directory(folder, is_inside) -> None:
    """Another program may need one that is elsewhere."""
    path = write_readable((folder if is_inside else folder.parent) / "secret", "sesame")
    assert closed_files(folder, "redis://a", f'password_file = "{path}"') == [path] * is_inside


@pytest.mark.needs("openssl")
def test_certificate_file_is_closed_if_it_has_the_key(folder: Path) -> None:
    """Without the key, it is public."""
    both = files.new_secrets()[files.CERTIFICATE]
    path = write_readable(folder / "own.pem", both[both.index("-----BEGIN CERTIFICATE") :])
    assert closed_files(folder, "rediss://a", f'tls.pinned_file = "{path}"') == []
    write_readable(path, both)
    assert closed_files(folder, "rediss://a", f'tls.pinned_file = "{path}"') == [path]


@pytest.mark.parametrize(
    ("existing", "written", "keeps_origin"),
    [
        ((), files.CONFIGURATION, False),
        ((), files.PASSWORD, True),
        ((files.CONFIGURATION,), files.CONFIGURATION, True),
    ],
)
def test_only_a_first_configuration_makes_the_node_forget_its_origin(
    folder: Path, monkeypatch, existing, written, keeps_origin
) -> None:
    """A machine whose configuration was deleted has left its cluster on purpose."""
    monkeypatch.setattr(files, "SYSTEM_STATE_DIR", str(folder.parent))
    for path in (folder.parent / origin.FILE, *(folder / name for name in existing)):
        path.touch()
    files.write({written: "text"})
    assert (folder.parent / origin.FILE).exists() is keeps_origin


def test_private_files_are_shared_with_the_services_group(folder: Path, monkeypatch) -> None:
    """So is a secret that was public. The configuration has no secret, and stays public."""
    monkeypatch.setattr(files, "GROUP", os.getgid())
    password = write_readable(folder / "secret", "sesame")
    (folder / files.CERTIFICATE).touch(0o600)
    text = f'cluster = "prod"\n[quorum]\ninstances = ["redis://a"]\npassword_file = "{password}"\n'
    config = load(str(write_readable(folder / files.CONFIGURATION, text)))
    assert (files.set_permissions(config), files.set_permissions(config)) == ([password], [])
    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in folder.iterdir()}
    assert modes == {"secret": 0o640, files.CERTIFICATE: 0o640, files.CONFIGURATION: 0o644}
