"""The entry point: its imports, and its behaviour with an incomplete Python or closed streams."""

import subprocess
import sys

import pytest

from leader import __version__

MAIN_WITHOUT_CTYPES = "import sys; sys.modules['_ctypes'] = None; from leader.__main__ import main; main()"


@pytest.mark.parametrize("words", [["run", "--", "true"], ["once", "report", "--", "true"]])
def test_missing_stdlib_module_exits_75_with_one_line_error(words: list[str]) -> None:
    """Python may be built without libffi. Exit code 75 says that the job did not start."""
    command = [sys.executable, "-c", MAIN_WITHOUT_CTYPES, *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=30)
    assert (done.returncode, done.stdout) == (75, "")
    assert done.stderr.startswith("leader: this Python lacks a part of its library (")
    assert done.stderr.count("\n") == 1


def test_version_option_imports_no_command_module() -> None:
    """Installers and monitoring systems call it."""
    program = "import sys; from leader.cli.main import main; main(['--version']); print(*sys.modules)"
    told = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    version, _, modules = told.stdout.partition("\n")
    assert version == f"leader {__version__}"
    assert {name for name in modules.split() if name.startswith("leader.cli.")} == {"leader.cli.main"}


def test_crontab_shell_imports_no_slow_modules() -> None:
    """These imports would delay each job by about the interpreter's own startup time."""
    program = "import sys, leader.guards.crontab_shell; print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert not set(done.stdout.split()) & {"dataclasses", "enum", "pathlib", "re", "signal", "typing"}


@pytest.mark.parametrize(
    ("ending", "unbuffered"),
    [("2>&-", ""), ("2>/dev/full", "1"), ("2>/dev/full", "")],
    ids=["closed", "full and unbuffered", "full"],
)
def test_closed_or_full_stderr_keeps_exit_code_and_empty_stdout(
    monkeypatch: pytest.MonkeyPatch, ending: str, unbuffered: str
) -> None:
    """The error is then dropped, since a script must not mistake it for output."""
    monkeypatch.setenv("PYTHONUNBUFFERED", unbuffered)
    command = f'exec "$0" -m leader config check --config /nowhere {ending}'
    done = subprocess.run(["sh", "-c", command, sys.executable], capture_output=True, check=False, timeout=30)
    assert (done.returncode, done.stdout) == (78, b"")


def test_health_exits_with_3_although_its_error_cannot_be_written(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its errors go to standard output."""
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    command = 'exec "$0" -m leader health --socket /nowhere >/dev/full'
    assert subprocess.run(["sh", "-c", command, sys.executable], check=False, timeout=30).returncode == 3


def test_closed_standard_descriptors_are_not_reused() -> None:
    """Otherwise an agent's lock file could become its stderr after a reload, and receive its log."""
    program = "import os; from leader.cli.main import main; main(['--version']); os._exit(os.dup(0))"
    command = f'exec "$0" -c "{program}" <&- >&- 2>&-'
    done = subprocess.run(["sh", "-c", command, sys.executable], check=False, timeout=30)
    assert done.returncode > 2
