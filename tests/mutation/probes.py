"""Finds out which statements each test reaches, in its own process and in all that it starts.

A probe, `_reached[N] = 1`, precedes each run of statements. `_reached` is a file that the pytest worker
shares with its descendants, through mmap. So a guard that ends by exec or SIGKILL still counts, and the tests
keep their speed. Neither holds for coverage.py, on which mutmut and similar tools rely.
"""

import ast
from pathlib import Path

from tests.mutation.bytecode import replace_bytecode
from tests.mutation.mutants import function_statements

MAX_PROBES = 100_000
WORKER_VARIABLE = "LEADER_TEST_WORKER_PID"

# Runs first in every process that imports `leader`. It finds the worker's file through the environment or,
# if a test has cleared that as cron would, through the process's ancestors.
PRELUDE = """
def _open_probe_file():
    import builtins, mmap, os
    builtins._reached = bytearray({size})
    pid = os.environ.get({variable!r}) or str(os.getpid())
    try:
        while not os.path.exists({directory!r} + pid):
            with open("/proc/" + pid + "/stat", "rb") as file:
                pid = file.read().rpartition(b")")[2].split()[1].decode()
        with open({directory!r} + pid, "r+b") as file:
            builtins._reached = mmap.mmap(file.fileno(), 0)
    except OSError:
        pass
_open_probe_file()
del _open_probe_file
"""


def add_probes(tree: ast.Module, first_probe: int) -> dict[int, int]:
    """Add probes to a module, and return the probe of each statement, by its line."""
    statements = set(function_statements(tree))
    blocks = [
        block
        for node in ast.walk(tree)
        for _, block in ast.iter_fields(node)
        if isinstance(block, list) and block and isinstance(block[0], ast.stmt) and block[0] in statements
    ]
    probes: dict[int, int] = {}
    probe = first_probe - 1
    for block in blocks:
        original, block[:] = list(block), []
        needs_probe = True
        for statement in original:
            if isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant):
                block.append(statement)  # a docstring must stay first
                continue
            if needs_probe:
                probe += 1
                block.append(_at(statement, ast.parse(f"_reached[{probe}] = 1").body[0]))
            block.append(statement)
            probes[statement.lineno] = probe
            needs_probe = hasattr(statement, "body") or isinstance(statement, ast.Match)  # it may return
    return probes


def _at(statement: ast.stmt, probe: ast.stmt) -> ast.stmt:
    for node in ast.walk(probe):
        ast.copy_location(node, statement)
    return probe


def prelude(directory: Path) -> list[ast.stmt]:
    """Return the statements that connect a process to its worker's file in `directory`."""
    return ast.parse(
        PRELUDE.format(size=MAX_PROBES, variable=WORKER_VARIABLE, directory=f"{directory}/")
    ).body


def install_probes(checkout: Path, directory: Path) -> dict[str, dict[int, int]]:
    """Add probes to the bytecode of `leader/`, and return them by file and line."""
    probes: dict[str, dict[int, int]] = {}
    first_probe = 0
    for path in sorted(checkout.glob("leader/**/*.py")):
        tree = ast.parse(path.read_text())
        lines = probes[str(path.relative_to(checkout))] = add_probes(tree, first_probe)
        first_probe = max(lines.values(), default=first_probe - 1) + 1
        if path == checkout / "leader/__init__.py":
            tree.body[1:1] = prelude(directory)  # after the docstring
        replace_bytecode(path, tree)
    return probes
