"""The output and signal handling of `tests/conftest.py`, tested in separate pytest runs."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.node import PROJECT

CONFTEST = PROJECT / "tests/conftest.py"
GOOD = "def test_good(): pass\n"
SKIPS = """
import pytest
@pytest.mark.needs("no-such-program-anywhere")
def test_skipped(): pass
@pytest.mark.xfail(strict=True)
def test_expected_to_fail(): assert False
"""
SIGNALS = """
import os, signal, subprocess
import pytest
@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGINT, signal.SIGQUIT])
def test_signal_kills_only_the_child(number):
    assert subprocess.run(["sh", "-c", f"kill -{number.value} $$"]).returncode == -number
    os.kill(os.getpid(), number)
"""
IGNORING = ("sh", "-c", "trap '' HUP INT QUIT; exec \"$@\"", "sh")
"""Starts a program as nohup and `&` in a script do."""
MANY_WITH_FIGURES = """
import pytest
@pytest.mark.parametrize("number", range(200))
def test_many(number, figures): figures(f"counted {number} faults")
"""
WORKERS = pytest.mark.parametrize("options", [(), ("-n", "1")], ids=["one process", "xdist"])
SKIPS_ALL = "import pytest\npytest.importorskip('no_such_module_anywhere')\n"


def run_pytest(
    folder: Path, *options: str, ci: bool, prefix: tuple[str, ...] = ()
) -> subprocess.CompletedProcess[str]:
    """Run pytest on the files of a folder, with the project's conftest, after a command prefix."""
    shutil.copy(CONFTEST, folder)
    (folder / "pytest.ini").write_text(
        "[pytest]\nmarkers = needs(*things): x\nconsole_output_style = classic\n"
        f"pythonpath = {PROJECT}\naddopts = -p no:valkey --no-header\n"
    )
    environ = {name: value for name, value in os.environ.items() if name != "CI" and "PYTEST" not in name}
    return subprocess.run(
        [*prefix, sys.executable, "-m", "pytest", *options, str(folder)],
        env=environ | ({"CI": "true"} if ci else {}),
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
        timeout=50,
    )


@WORKERS
def test_skipped_tests_are_listed_and_fail_the_run_in_ci(tmp_path: Path, options: tuple[str, ...]) -> None:
    """Skipped files count too, and pytest's closing line stays the last line."""
    (tmp_path / "test_one.py").write_text(GOOD + SKIPS)
    (tmp_path / "test_two.py").write_text(SKIPS_ALL)
    run = run_pytest(tmp_path, *options, ci=True)
    assert run.returncode == 1
    assert "test_one.py::test_skipped: missing: no-such-program-anywhere" in run.stdout
    assert "test_two.py: could not import" in run.stdout
    assert "1 passed, 2 skipped, 1 xfailed" in run.stdout.splitlines()[-1]


def test_skipped_tests_get_one_line_of_advice_outside_ci(tmp_path: Path) -> None:
    """The run passes."""
    (tmp_path / "test_one.py").write_text(GOOD + SKIPS)
    run = run_pytest(tmp_path, ci=False)
    assert run.returncode == 0
    (advice,) = [line for line in run.stdout.splitlines() if "no-such-program-anywhere" in line]
    assert advice.endswith("apt install no-such-program-anywhere")


@WORKERS
def test_passing_run_prints_at_most_one_screen(tmp_path: Path, options: tuple[str, ...]) -> None:
    """It shows its progress, but no figures and no character per test."""
    (tmp_path / "test_one.py").write_text(MANY_WITH_FIGURES)
    run = run_pytest(tmp_path, *options, ci=True)
    assert run.returncode == 0
    assert len(run.stdout.splitlines()) <= 24
    assert "100 of 200 tests finished" in run.stdout.splitlines()
    assert "counted" not in run.stdout
    assert ".." not in run.stdout


def test_figures_option_prints_the_recorded_statistics(tmp_path: Path) -> None:
    """They come from an xdist worker."""
    (tmp_path / "test_one.py").write_text(MANY_WITH_FIGURES)
    assert "counted 199 faults" in run_pytest(tmp_path, "-n", "1", "--figures", ci=False).stdout


def test_failed_test_is_named_before_the_run_ends(tmp_path: Path) -> None:
    """Its details follow at the end."""
    (tmp_path / "test_one.py").write_text("def test_bad(): assert 1 == 2\n" + GOOD)
    output = run_pytest(tmp_path, ci=False).stdout
    assert output.index("FAILED test_one.py::test_bad") < output.index("2 of 2") < output.index("1 == 2")


@WORKERS
def test_child_processes_receive_signals_that_pytest_ignores(
    tmp_path: Path, options: tuple[str, ...]
) -> None:
    """A script starts the tests with nohup, or in the background."""
    (tmp_path / "test_one.py").write_text(SIGNALS)
    run = run_pytest(tmp_path, *options, ci=True, prefix=IGNORING)
    assert "3 passed" in run.stdout.splitlines()[-1]
