"""A guard knows whether cron itself has called it."""

import shutil
import subprocess
import sys

import pytest

PROGRAM = "from leader.guards.cron_caller import is_called_by_cron; print(is_called_by_cron())"


@pytest.mark.parametrize(
    ("daemon", "line", "expected"),
    [
        ("cron", "exec ./leader", True),
        ("crond", "./leader; exit", True),
        ("cron", "./script; exit", False),
        ("cron", "exec ./script", False),
        ("cron", "./script leader; exit", False),
        ("sshd", "./leader; exit", False),
        ("a) b", "exec ./leader", False),
    ],
)
def test_only_a_child_of_cron_or_of_a_lines_shell_is_called_by_cron(tmp_path, daemon, line, expected):
    """A shell under another name stands for the daemon. It starts the line as cron does."""
    (tmp_path / daemon).symlink_to(shutil.which("sh"))
    for name, text in (("leader", f"exec {sys.executable} -c '{PROGRAM}'"), ("script", "./leader; exit")):
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    command = [tmp_path / daemon, "-c", 'sh -c "$0"; exit', line]
    assert subprocess.check_output(command, cwd=tmp_path, text=True) == f"{expected}\n"
