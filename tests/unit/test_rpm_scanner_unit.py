"""The scanner's unit in the RPM, which must be able to start under SELinux."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

PACKAGING = Path(__file__).parents[2] / "packaging"
PROGRAM = "import contents, pathlib, sys; contents.adapt_scanner_to_selinux(pathlib.Path(sys.argv[1]))"


def inaccessible_paths(unit: Path) -> set[str]:
    """Return the paths that a unit hides."""
    return set(" ".join(re.findall(r"(?m)^InaccessiblePaths=(.*)$", unit.read_text())).split())


def test_rpm_unit_hides_the_same_paths_except_the_shadow_files(tmp_path: Path) -> None:
    """The build replaces a literal line, so an edit of the unit could disable the change unnoticed."""
    original = PACKAGING / "systemd/leader-scan@.service"
    adapted = Path(shutil.copy(original, tmp_path))
    # The build scripts are no package, and import each other from their directory.
    subprocess.run([sys.executable, "-B", "-c", PROGRAM, str(adapted)], cwd=PACKAGING, check=True)
    assert inaccessible_paths(original) - inaccessible_paths(adapted) == {"-/etc/shadow", "-/etc/gshadow"}
