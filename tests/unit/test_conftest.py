"""The output, environment, signals and stages of `tests/conftest.py`, tested in separate pytest runs."""

import os
import re
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.support.node import PROJECT

RUN_TIMEOUT_S = 120
"""A run with xdist starts two interpreters in turn, and each imports pytest and most of the project."""

pytestmark = [
    pytest.mark.stage("process"),
    pytest.mark.xdist_group("conftest"),  # the tests share cached pytest runs
    pytest.mark.timeout(RUN_TIMEOUT_S + 10),
]
CONFTEST = PROJECT / "tests/conftest.py"
GOOD = "def test_good(): pass\n"
SKIPS = """
import pytest
@pytest.mark.needs("no-such-program-anywhere")
def test_skipped(): pass
@pytest.mark.xfail(strict=True)
def test_expected_to_fail(): assert False
"""
NEEDS_ROOT = """
from tests.support.requirements import skip_for
def test_needs_root(): skip_for("root")
"""
STANDARD_SETTINGS = """
import subprocess, tempfile
def test_settings():
    assert subprocess.check_output(["sh", "-c", "umask; echo $TMPDIR"]).split() == [b"0022", b"/tmp"]
    assert tempfile.gettempdir() == "/tmp"
"""
CHANGES_USER = """
import os, subprocess
def test_changes_user():
    os.seteuid(65534)
    os.seteuid(0)
def test_child_opens_proc():
    subprocess.run(["sh", "-c", "cd /proc/$PPID/cwd"], check=True)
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
@pytest.mark.parametrize("number", range(197))
def test_many(number, figures): figures(f"counted {number} faults")
"""
ONE_WITH_FIGURES = 'def test_one(figures): figures("counted 7 faults")\n'
SKIPS_ALL = "import pytest\npytest.importorskip('no_such_module_anywhere')\n"
FAILS = "def test_bad(): assert 1 == 2\n"
# The markers have single quotes, or they would count as markers of this file.
STAGED = """
import pytest
pytestmark = pytest.mark.stage('timing')
def test_file(): pass
@pytest.mark.stage('process')
@pytest.mark.parametrize('case', ['function', pytest.param('case', marks=pytest.mark.stage('load'))])
def test_marked(case): pass
""".replace("'", '"')
INVALID_MARKERS = {
    "@pytest.mark.stage('proces')": "unknown stage 'proces'",
    "@pytest.mark.stage('seeds')": "unknown stage 'seeds'",
    "@pytest.mark.stage(str('load'))": "its own file must have that marker",
    "@pytest.mark.slow": "give it a slow stage instead",
    "@pytest.mark.parametrize('a', in_stage('load', [1]))\n"
    "@pytest.mark.parametrize('b', in_stage('cron', [1]))": "are in several stages",
}
XDIST = ("-n", "1")
WORKERS = pytest.mark.parametrize("options", [(), XDIST], ids=["one process", "xdist"])

PytestRun = subprocess.CompletedProcess[str]


def run_pytest(sources: dict[str, str], *options: str, ci: bool, prefix: tuple[str, ...] = ()) -> PytestRun:
    """Run pytest on test files, given by name, with the project's conftest and after a command prefix."""
    ci_variables = ("CI", "LEADER_TEST_MISSING")
    environ = {
        name: value for name, value in os.environ.items() if name not in ci_variables and "PYTEST" not in name
    }
    with TemporaryDirectory() as directory:
        folder = Path(directory)
        shutil.copy(CONFTEST, folder)
        for name, source in sources.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(source)
        # Hypothesis's plugin would scan every imported module of the project for constants.
        (folder / "pytest.ini").write_text(
            "[pytest]\nmarkers = needs(*things): x\n stage: x\n slow: x\nconsole_output_style = classic\n"
            f"pythonpath = {PROJECT}\naddopts = -p no:valkey -p no:hypothesispytest --no-header\n"
        )
        # With the default, this run would delete the large temporary directories of earlier test runs.
        base_temp = f"--basetemp={folder / 'temp'}"
        return subprocess.run(
            [*prefix, sys.executable, "-m", "pytest", base_temp, *options, directory],
            env=environ | ({"CI": "true"} if ci else {}),
            cwd=folder,
            capture_output=True,
            text=True,
            check=False,
            timeout=RUN_TIMEOUT_S,
        )


@cache
def passing_run(options: tuple[str, ...]) -> PytestRun:
    """Run 200 passing tests in CI, with signals ignored: 197 record figures, and 3 send signals."""
    sources = {"test_many.py": MANY_WITH_FIGURES, "test_signals.py": SIGNALS}
    return run_pytest(sources, *options, ci=True, prefix=IGNORING)


@cache
def skipping_run(options: tuple[str, ...]) -> PytestRun:
    """Run with `--figures` in CI, and skip two tests and one file."""
    sources = {"test_one.py": ONE_WITH_FIGURES + SKIPS + NEEDS_ROOT, "test_two.py": SKIPS_ALL}
    return run_pytest(sources, *options, "--figures", ci=True)


@WORKERS
def test_skipped_tests_are_listed_and_fail_the_run_in_ci(options: tuple[str, ...]) -> None:
    """Skipped files count too, and pytest's closing line stays the last line."""
    run = skipping_run(options)
    assert run.returncode == 1
    assert "test_one.py::test_skipped: missing: no-such-program-anywhere" in run.stdout
    assert "test_one.py::test_needs_root: missing: root" in run.stdout
    assert "test_two.py: could not import" in run.stdout
    assert "1 passed, 3 skipped, 1 xfailed" in run.stdout.splitlines()[-1]


def test_skip_passes_in_ci_only_for_what_the_machine_lacks_on_purpose() -> None:
    """Any other missing program still fails the run."""
    run = run_pytest(
        {"test_one.py": SKIPS + NEEDS_ROOT}, ci=True, prefix=("env", "LEADER_TEST_MISSING=cron root")
    )
    assert run.returncode == 1
    assert "test_skipped" in run.stdout
    assert "test_needs_root" not in run.stdout


def test_umask_and_long_tmpdir_do_not_reach_the_tests(tmp_path: Path) -> None:
    """Nor do they reach the programs that a test starts."""
    prefix = ("sh", "-c", 'umask 077; TMPDIR=$0 exec "$@"', str(tmp_path))
    run = run_pytest({"test_one.py": STANDARD_SETTINGS}, ci=True, prefix=prefix)
    assert run.returncode == 0, run.stdout


@pytest.mark.needs("root")
def test_change_of_user_does_not_close_proc_to_later_tests() -> None:
    """Root lacks CAP_SYS_PTRACE here, as in a container."""
    run = run_pytest({"test_one.py": CHANGES_USER}, ci=True, prefix=("setpriv", "--bounding-set=-sys_ptrace"))
    assert run.returncode == 0, run.stdout


def test_skipped_tests_get_one_line_of_advice_outside_ci() -> None:
    """The run passes."""
    run = run_pytest({"test_one.py": GOOD + SKIPS}, ci=False)
    assert run.returncode == 0
    (advice,) = [line for line in run.stdout.splitlines() if "no-such-program-anywhere" in line]
    assert advice.endswith("apt install no-such-program-anywhere")


@WORKERS
def test_passing_run_prints_at_most_one_screen(options: tuple[str, ...]) -> None:
    """It shows its progress, but no figures and no character per test."""
    run = passing_run(options)
    assert run.returncode == 0
    assert len(run.stdout.splitlines()) <= 24
    assert "100 of 200 tests finished" in run.stdout.splitlines()
    assert "counted" not in run.stdout
    assert ".." not in run.stdout


@WORKERS
def test_figures_option_prints_the_recorded_statistics(options: tuple[str, ...]) -> None:
    """With xdist, they come from a worker."""
    assert "counted 7 faults" in skipping_run(options).stdout


def test_failed_test_is_named_before_the_run_ends() -> None:
    """Its details follow at the end."""
    output = run_pytest({"test_one.py": FAILS + GOOD}, ci=False).stdout
    assert output.index("FAILED test_one.py::test_bad") < output.index("2 of 2") < output.index("1 == 2")


@WORKERS
def test_child_processes_receive_signals_that_pytest_ignores(options: tuple[str, ...]) -> None:
    """A script starts the tests with nohup, or in the background. The run includes the tests of `SIGNALS`."""
    assert "200 passed" in passing_run(options).stdout.splitlines()[-1]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["--stage=process"], {"test_good", "test_marked[function]"}),
        (["--stage=timing"], {"test_file"}),
        (["--stage=load", "-m", "not slow"], {"test_marked[case]"}),
        (["--stage=seeds"], {"test_seeds"}),
        (["-m", "not slow"], {"test_good", "test_file", "test_marked[function]", "test_seeds"}),
    ],
    ids=["folder and function", "file", "case", "seeds", "no stage"],
)
def test_most_specific_marker_decides_the_stage(options: list[str], expected: set[str]) -> None:
    """`-m "not slow"` is the project's default."""
    sources = {
        "tests/e2e/test_plain.py": GOOD,
        "tests/e2e/test_staged.py": STAGED,
        "tests/unit/test_seeded.py": "def test_seeds(seeds): pass\n",
    }
    run = run_pytest(sources, "-v", *options, ci=False)
    assert set(re.findall(r"::(\S+) PASSED", run.stdout)) == expected


def test_stage_does_not_import_the_files_of_other_stages() -> None:
    """That would take most of a small stage's time."""
    sources = {"tests/unit/test_good.py": GOOD, "tests/unit/test_staged.py": f"{STAGED}raise ImportError\n"}
    assert run_pytest(sources, "--stage=everyday", ci=False).returncode == 0


def test_invalid_stage_is_an_error_of_its_file() -> None:
    """A file whose only stage is misspelled must not drop out of all stages."""
    header = "import pytest\nfrom tests.stages import in_stage\n"
    sources = {
        f"tests/unit/test_{number}.py": f"{header}{markers}\ndef test_it(a, b): pass\n".replace("'", '"')
        for number, markers in enumerate(INVALID_MARKERS)
    }
    sources["tests/e2e/test_misspelled.py"] = STAGED.replace("timing", "timming")
    sources["tests/new/test_without_default.py"] = GOOD
    run = run_pytest(sources, "--stage=everyday", ci=False)
    expected = [*INVALID_MARKERS.values(), "unknown stage 'timming'", "tests/new has no default stage"]
    assert [message for message in expected if message not in run.stdout] == []
    assert run.returncode != 0
