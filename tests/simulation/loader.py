"""Loader for a second copy of the protocol and the simulation with one mutation applied.

Each affected module is imported afresh, and the originals are then restored in `sys.modules`. Nothing else
in the process sees the mutation.
"""

import ast
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from importlib.abc import MetaPathFinder, SourceLoader
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_loader
from pathlib import Path
from types import ModuleType
from typing import Protocol

ROOT = Path(__file__).resolve().parents[2]
COPIED = (
    *("leader.election.", "leader.records."),
    *("leader.jobs.claims.", "leader.jobs.history.", "leader.jobs.waiting."),
    *("leader.jobs.cron_failover.", "leader.jobs.catch_up.", "leader.agent.", "leader.alerts."),
    *("leader.model.", "leader.membership.", "leader.problems.", "leader.jobs.missed_runs."),
    *("leader.jobs.inventory.crontab_versions", "leader.jobs.inventory.reload_tracker"),
    *("tests.simulation.", "tests.scenarios."),
)
"""The name prefixes of the modules that the simulation runs and that a mutation can affect."""


class Mutation(Protocol):
    """A mutation: one text replacement in one file."""

    @property
    def file(self) -> str:
        """Return the file's path, relative to the project root."""

    @property
    def old(self) -> str:
        """Return the original text, which must occur exactly once."""

    @property
    def new(self) -> str:
        """Return the replacement text."""


class _MutatedSourceLoader(SourceFileLoader):
    """Loader that compiles a mutated file without writing bytecode to disk."""

    change: Mutation

    def get_data(self, path: str) -> bytes:
        source = Path(path).read_text()
        found = source.count(self.change.old)
        if found != 1:
            message = f"{self.change.file} has {self.change.old!r} {found} times, not once"
            raise LookupError(message)
        return source.replace(self.change.old, self.change.new).encode()

    def get_code(self, fullname: str) -> object:
        path = self.get_filename(fullname)
        return SourceLoader.source_to_code(self, self.get_data(path), path)


class MutantFinder(MetaPathFinder):
    """Import finder for the module to mutate."""

    def __init__(self, change: Mutation) -> None:
        self.name = change.file.removesuffix(".py").replace("/", ".")
        self.change = change
        self.used = False

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the spec of the mutated module, or None for any other module."""
        del path, target
        if fullname != self.name:
            return None
        self.used = True
        loader = _MutatedSourceLoader(fullname, str(ROOT / self.change.file))
        loader.change = self.change
        return spec_from_loader(fullname, loader, origin=loader.path)


@cache
def _imported_by(name: str) -> frozenset[str]:
    """Return the modules that a module imports from, and the imported names, which may be modules too."""
    found: set[str] = set()
    for node in ast.walk(ast.parse(Path(str(sys.modules[name].__file__)).read_text())):
        if isinstance(node, ast.ImportFrom):
            found |= {str(node.module), *(f"{node.module}.{alias.name}" for alias in node.names)}
    return frozenset(found)


def _affected_modules(changed: str) -> set[str]:
    """Return the changed module and all protocol and simulation modules that import it transitively."""
    files = [name for name, module in sys.modules.items() if name.startswith(COPIED) and module.__file__]
    touched = {changed} & sys.modules.keys()
    while more := {name for name in files if not touched.isdisjoint(_imported_by(name))} - touched:
        touched |= more
    return touched


@contextmanager
def _unloaded(names: set[str]) -> Iterator[None]:
    """Temporarily remove the original modules from `sys.modules` and their packages."""
    true = {name: sys.modules.pop(name) for name in names}
    for name in true:
        package, _, attribute = name.rpartition(".")
        delattr(sys.modules[package], attribute)
    try:
        yield
    finally:
        sys.modules.update(true)
        for name, module in true.items():
            package, _, attribute = name.rpartition(".")
            setattr(sys.modules[package], attribute, module)


def load(change: Mutation, module: str) -> ModuleType:
    """Return a copy of the module that uses the mutated protocol and simulation.

    Raises:
        LookupError: the original text does not occur exactly once, or the file is never imported.
    """
    import_module(module)
    finder = MutantFinder(change)
    with _unloaded(_affected_modules(finder.name)):
        sys.meta_path.insert(0, finder)
        try:
            copy = import_module(module)
        finally:
            sys.meta_path.remove(finder)
    if not finder.used:
        message = f"{module} does not import {change.file}"
        raise LookupError(message)
    return copy
