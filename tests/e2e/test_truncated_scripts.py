"""A command that a power cut has truncated never exits 0, which would mean "leader" or "the job succeeded".

A shell script that ends within its first line is the exception: it is an empty program, whatever followed.
`tests/packaging/test_install_service.py` checks that setup syncs the installation.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from leader.base.command_copy import is_link_or_copy, render_copy
from tests.e2e.shells import SCRIPT, SHELLS
from tests.support.processes import run

COMMANDS = ("leader", "leader-once")
PRINT_VALID_SIZES = """
size=$1
while [ "$size" -lt "$2" ]; do
    "$SHELL_PROGRAM" $SHELL_OPTION -n "$size" 2>/dev/null && echo "$size"
    size=$((size + 1))
done
"""


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize(
    "shell", [pytest.param(shell, marks=pytest.mark.needs(shell[0]), id=shell[0]) for shell in SHELLS]
)
def test_shell_script_fails_at_every_cut(tmp_path: Path, shell: tuple[str, ...], command: str) -> None:
    """A cut is a syntax error, except between the two groups of `leader`, where the script exits 1."""
    script = SCRIPT.with_name(command).read_bytes()
    first_size = len(b"#!/bin/sh\n") + 1
    for size in range(first_size, len(script) - 1):  # the final newline is optional
        (tmp_path / str(size)).write_bytes(script[:size])
    result = subprocess.run(
        ["sh", "-c", PRINT_VALID_SIZES, "sh", str(first_size), str(len(script) - 1)],
        env={"PATH": os.defpath, "SHELL_PROGRAM": shell[0], "SHELL_OPTION": " ".join(shell[1:])},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    valid_sizes = result.stdout.split()
    assert len(valid_sizes) == 2 * script.count(b"}\n{\n")  # before and after the newline
    variables = {"LEADER_SOCKET": str(tmp_path / "absent"), "PATH": os.defpath}
    for size in valid_sizes:
        for arguments in (["is-leader"], ["once", "job", "--", "true"]):
            assert run([*shell, str(tmp_path / size), *arguments], variables).code == 1


@pytest.mark.parametrize("command", COMMANDS)
def test_python_launcher_is_a_syntax_error_until_its_last_statement(command: str) -> None:
    """That statement only handles Ctrl-C. The next test covers the first two lines."""
    script = SCRIPT.with_name(f"{command}-python").read_text()
    for size in range(len("#!python\ntry:\n"), script.rindex("sys.exit(130)")):
        with pytest.raises(SyntaxError):
            compile(script[:size], f"the first {size} characters", "exec")


@pytest.mark.parametrize(
    ("command", "arguments", "code"), [("leader", ["is-leader"], 3), ("leader-once", ["-c", "true"], 75)]
)
def test_python_launcher_without_a_statement_is_refused(
    tmp_path: Path, command: str, arguments: list[str], code: int
) -> None:
    """Python would run it successfully, so the shell script must notice."""
    script, launcher = tmp_path / command, tmp_path / f"{command}-python"
    script.write_bytes(SCRIPT.with_name(command).read_bytes())
    launcher.touch(0o755)
    start = f"#!{sys.executable}\ntry:"
    for size in range(len(start) + 1):
        launcher.write_text(start[:size])
        variables = {"LEADER_SOCKET": str(tmp_path / "absent")}
        result = run(["sh", str(script), *arguments], variables)
        assert (result.code, "reinstall leader" in result.stderr) == (code, True), start[:size]


@pytest.mark.parametrize(
    ("command", "arguments", "code"), [("leader", ["is-leader"], 3), ("leader-once", ["-c", "true"], 75)]
)
def test_installed_copy_runs_the_environment_and_fails_once_that_is_empty(
    tmp_path: Path, command: str, arguments: list[str], code: int
) -> None:
    """A later upgrade on a full disk empties both scripts of the environment."""
    script, launcher, copy = tmp_path / command, tmp_path / f"{command}-python", tmp_path / "copy"
    script.write_bytes(SCRIPT.with_name(command).read_bytes())
    launcher.write_text(f"#!{sys.executable}\nimport sys\nprint(*sys.argv[1:])\n")
    launcher.chmod(0o755)
    copy.write_text(render_copy(script))
    assert (is_link_or_copy(copy, script), is_link_or_copy(copy, launcher)) == (True, False)
    variables = {"LEADER_SOCKET": str(tmp_path / "absent")}
    assert run(["sh", str(copy), *arguments], variables).output.split() == arguments
    script.write_text("")
    launcher.write_text("")
    result = run(["sh", str(copy), *arguments], variables)
    assert (result.code, "reinstall leader" in result.stderr) == (code, True)
