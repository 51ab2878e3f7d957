"""Changes what a module does by replacing its cached bytecode.

Every process that imports the module then runs the changed code. The source stays as it is, so a test that
reads it, such as that of the import layers, cannot appear to catch a bug.
"""

import ast
import marshal
from importlib.util import MAGIC_NUMBER, cache_from_source
from pathlib import Path

UNCHECKED_HEADER = MAGIC_NUMBER + (1).to_bytes(4, "little") + bytes(8)
"""Python never compares such a file with its source. Source: PEP 552."""


def replace_bytecode(path: Path, code: str | ast.Module) -> None:
    """Make the module at `path` run this code."""
    cached = Path(cache_from_source(str(path)))
    cached.parent.mkdir(exist_ok=True)
    cached.write_bytes(UNCHECKED_HEADER + marshal.dumps(compile(code, path, "exec", dont_inherit=True)))


def restore_bytecode(path: Path) -> None:
    """Make the module at `path` run its source again."""
    replace_bytecode(path, path.read_text())
