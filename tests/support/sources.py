"""Copies of the project's source, which a test may change."""

import shutil
from pathlib import Path

from tests.support.node import PROJECT


def copy_source(folder: str, directory: Path) -> Path:
    """Copy a folder of the project to the same place below `directory`, and return the copy.

    Bytecode is left out: another worker may be writing it, or root may have made it unreadable.
    """
    return shutil.copytree(PROJECT / folder, directory / folder, ignore=shutil.ignore_patterns("__pycache__"))
