"""Every example is run by a test and listed in the index."""

import ast
import os
import re
import subprocess

import pytest

from tests.examples.named import is_run, paths_in
from tests.support.examples import EXAMPLES, INDEX, all_examples, example

SCRIPTS = [path for path in all_examples() if example(path).read_bytes().startswith(b"#!")]
SHELL = [path for path in SCRIPTS if re.match(r"#!.*\b(?:ba)?sh\n", example(path).read_text())]


@pytest.mark.parametrize("path", all_examples())
def test_every_example_is_referenced_by_a_test(path: str) -> None:
    """An example that no test names is never run."""
    assert is_run(path), f"no test names examples/{path}"


def test_path_scan_finds_string_literals_and_joined_paths() -> None:
    """A plain word does not count as a path."""
    code = 'A = P / "examples" / "a"\nuse(A / "one.sh", "b/two.sh", "three", x + "four.sh", A / name)\n'
    found = set(paths_in(ast.parse(code)))
    assert {"examples/a/one.sh", "b/two.sh"} <= found
    assert not {"three", "four.sh", "a/four.sh"} & found


def test_index_links_every_example_directory() -> None:
    """`examples/README.md` omits none."""
    linked = set(re.findall(r"\]\((\w+)", INDEX.read_text()))
    assert linked == {path.name for path in INDEX.parent.glob("[a-z]*/")}


@pytest.mark.parametrize("path", SCRIPTS)
def test_example_with_shebang_is_executable(path: str) -> None:
    """It can be started directly."""
    assert os.access(example(path), os.X_OK)


@pytest.mark.needs("shellcheck")
def test_shell_examples_pass_shellcheck() -> None:
    """Notes count as failures too."""
    assert SHELL
    done = subprocess.run(
        ["shellcheck", *SHELL], cwd=EXAMPLES, capture_output=True, text=True, check=False, timeout=60
    )
    assert (done.returncode, done.stdout) == (0, "")
