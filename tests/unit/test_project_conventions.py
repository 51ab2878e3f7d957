"""Test files are independent of each other, and the Makefile stays short."""

import re

import pytest

from tests.support.node import PROJECT

MAX_MAKE_TARGETS = 18
IMPORT_STATEMENT = re.compile(
    r"^ *(?:lazy )?(?:from tests\S* import (?:\([^)]*\)|.*)|import tests.*)", re.MULTILINE
)


def imported_test_modules(source: str) -> list[str]:
    """Return the names that start with `test_` in the imports from `tests`. Parsing would take seconds."""
    return re.findall(r"\btest_\w+", " ".join(IMPORT_STATEMENT.findall(source)))


def test_nothing_imports_a_test_file() -> None:
    """Move what is shared to a helper module beside the tests, to a conftest, or to `tests/support`."""
    imports = {file: imported_test_modules(file.read_text()) for file in PROJECT.glob("tests/**/*.py")}
    assert {file: names for file, names in imports.items() if names} == {}


@pytest.mark.parametrize(
    "source",
    [
        "from tests.unit.test_a import helper",
        "def f():\n    lazy from tests.unit import test_a as a",
        "from tests.unit import (\n    examples,\n    test_a,\n)",
        "import tests.unit.test_a",
    ],
)
def test_import_of_a_test_file_is_found_in_any_form(source: str) -> None:
    """The test function after it is no import."""
    assert imported_test_modules(f"{source}\ndef test_b(): ...") == ["test_a"]


def test_make_help_lists_every_target_and_at_most_18() -> None:
    """Add an option to a target rather than a target. `micromamba` is only a prerequisite of others."""
    makefile = (PROJECT / "Makefile").read_text()
    targets = set(re.findall(r"^([a-z%][\w%-]*):", makefile, re.MULTILINE)) - {"micromamba"}
    assert targets == set(re.findall(r"^([\w-]+):.*## ", makefile, re.MULTILINE))
    assert len(targets) <= MAX_MAKE_TARGETS
