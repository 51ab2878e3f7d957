"""In the agent and the guards, no `lazy` import loads a module after the start.

It would block the agent's event loop, or find the files of another version after a guard's wait.
"""

import ast
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.node import PROJECT

PROGRAMS = {
    "agent": ["leader.cli.agent"],
    "cron": ["leader.cli.cron.command"],
    "is-leader": ["leader.guards.line_claim"],
    "leader-once": ["leader.guards.crontab_shell"],
    "once": ["leader.guards.once"],
    "once with every option": [
        "leader.guards.once",
        *("leader.api.waiting", "leader.guards.lease", "leader.guards.output_log", "leader.guards.retries"),
    ],
    "run": ["leader.guards.run"],
    "run --service": ["leader.guards.run", "leader.guards.service"],
    "fence": ["leader.guards.fence"],
}
"""The modules that each program has imported before it first waits."""


def modules_with_lazy_values(source: str) -> set[str]:
    """Return the lazily imported modules whose names are used for more than types."""
    tree = ast.parse(source)
    modules = {
        alias.asname or alias.name.partition(".")[0]: getattr(node, "module", alias.name)
        for node in tree.body
        if getattr(node, "is_lazy", False)
        for alias in node.names
    }
    return {modules[name] for name in evaluated_names(tree) if name in modules}


def evaluated_names(node: ast.AST) -> Iterator[str]:
    """Yield the names outside annotations and `type` statements, unless their function imports them."""
    if isinstance(node, ast.Name):
        yield node.id
    elif not isinstance(node, ast.TypeAlias):
        types = getattr(node, "annotation", None), getattr(node, "returns", None)
        names = (*evaluated_names(child) for child in ast.iter_child_nodes(node) if child not in types)
        yield from set(names) - local_imports(node)


def local_imports(node: ast.AST) -> set[str]:
    """Return the names that a function imports. Ruff allows that only with a stated reason."""
    if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        return set()
    imports = (each for each in ast.walk(node) if isinstance(each, ast.Import | ast.ImportFrom))
    return {alias.asname or alias.name for each in imports for alias in each.names}


def test_check_distinguishes_values_from_types():
    """Only `json` is evaluated."""
    source = "lazy import json\nlazy from a import A, B\ntype C = A\ndef f(b: B) -> A: return json.dumps(b)"
    assert modules_with_lazy_values(source) == {"json"}


@pytest.mark.parametrize("program", PROGRAMS)
def test_lazy_names_are_types_or_from_modules_that_are_already_loaded(program):
    """For example, `paths.py` imports an error lazily, but all these programs have loaded its module."""
    code = f"""if True:
        import sys, {", ".join(PROGRAMS[program])}
        for name, module in sys.modules.items():
            print(name, vars(module).get("__file__"))
    """
    output = subprocess.check_output([sys.executable, "-c", code], cwd=PROJECT, text=True)
    files = dict(line.split(maxsplit=1) for line in output.splitlines())
    late = {
        (name, module)
        for name, file in files.items()
        if name.startswith("leader.") and "lazy " in (source := Path(file).read_text())
        for module in modules_with_lazy_values(source) - files.keys()
    }
    assert late == set()


@pytest.mark.parametrize(
    ("command", "mode"),
    [
        *((command, "all") for command in ("status", "jobs", "job runs")),
        *((command, "normal") for command in ("agent", "top", "pause", "job logs", "job run")),
    ],
)
def test_only_commands_that_end_at_once_import_everything_lazily(command, mode):
    """The others can outlast an upgrade. The help is printed after the mode is chosen."""
    code = """if True:
        import atexit, sys
        from leader.__main__ import main
        atexit.register(lambda: print(sys.get_lazy_imports()))
        main()
    """
    arguments = [sys.executable, "-c", code, *command.split(), "--help"]
    assert subprocess.check_output(arguments, cwd=PROJECT, text=True).splitlines()[-1] == mode
