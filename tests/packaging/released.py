"""The packages of released versions, made from the project's history."""

import shutil
import sys
from pathlib import Path

import pytest

from tests.e2e.installed import build_once, run
from tests.e2e.released import VERSIONS, extract_release

REASSEMBLED_RELEASES = ("7558f05", "c08ba84")
"""These releases had no lock file, and their build needs a tool that is no longer installed."""
BASE_RELEASE = "8675ac3c"
"""The last release whose package has the same layout."""


def released_package(commit: str, current: Path, factory: pytest.TempPathFactory) -> Path:
    """Return a release's package, of the same kind as the `current` one. It is built once per test run."""
    kind = current.suffix.removeprefix(".")

    def build(shared: Path) -> None:
        directory = factory.mktemp("released")
        if commit in REASSEMBLED_RELEASES:
            base = released_package(BASE_RELEASE, current, factory)
            built = _reassemble_deb(extract_release(directory, commit), VERSIONS[commit], base, directory)
        else:
            built = build_released_package(commit, current, directory)
        shared.mkdir()
        shutil.move(built, shared)

    (package,) = build_once(factory, f"{kind}-{commit}", build).iterdir()
    return package


def build_released_package(commit: str, current: Path, directory: Path) -> Path:
    """Build a package of the same kind as the `current` one, with a release's own build script."""
    source = extract_release(directory, commit)
    kind, output = current.suffix.removeprefix("."), directory / "packages"
    run([sys.executable, "packaging/build.py", kind, "--to", str(output), "--compression=none"], source)
    (package,) = output.glob(f"*.{kind}")
    return package


def _reassemble_deb(source: Path, version: str, base: Path, directory: Path) -> Path:
    """Put the released code, launchers, units and scripts into a later package, beside its libraries."""
    root = directory / "root"
    run(["dpkg-deb", "--raw-extract", str(base), str(root)])
    (code,) = root.glob("usr/lib/leader/lib/*/site-packages/leader")
    for released, target in (("leader", code), ("packaging/systemd", root / "usr/lib/systemd/system")):
        shutil.rmtree(target)
        shutil.copytree(source / released, target, ignore=shutil.ignore_patterns("drop-ins", "hold"))
    run(["/usr/bin/python3", "-m", "compileall", "-q", "--invalidation-mode=checked-hash", str(code)])
    for launcher in (source / "packaging/bin").iterdir():
        text = launcher.read_text().replace("#!python", "#!/usr/lib/leader/bin/python -I")
        (root / "usr/lib/leader/bin" / launcher.name).write_text(text)
    for name in ("postinst", "prerm", "postrm"):
        shutil.copyfile(source / "packaging/package/deb" / name, root / "DEBIAN" / name)
    (root / "DEBIAN/md5sums").unlink()
    run(["sed", "-i", f"s/^Version: .*/Version: {version}-1/", str(root / "DEBIAN/control")])
    package = directory / "released.deb"
    run(["dpkg-deb", "-Znone", "--root-owner-group", "--build", str(root), str(package)])
    return package
