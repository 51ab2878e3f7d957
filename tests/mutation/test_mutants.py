"""The bugs that `make mutate` plants."""

import pytest

from tests.mutation.mutants import find_mutants


@pytest.mark.parametrize(
    ("body", "replacements"),
    [
        ("if a: return", ["True", "False"]),
        ("if a and b: return", ["b", "a", "False"]),
        ("if a or not b: return", ["not b", "a", "True"]),
        ("return a < b", ["True", "False", "a <= b"]),
        ("return not a == b", ["True", "False"]),
        ("return [x for x in a if x]", ["True", "False"]),
        ("return min(a + 1, b)", ["max(a + 1, b)", "a - 1"]),
        ("a.b = True", ["pass", "False"]),
        ("a -= 1", ["a += 1", "pass"]),
        ("a()", ["pass"]),
        ("raise a", ["pass"]),
        ("while True: break", ["pass"]),
        ("c = a", []),
        ("assert a < b", []),
        ("'A docstring.'", []),
    ],
)
def test_statement_has_these_bugs(body, replacements):
    """A statement at the top level of a module has none."""
    mutants = find_mutants("module.py", f"print(1 + 1)\ndef function(a, b):\n    {body}\n")
    assert [mutant.replacement for mutant in mutants] == replacements


def test_bug_keeps_the_precedence_and_the_other_lines():
    """The syntax tree counts columns in bytes, and the condition spans two lines."""
    source = "def function(a, b):\n    return ('é', a or\n        b), 1\n"
    first = find_mutants("module.py", source)[0]
    assert first.apply(source) == "def function(a, b):\n    return ('é', (b\n)), 1\n"
    assert str(first) == "module.py:2: `a or b` -> `b`"
