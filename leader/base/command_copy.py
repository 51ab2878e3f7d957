"""The copies of the shell scripts `leader` and `leader-once` that `--install-service` puts into /usr/bin.

A link would not do. If the disk fills up or the power fails during a later upgrade, pip can leave its script
empty. A shell runs that with exit code 0, so `leader is-leader && JOB` would start the job on a follower.
A copy is replaced atomically, and notices if the Python script in the environment is empty.
"""

import os
import re
from pathlib import Path

from leader.base.files import read_limited

MAX_SCRIPT_BYTES = 65_536


def render_copy(script: Path) -> str:
    """Return a script's text, with the path of its Python part instead of the search beside `$0`."""
    search = re.compile(r'^if \[ -x "\$0-python" \].*?^fi$', re.DOTALL | re.MULTILINE)
    return search.sub(f'set -- {script}-python "$@"', script.read_text(encoding="utf-8"))


def is_link_or_copy(command: str | Path, script: str | Path) -> bool:
    """Return whether a command is this script, a link to it, or the result of `render_copy`."""
    if os.path.realpath(command) == os.path.realpath(script):
        return True
    try:
        text = read_limited(command, MAX_SCRIPT_BYTES) if Path(command).is_file() else b""
    except OSError:
        return False
    return os.fsencode(f"\nset -- {script}-python ") in text
