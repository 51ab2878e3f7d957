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
def test_a_test_runs_it(path: str) -> None:
    """The tests' code names it; what the tests do not name is not run."""
    assert is_run(path), f"no test names examples/{path}"


def test_a_path_is_found_however_a_test_writes_it() -> None:
    """In one string or joined; what is only a word of another meaning is none."""
    code = 'A = P / "examples" / "a"\nuse(A / "one.sh", "b/two.sh", "three", x + "four.sh", A / name)\n'
    found = set(paths_in(ast.parse(code)))
    assert {"examples/a/one.sh", "b/two.sh"} <= found
    assert not {"three", "four.sh", "a/four.sh"} & found


def test_the_index_links_every_folder() -> None:
    """`examples/README.md` omits none."""
    linked = set(re.findall(r"\]\((\w+)", INDEX.read_text()))
    assert linked == {path.partition("/")[0] for path in all_examples()}


@pytest.mark.parametrize("path", SCRIPTS)
def test_what_begins_as_a_script_can_be_started(path: str) -> None:
    """Its file is executable."""
    assert os.access(example(path), os.X_OK)


@pytest.mark.needs("shellcheck")
def test_shellcheck_has_nothing_to_say_of_the_scripts() -> None:
    """Nor anything to note."""
    assert SHELL
    done = subprocess.run(
        ["shellcheck", *SHELL], cwd=EXAMPLES, capture_output=True, text=True, check=False, timeout=60
    )
    assert (done.returncode, done.stdout) == (0, "")
