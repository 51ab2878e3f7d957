"""A mutation of the running product. Unlike the simulation's loader, it changes a function in place."""

import ast
import importlib
import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from types import CodeType, FunctionType

from tests.support.processes import PROJECT


@contextmanager
def mutated(file: str, old: str, new: str) -> Iterator[None]:
    """Replace a text that occurs once in a file, inside a function or method, during the block."""
    source = (PROJECT / file).read_text()
    assert source.count(old) == 1, f"{file} has {old!r} {source.count(old)} times"
    before, after = dict(_functions(ast.parse(source))), dict(_functions(ast.parse(source.replace(old, new))))
    (name,) = (name for name in before if before[name] != after[name])
    decorated = _find_function(importlib.import_module(file.removesuffix(".py").replace("/", ".")), name)
    function, clear_cache = inspect.unwrap(decorated), getattr(decorated, "cache_clear", lambda: None)
    codes = _nested_codes(compile(source.replace(old, new), str(PROJECT / file), "exec"))
    original, function.__code__ = function.__code__, next(code for code in codes if code.co_qualname == name)
    clear_cache()
    try:
        yield
    finally:
        function.__code__ = original
        clear_cache()


def matches_source(file: str, old: str, _new: str) -> bool:
    """Return whether the text that a mutant replaces occurs exactly once in its file."""
    return (PROJECT / file).read_text().count(old) == 1


def _functions(scope: ast.Module | ast.ClassDef, prefix: str = "") -> Iterator[tuple[str, str]]:
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            yield from _functions(node, f"{prefix}{node.name}.")
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield prefix + node.name, ast.dump(node)


def _find_function(owner: object, qualified_name: str) -> FunctionType:
    for name in qualified_name.split("."):
        owner = inspect.getattr_static(owner, name)
    if isinstance(owner, property | cached_property):
        owner = owner.fget if isinstance(owner, property) else owner.func
    return owner


def _nested_codes(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested_codes(constant)
