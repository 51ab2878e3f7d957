"""The replacements that are in force while the virtual machines run, and never while the test's code does."""

import importlib
import inspect
import pkgutil
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from types import ModuleType

import leader
from tests.virtual.harness.loop import CURRENT_PROCESS

_REPLACEMENTS = []


def replace(owner: object, name: str, replacement: object) -> None:
    """Replace an attribute of a module or class, also where the product has imported it by name."""
    _REPLACEMENTS.append((owner, name, replacement))


def replaces(owner: object, name: str) -> Callable[[Callable], Callable]:
    """Make the decorated function replace another one, for calls from a virtual process."""
    original = getattr(owner, name)

    def register(function: Callable) -> Callable:
        def dispatch(*arguments, **options):
            return (function if CURRENT_PROCESS.get() else original)(*arguments, **options)

        replace(owner, name, dispatch)
        function.original = original
        return function

    return register


@cache
def product_modules() -> list[ModuleType]:
    """Import the whole product. A module that was imported later would keep the replacements for good."""
    names = (module.name for module in pkgutil.walk_packages(leader.__path__, "leader."))
    return [importlib.import_module(name) for name in names if not name.startswith("leader.manual")]


@cache
def _targets() -> list[tuple[object, str, object]]:
    imports = defaultdict(list)
    for module in product_modules():
        for name, value in vars(module).items():
            imports[id(value)].append((module, name))
    targets = []
    for owner, name, replacement in _REPLACEMENTS:
        is_importable = inspect.ismodule(owner) and owner is not sys and not name.startswith("_")
        places = {(owner, name), *(imports[id(getattr(owner, name))] if is_importable else ())}
        targets += [(*place, replacement) for place in places]
    return targets


@contextmanager
def installed() -> Iterator[None]:
    """Apply all replacements during the block."""
    originals = [(owner, name, getattr(owner, name)) for owner, name, _ in _targets()]
    try:
        for target in _targets():
            setattr(*target)
        yield
    finally:
        for original in originals:
            setattr(*original)
