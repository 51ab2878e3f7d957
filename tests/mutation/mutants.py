"""The bugs that can be planted in a source file.

Each is a small slip within a function: a wrong condition, boundary, sign or flag, or a forgotten statement.
A condition is never negated, since any test that reaches it would notice. It becomes always true or always
false instead, which only a test of the other case notices.
"""

import ast
import copy
from collections.abc import Iterator
from dataclasses import dataclass

BOUNDARIES = {ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE, ast.GtE: ast.Gt}
SIGNS = {ast.Add: ast.Sub, ast.Sub: ast.Add}
OPPOSITE_CALLS = {"min": "max", "max": "min", "any": "all", "all": "any"}
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
MAX_SHOWN_CHARS = 100


@dataclass(frozen=True)
class Mutant:
    """One bug: a node of a file's syntax tree, and the text that replaces it."""

    path: str
    node: ast.expr | ast.stmt
    replacement: str
    statement: ast.stmt
    """The innermost statement that contains the node. A test must reach it to notice the bug."""

    def __str__(self) -> str:
        before, after = (text[:MAX_SHOWN_CHARS] for text in (ast.unparse(self.node), self.replacement))
        return f"{self.path}:{self.node.lineno}: `{before}` -> `{after}`"

    def apply(self, source: str) -> str:
        """Return the file's text with this bug. All other lines keep their numbers."""
        node, lines = self.node, source.encode().splitlines(keepends=True)
        head = b"".join(lines[: node.lineno - 1]) + lines[node.lineno - 1][: node.col_offset]
        tail = lines[node.end_lineno - 1][node.end_col_offset :] + b"".join(lines[node.end_lineno :])
        text = self.replacement + "\n" * (node.end_lineno - node.lineno)
        return head.decode() + (f"({text})" if isinstance(node, ast.expr) else text) + tail.decode()


def find_mutants(path: str, source: str) -> list[Mutant]:
    """Return all bugs that can be planted in a file."""
    return [
        Mutant(path, node, replacement, statement)
        for statement in function_statements(ast.parse(source))
        if not isinstance(statement, ast.Assert)
        for node, parent in _own_nodes(statement, None)
        for replacement in _replacements(node, parent)
    ]


def function_statements(node: ast.AST, *, is_in_function: bool = False) -> Iterator[ast.stmt]:
    """Yield the statements within functions. The others run at import, which tells nothing about a test."""
    for child in ast.iter_child_nodes(node):
        if is_in_function and isinstance(child, ast.stmt):
            yield child
        if not isinstance(child, ast.expr):
            yield from function_statements(
                child, is_in_function=is_in_function or isinstance(child, FUNCTIONS)
            )


def _own_nodes(node: ast.AST, parent: ast.AST | None) -> Iterator[tuple[ast.AST, ast.AST | None]]:
    """Yield a statement and its expressions, each with its parent, but not the statements nested in it."""
    yield node, parent
    for child in ast.iter_child_nodes(node):
        # An f-string only builds a text, and a pattern allows no expression.
        if not isinstance(child, ast.stmt | ast.JoinedStr | ast.pattern):
            yield from _own_nodes(child, node)


def _replacements(node: ast.AST, parent: ast.AST | None) -> Iterator[str]:
    if isinstance(node, ast.expr):
        yield from _wrong_conditions(node, parent)
    yield from map(ast.unparse, _wrong_operators(node))
    if _can_be_forgotten(node):
        yield "pass"


def _wrong_conditions(node: ast.expr, parent: ast.AST | None) -> Iterator[str]:
    """Yield a condition without one of its clauses, or as a constant."""
    is_test = node is getattr(parent, "test", None) or node in getattr(parent, "ifs", ())
    is_clause = isinstance(parent, ast.BoolOp) or _is_negation(parent)
    if isinstance(node, ast.BoolOp):
        for clause in node.values:
            yield ast.unparse(ast.BoolOp(node.op, [other for other in node.values if other is not clause]))
        if is_test:
            yield str(
                isinstance(node.op, ast.Or)
            )  # the other constant is easier to notice than a lost clause
    elif isinstance(node, ast.Constant):
        if isinstance(node.value, bool) and not is_test:
            yield str(not node.value)
    elif is_test or ((_is_negation(node) or isinstance(node, ast.Compare)) and not is_clause):
        yield from ("True", "False")


def _is_negation(node: ast.AST | None) -> bool:
    return isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not)


def _wrong_operators(node: ast.AST) -> Iterator[ast.AST]:
    """Yield a node with a boundary that is off by one, with the wrong sign, or with the opposite call."""
    wrong = copy.copy(node)
    if isinstance(node, ast.Compare):
        for index, operator in enumerate(node.ops):
            if type(operator) in BOUNDARIES:
                operators = [*node.ops[:index], BOUNDARIES[type(operator)](), *node.ops[index + 1 :]]
                yield ast.Compare(node.left, operators, node.comparators)
    elif isinstance(node, ast.BinOp | ast.AugAssign) and type(node.op) in SIGNS:
        wrong.op = SIGNS[type(node.op)]()
        yield wrong
    elif isinstance(node, ast.Call) and getattr(node.func, "id", "") in OPPOSITE_CALLS:
        wrong.func = ast.Name(OPPOSITE_CALLS[node.func.id])
        yield wrong


def _can_be_forgotten(node: ast.AST) -> bool:
    """Return whether a statement has an effect, and the code would still run without it."""
    if isinstance(node, ast.Expr):
        return not isinstance(node.value, ast.Constant)
    if isinstance(node, ast.Assign):
        return all(isinstance(target, ast.Attribute | ast.Subscript) for target in node.targets)
    return isinstance(node, ast.AugAssign | ast.Delete | ast.Raise | ast.Break | ast.Continue)
