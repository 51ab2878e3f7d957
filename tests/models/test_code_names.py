"""The models refer to the code by name, so they must follow a rename."""

import ast
import re
from collections.abc import Iterator

import pytest

from tests.models.spin import MODEL_DIRECTORY, declared_names

PACKAGE = MODEL_DIRECTORY.parents[1] / "leader"
MODELS = ["lease", "claims"]


def member_names(definition: ast.ClassDef) -> Iterator[str]:
    """Yield the names of a class's methods and fields."""
    for member in definition.body:
        if isinstance(member, ast.FunctionDef | ast.AsyncFunctionDef):
            yield member.name
        elif isinstance(member, ast.AnnAssign):
            yield ast.unparse(member.target)


def cited_names(model: str) -> set[str]:
    """Return the names that a model has in backticks."""
    return set(re.findall(r"`([^`]+)`", (MODEL_DIRECTORY / f"{model}.pml").read_text()))


@pytest.fixture(scope="module")
def defined_names() -> set[str]:
    """The product's Lua and Python functions, its classes, and their members as `Class.member`.

    Only the modules that may define a cited name are parsed.
    """
    cited = {re.escape(name.partition(".")[0]) for model in MODELS for name in cited_names(model)}
    cited_definition = re.compile(rf"(?:def|class) ({'|'.join(cited)})[(:]")
    names = set()
    for script in PACKAGE.rglob("*.lua"):
        names.update(re.findall(r"^local function (\w+)", script.read_text(), re.MULTILINE))
    for source in filter(cited_definition.search, (module.read_text() for module in PACKAGE.rglob("*.py"))):
        for definition in ast.parse(source).body:
            if isinstance(definition, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
                names.add(definition.name)
            if isinstance(definition, ast.ClassDef):
                names.update(f"{definition.name}.{member}" for member in member_names(definition))
    return names


@pytest.mark.parametrize("model", MODELS)
def test_names_in_backticks_exist_in_the_code(model: str, defined_names: set[str]) -> None:
    """After a rename, check that the model still describes the code."""
    names = cited_names(model)
    assert names
    assert names - defined_names == set()


@pytest.mark.parametrize("model", MODELS)
def test_each_step_and_rule_names_its_code(model: str) -> None:
    """The name is in the comment above a step's definition, or beside a rule's declaration."""
    source = (MODEL_DIRECTORY / f"{model}.pml").read_text()
    steps = set(re.findall(r"\b([a-z_]+)\(", source.partition("\n#define STEP(")[2].partition("\n")[2]))
    steps -= set(re.findall(r"proctype (\w+)", source))
    assert steps
    definitions = re.findall(r"/\*([^/]*)\*/\ninline (\w+)", source)
    assert steps - {name for comment, name in definitions if "`" in comment} == set()
    assert set(declared_names(model, "Rules")) - set(re.findall(r"(\w+),? +/\* `", source)) == set()
