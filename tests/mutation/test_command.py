"""`make mutate` on a small project, whose only good test runs its code in another process."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.sources import copy_source

pytestmark = [pytest.mark.stage("process"), pytest.mark.needs("root", "unshare", "prlimit", "git", "make")]

SOURCE = """\
def sign(number):
    if number:
        return "some"
    return "none"
"""
UNTESTED_SOURCE = """\
def reset(counter):
    counter.clear()
"""
TESTS = """\
import subprocess, sys
from leader.numbers import sign

def test_always_fails():
    assert sign(0) == "wrong"

def test_in_killed_process_without_environment():
    code = "from leader.numbers import sign; import os; print(sign(1), flush=True); os.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-c", code], env={}, capture_output=True).stdout == b"some\\n"
"""
FLAKY_TEST = """\
from leader.numbers import reset

def test_fails_in_its_second_run():
    reset([])
    with open("runs", "a") as runs:
        runs.write("x")
        assert runs.tell() != 2
"""
LOOPING_TEST = """\
import pytest, time
from leader.numbers import reset

@pytest.mark.timeout(5)
def test_reset_ends_the_loop():
    counter = [1]
    while counter:
        reset(counter)
        time.sleep(0.01)
"""
MAKEFILE = f"""\
venv:
\tln -s {sys.prefix} .venv
test:
\t.venv/bin/python -m pytest $(TESTS) tests/test_numbers.py
"""
FILES = {
    ".gitignore": "build\n.venv\n__pycache__\n",
    "Makefile": MAKEFILE,
    "pytest.ini": "",
    "leader/__init__.py": '"""A package."""\n',
    "leader/numbers.py": SOURCE,
    "tests/__init__.py": "",
    "tests/stages.py": "STAGES = ['everyday']\n",
    "tests/test_numbers.py": TESTS,
}


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """Create the project, with one commit and one uncommitted function."""
    copy_source("tests/mutation", tmp_path)
    (tmp_path / "leader").mkdir()
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    commit = "git init -q && git add . && git -c user.name=test -c user.email=test commit -qm first"
    subprocess.run(["sh", "-c", commit], cwd=tmp_path, check=True)
    (tmp_path / "leader/numbers.py").write_text(SOURCE + UNTESTED_SOURCE)
    return tmp_path


def mutate(project: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the command in the project."""
    command = [sys.executable, "-m", "tests.mutation", *arguments, "--stages", "everyday"]
    return subprocess.run(command, cwd=project, capture_output=True, text=True, check=False)


def test_only_a_test_that_passes_without_the_bug_catches_it(project):
    """A second run, for the new lines, reuses the measurement. The project's source is never changed."""
    output = mutate(project).stdout
    assert "-> `False`\n    caught by tests/test_numbers.py::test_in_killed_process_without" in output
    assert "-> `True`\n    survived 2 of 2 tests" in output
    assert "caught 1 of 3 bugs" in output

    untested = "leader/numbers.py:6: `counter.clear()` -> `pass`"
    assert mutate(project, "--since", "HEAD").stdout.splitlines() == [
        f"1. {untested}",
        "    survived 0 of 0 tests",
        "",
        "caught 0 of 1 bugs, drawn from 1 with seed 1",
        f"survived: {untested}",
    ]
    assert (project / "leader/numbers.py").read_text() == SOURCE + UNTESTED_SOURCE


def test_test_that_fails_once_catches_nothing(project):
    """Its first run is the measurement, and its second has the bug."""
    (project / "tests/test_numbers.py").write_text(FLAKY_TEST)
    output = mutate(project, "--since", "HEAD").stdout
    assert "survived 1 of 1 tests" in output
    assert (project / "build/mutate/runs").read_text() == "xxxx"


def test_timeout_is_listed_apart_and_is_no_catch(project):
    """Without the statement, the test's loop never ends."""
    (project / "tests/test_numbers.py").write_text(LOOPING_TEST)
    with (project / "tests/mutation/trial.py").open("a") as trial:
        trial.write("START_TIMEOUT_S = 10\n")
    output = mutate(project, "--since", "HEAD").stdout
    assert "    timed out in tests/test_numbers.py::test_reset_ends_the_loop" in output
    assert output.splitlines()[-2:] == [
        "caught 0 of 1 bugs, drawn from 1 with seed 1",
        "timed out: leader/numbers.py:6: `counter.clear()` -> `pass`",
    ]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["tests"], "tests is no file or folder in leader/"),
        (["--since", "nothing"], "nothing is no commit"),
        (["leader/__init__.py"], "these lines have no place for a bug"),
    ],
)
def test_bad_argument_is_refused_before_any_test_runs(project, arguments, message):
    """The measurement takes many minutes."""
    result = mutate(project, *arguments)
    assert result.returncode != 0
    assert message in result.stderr
    assert not (project / "build").exists()
