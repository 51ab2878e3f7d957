"""Executing a command as a shell would, and which command words only a shell can run."""

import errno
import os
import signal
import subprocess
import sys

import pytest

from leader.errors import UsageError
from leader.guards.start import callers_shell, exec_or_report, requires_shell, shell_argv
from tests.support.polling import WAIT_TIMEOUT_S


@pytest.mark.parametrize(
    "word", ["cd", ".", "exec", "A=1", "_a1=", "PATH=/usr/bin:/bin", "[[", "!", "cd /srv", "a && b", "a; b"]
)
def test_shell_builtins_and_syntax_require_shell(word: str) -> None:
    """They do not name a program."""
    assert requires_shell(word)


@pytest.mark.parametrize(
    "word",
    [
        "[",
        "test",
        "env",
        "nice",
        "echo",
        "true",
        "./a=b",
        "1=2",
        "=",
        "a-b=c",
        "",
        "time",
        "command",
        "täg=1",
        "/srv/a program",
        "cd-rip",
    ],
)
def test_possible_program_names_do_not_require_shell(word: str) -> None:
    """They are looked up as usual when the job starts."""
    assert not requires_shell(word)


@pytest.mark.parametrize(
    ("variable", "shell"),
    [
        ("/usr/bin/bash", "/usr/bin/bash"),
        ("bash", "/bin/sh"),
        ("/usr/sbin/nologin", "/bin/sh"),
        ("", "/bin/sh"),
    ],
)
def test_line_runs_in_the_callers_shell_only_if_that_is_compatible(monkeypatch, variable, shell):
    """Tools such as `flock -c` must find the same shell in SHELL."""
    monkeypatch.setenv("SHELL", variable)
    assert (shell_argv("work", callers_shell()), os.environ["SHELL"]) == ([shell, "-c", "work"], shell)


def test_blank_line_is_a_usage_error():
    """It would use up the run, and succeed."""
    with pytest.raises(UsageError, match="the line is empty"):
        shell_argv(" ", "/bin/sh")


class ExecutedError(Exception):
    """Stands for a successful exec, which does not return."""


@pytest.fixture
def exec_errors(monkeypatch):
    """Provide the error number of each path's exec; the default is ENOENT, and 0 is success."""
    errors = {"/bin/sh": 0}

    def execve(path, argv, _environment):
        number = errors.get(path, errno.ENOENT)
        raise OSError(number, os.strerror(number)) if number else ExecutedError(path, argv)

    monkeypatch.setattr(os, "execve", execve)
    monkeypatch.setattr("leader.guards.start.restore_signals", lambda: None)
    return errors


@pytest.mark.parametrize(("word", "path"), [("work", "/b/work"), ("./work", "./work")])
def test_path_is_searched_past_an_unusable_file_unless_the_command_has_a_slash(exec_errors, word, path):
    """As in execvp(3)."""
    exec_errors |= {"/a/work": errno.EACCES, "/b/work": 0, "/c/work": 0, "./work": 0}
    with pytest.raises(ExecutedError) as executed:
        exec_or_report("guard", [word, "now"], {"PATH": "/a:/b:/c"})
    assert executed.value.args == (path, (word, "now"))


@pytest.mark.parametrize(
    ("errors", "code", "reason"),
    [
        ({}, 127, errno.ENOENT),
        ({"/a/work": errno.EACCES}, 126, errno.EACCES),
        ({"/a/work": errno.ENOTDIR, "/b/work": errno.EACCES}, 126, errno.EACCES),
    ],
)
def test_failed_exec_reports_the_first_file_that_exists(exec_errors, capfd, errors, code, reason):
    """The exit codes are the shell's."""
    exec_errors |= errors
    assert exec_or_report("guard", ["work"], {"PATH": "/a:/b"}) == code
    assert capfd.readouterr().err == f"guard: 'work' cannot be run: {os.strerror(reason)}\n"


def test_script_without_a_shebang_is_passed_to_the_shell(exec_errors, tmp_path):
    """Only its first line must be text."""
    script = tmp_path / "script"
    script.write_bytes(b"echo\n\0")
    exec_errors[str(script)] = errno.ENOEXEC
    with pytest.raises(ExecutedError) as executed:
        exec_or_report("guard", [str(script), "now"], {})
    assert executed.value.args == ("/bin/sh", ("/bin/sh", str(script), "now"))


@pytest.mark.parametrize(("content", "error"), [(b"\x7fELF\0", errno.ENOEXEC), (b"echo\n", errno.EACCES)])
def test_foreign_binary_or_unexecutable_script_is_not_passed_to_the_shell(
    exec_errors, tmp_path, content, error
):
    """The shell would run whatever it can parse."""
    (tmp_path / "file").write_bytes(content)
    exec_errors[str(tmp_path / "file")] = error
    assert exec_or_report("guard", [str(tmp_path / "file")], {}) == 126


def run_python(code: str, **variables: str) -> subprocess.CompletedProcess:
    """Run code in a process that has imported the module, and has only these variables."""
    command = [sys.executable, "-B", "-c", f"import os\nfrom leader.guards.start import *\n{code}"]
    return subprocess.run(command, env=variables, capture_output=True, check=False, timeout=WAIT_TIMEOUT_S)


def test_empty_command_name_is_not_found():
    """Python refuses it before the kernel sees it."""
    done = run_python("os._exit(exec_or_report('guard', [''], {}))")
    assert (done.returncode, done.stderr) == (127, b"guard: '' cannot be run: there is no such command\n")


@pytest.mark.parametrize("variables", [{"A": "1"}, {"A": "1", "LC_CTYPE": "C.UTF-8"}])
def test_command_gets_the_callers_environment_and_the_added_variables(variables):
    """Without a locale, Python adds LC_CTYPE to its own."""
    done = run_python("exec_or_report('guard', ['env'], {'B': '2'})", **variables)
    assert dict(line.split("=") for line in done.stdout.decode().split()) == variables | {"B": "2"}


def test_command_does_not_inherit_the_signals_that_python_ignores():
    """The writer in `work | head` must die of SIGPIPE."""
    done = run_python("exec_or_report('guard', ['sh', '-c', 'kill -PIPE $$'], {})")
    assert done.returncode == -signal.SIGPIPE


def test_closed_standard_streams_are_opened_on_dev_null():
    """A socket would otherwise get the descriptor, and the job's output."""
    done = run_python(
        "os.close(0); os.close(2); open_standard_streams(); print(os.read(0, 1), os.write(2, b'x'))"
    )
    assert done.stdout == b"b'' 1\n"
