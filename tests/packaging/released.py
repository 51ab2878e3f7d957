"""The Debian package of the last release, reassembled from the project's history.

Its code, launchers, units and package scripts are the released ones. The bundled libraries and documentation
are today's, because that release had no lock file and its build needs a tool that is no longer installed.
"""

import shutil
from pathlib import Path

from tests.e2e.installed import run
from tests.e2e.released import RELEASES, install_release

VERSION = "0.1.0"


def build_released_deb(current: Path, directory: Path) -> Path:
    """Replace this project's files in the current package with the released ones."""
    source = install_release(directory, RELEASES[-1]).source
    root = directory / "root"
    run(["dpkg-deb", "--raw-extract", str(current), str(root)])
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
    run(["sed", "-i", f"s/^Version: .*/Version: {VERSION}-1/", str(root / "DEBIAN/control")])
    package = directory / "released.deb"
    run(["dpkg-deb", "-Znone", "--root-owner-group", "--build", str(root), str(package)])
    return package
