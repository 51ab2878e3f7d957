"""`leader fence FILE -- CMD`: real processes, real locks, full disks, and a `kill -9` at any moment."""

import fcntl
import itertools
import os
import random
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.fences import (
    fence,
    fence_command,
    have_open,
    held,
    release_fence,
    run_with_term,
    start_fence,
    waits_for_a_lock,
)
from tests.support.node import ProcessResult
from tests.support.polling import WAIT_TIMEOUT_S, until

pytestmark = pytest.mark.stage("process")  # starts many processes

REFUSED, WRONG_USAGE, INTERRUPTED = 1, 2, 130
ECHO = ("--", "sh", "-c", "echo ran with $LEADER_TERM")


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """Return the path of a term file that does not exist yet."""
    return tmp_path / "term"


def refusal(done: ProcessResult, code: int = REFUSED) -> str:
    """Check that the fence ran no command, and return its one-line error."""
    assert (done.code, done.output) == (code, ""), done
    assert done.stderr.startswith("leader fence: ")
    assert done.stderr.count("\n") == 1
    return done.stderr


# Which terms are admitted.


def test_fence_admits_equal_and_higher_terms(file: Path) -> None:
    """The file is created, and holds the term as one line."""
    for term in (41, 41, 42):
        assert fence(file, *ECHO, term=term) == ProcessResult(0, f"ran with {term}\n")
        assert file.read_text() == f"{term}\n"


def test_fence_refuses_lower_term(file: Path) -> None:
    """The error names the file, its term and the stale term."""
    assert fence(file, "--", "true", term=42).code == 0
    message = refusal(fence(file, *ECHO, term=41))
    assert f"{file} has seen term 42, and term 41 is older" in message
    assert file.read_text() == "42\n"


def test_term_option_overrides_environment(file: Path) -> None:
    """The command gets that term in its environment."""
    assert fence(file, "--term", "7", *ECHO, term=6) == ProcessResult(0, "ran with 7\n")
    assert fence(file, "--term=8", *ECHO) == ProcessResult(0, "ran with 8\n")


def test_refused_exit_option_sets_exit_code_of_refusal(file: Path) -> None:
    """This distinguishes a refusal from the command's own exit code 1."""
    assert fence(file, "--", "true", term=42).code == 0
    refusal(fence(file, "--refused-exit", "75", *ECHO, term=41), 75)
    refusal(fence(file, "--refused-exit", "0", *ECHO, term=41), 0)


# Errors: one line, no command is started, and no term is lost.


@pytest.mark.parametrize(
    ("words", "term", "message"),
    [
        (ECHO, None, "LEADER_TERM is not set: start this under `leader run`, or use --term N"),
        (ECHO, "", "LEADER_TERM is not set"),
        (ECHO, "many", "LEADER_TERM is 'many', not a term: it must be a whole number"),
        (("--term", "-1", *ECHO), 1, "--term is '-1', not a term"),
        (("--term", "", *ECHO), 1, "--term is '', not a term"),
        (("--timeout", "soon", *ECHO), 1, "--timeout: 'soon' is not a duration"),
        (("--refused-exit", "255", *ECHO), 1, "--refused-exit is '255': use a number from 0 to 254"),
        (("--bogus", *ECHO), 1, "there is no option '--bogus'"),
        (("second", *ECHO), 1, "one file at a time: leave out 'second'"),
        (("true",), 1, "no command is given: put it after --"),
    ],
)
def test_fence_usage_error_exits_2_without_creating_file(
    file: Path, words: tuple[str, ...], term: str | None, message: str
) -> None:
    """The message names the mistake and the correct usage."""
    assert message in refusal(fence(file, *words, term=term), WRONG_USAGE)
    assert not file.exists()


def test_fence_requires_file_argument() -> None:
    """An empty name counts as missing."""
    for words in (["--", "true"], ["", "--", "true"]):
        done = run_with_term([sys.executable, "-m", "leader", "fence", *words], 1)
        assert "name the file that keeps the highest term" in refusal(done, WRONG_USAGE)


@pytest.mark.parametrize("content", [b"many\n", b"\xff\xfe", b"41\n42\n", b"\0" * 9, b"{}", b"-1", b"9" * 99])
def test_fence_refuses_and_preserves_file_with_invalid_content(file: Path, content: bytes) -> None:
    """The file may belong to another program. The error names a remedy."""
    file.write_bytes(content)
    message = refusal(fence(file, *ECHO, term=43))
    assert f"{file} holds " in message
    assert "not a term: name another file" in message
    assert file.read_bytes() == content


def test_fence_reports_missing_directory(file: Path) -> None:
    """The directory is not created, since it may be an unmounted file system."""
    message = refusal(fence(file / "nowhere", *ECHO, term=1))
    assert "cannot be opened: No such file or directory; create its directory" in message


def test_fence_refuses_non_regular_file(tmp_path: Path) -> None:
    """This covers a directory, a device, and a FIFO without a writer."""
    os.mkfifo(tmp_path / "pipe")
    assert "Is a directory; name a file in it" in refusal(fence(tmp_path, *ECHO, term=1))
    for path in (tmp_path / "pipe", Path("/dev/null")):
        assert f"{path} is not a regular file" in refusal(fence(path, *ECHO, term=1))


@pytest.mark.needs("setpriv")
def test_fence_reports_unwritable_file_or_directory(file: Path) -> None:
    """The stored term is kept, and a command does not start unless its term was saved."""
    ordinary = ["setpriv", "--bounding-set=-all", "--"] if os.geteuid() == 0 else []
    file.write_text("41\n")
    file.chmod(0o444)
    message = refusal(run_with_term([*ordinary, *fence_command(file, *ECHO)], 42))
    assert f"{file} cannot be opened: Permission denied; run this as a user that may write it" in message
    file.chmod(0o644)
    file.parent.chmod(0o555)
    message = refusal(run_with_term([*ordinary, *fence_command(file, *ECHO)], 42))
    assert f"{file} cannot be written: Permission denied; run this as a user that may write it" in message
    assert file.read_text() == "41\n"
    file.parent.chmod(0o755)


def test_failed_term_write_starts_no_command_and_keeps_old_term(file: Path) -> None:
    """One process has a file size limit of zero; the next continues from the old term."""
    assert fence(file, "--", "true", term=41).code == 0
    message = refusal(
        run_with_term(["sh", "-c", 'ulimit -f 0; exec "$@"', "sh", *fence_command(file, *ECHO)], 42)
    )
    assert f"{file} cannot be written: File too large" in message
    assert "the command was not started, and no term is lost" in message
    assert [path.name for path in file.parent.iterdir()] == ["term"]
    assert fence(file, *ECHO, term=41) == ProcessResult(0, "ran with 41\n")


@pytest.mark.needs("root", "unshare", "mount")
def test_full_disk_starts_no_command_and_keeps_old_term(file: Path) -> None:
    """The file system is really full. The same call succeeds once there is space."""
    disk = file.parent / "disk"
    disk.mkdir()
    script = (
        'mount -t tmpfs -o size=16k tmpfs "$1" && cd "$1" && shift && "$@" && '
        "dd if=/dev/zero of=filler bs=4k count=99 2>/dev/null; export LEADER_TERM=42; "
        '"$@"; echo "full: $?"; cat term; ls -A; rm filler; "$@"; echo "room: $?"; cat term'
    )
    command = ["unshare", "-m", "sh", "-c", script, "sh", str(disk), *fence_command(Path("term"), *ECHO)]
    done = run_with_term(command, 41)
    assert done.output == "ran with 41\nfull: 1\n41\nfiller\nterm\nran with 42\nroom: 0\n42\n"
    assert "cannot be written: No space left on device; free some disk space; " in done.stderr
    assert done.stderr.count("\n") == 1


# The command behaves as if the shell had started it.


@pytest.mark.parametrize(
    ("command", "code"),
    [
        (["true"], 0),
        (["sh", "-c", "exit 7"], 7),
        (["sh", "-c", "exit 255"], 255),
        (["sh", "-c", "kill -9 $$"], 128 + 9),
        (["sh", "-c", "kill -TERM $$"], 128 + 15),
        (["sh", "-c", "kill -PIPE $$"], 128 + 13),
    ],
)
def test_fence_passes_through_exit_code_of_command(file: Path, command: list[str], code: int) -> None:
    """Death by a signal gives the code that a shell reports."""
    done = run_with_term(["sh", "-c", '"$@"; exit $?', "sh", *fence_command(file, "--", *command)], 1)
    assert (done.code, done.output) == (code, "")
    assert "leader" not in done.stderr


@pytest.mark.parametrize(
    ("word", "code", "why"),
    [
        ("no-such-command", 127, "No such file"),
        ("", 127, "there is no such command"),
        ("/etc/passwd", 126, "Permission"),
    ],
)
def test_missing_or_non_executable_command_exits_127_or_126(
    file: Path, word: str, code: int, why: str
) -> None:
    """These are the shell's codes. The term is still saved."""
    assert f"leader fence: {word!r} cannot be run: {why}" in refusal(fence(file, "--", word, term=3), code)
    assert file.read_text() == "3\n"


def test_script_without_shebang_is_run_by_shell(file: Path, tmp_path: Path) -> None:
    """As under cron, it is found by path or as the first match on PATH, and gets its arguments."""
    script, behind = tmp_path / "report", tmp_path / "behind" / "report"
    behind.parent.mkdir()
    for path, text in ((script, 'echo "$0 ran with $1"\nexit 7\n'), (behind, "#!/bin/sh\nexit 9\n")):
        path.write_text(text)
        path.chmod(0o755)
    on_path = (
        f"PATH={tmp_path}:{behind.parent}:$PATH; exec {sys.executable} -m leader fence {file} -- report 3"
    )
    for command in (fence_command(file, "--", str(script), "3"), ["sh", "-c", on_path]):
        assert run_with_term(command, 1) == ProcessResult(7, f"{script} ran with 3\n")


def test_binary_with_invalid_format_exits_126(file: Path, tmp_path: Path) -> None:
    """It must not be passed to a shell as a script."""
    program = tmp_path / "program"
    program.write_bytes(b"\x7fELF\x02\x01\x01" + bytes(100))
    program.chmod(0o755)
    message = refusal(fence(file, "--", str(program), term=1), 126)
    assert message.endswith("cannot be run: Exec format error\n")


def test_term_file_does_not_replace_closed_standard_streams(file: Path) -> None:
    """The command's output must not end up in the term file."""
    script, terms = "echo out; echo err >&2; exit 7", itertools.count(1)
    for closed in ("<&-", ">&-", "<&- >&- 2>&-"):
        done = run_with_term(
            ["sh", "-c", f'"$@" {closed}', "sh", *fence_command(file, "--", "sh", "-c", script)],
            next(terms),
        )
        assert done.code in {7, REFUSED}  # echo may find its stream closed, and so may the test
        assert file.read_text().strip().isdigit()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR1])
def test_signals_reach_fenced_command_directly(file: Path, number: signal.Signals) -> None:
    """The fence process has been replaced by the command."""
    name = number.name.removeprefix("SIG")
    script = f"trap 'echo got; exit 9' {name}; echo began; while :; do :; done"
    with held(file, 1, "sh", "-c", script) as holder:
        holder.send_signal(number)
        output, errors = holder.communicate(timeout=WAIT_TIMEOUT_S)
    assert (holder.returncode, output, errors) == (9, "got\n", "")


def test_fence_waiting_for_lock_exits_on_signal(file: Path) -> None:
    """It exits immediately without a traceback, and its command never starts."""
    with held(file, 1):
        for number, code in ((signal.SIGTERM, -signal.SIGTERM), (signal.SIGINT, INTERRUPTED)):
            waiting = start_fence(file, *ECHO, term=2)
            until(lambda pid=waiting.pid: waits_for_a_lock(pid), "it waits")
            waiting.send_signal(number)
            assert waiting.communicate(timeout=WAIT_TIMEOUT_S) == ("", "")
            assert waiting.returncode == code
    assert file.read_text() == "1\n"


# Mutual exclusion.


def test_higher_term_waits_for_running_command_then_fences_lower_term(file: Path) -> None:
    """Terms are saved in the order in which they acquire the lock."""
    with held(file, 41) as holder:
        higher = start_fence(file, *ECHO, term=42)
        until(lambda: waits_for_a_lock(higher.pid), "it waits")
        assert file.read_text() == "41\n"
        release_fence(holder)
        assert higher.communicate(timeout=WAIT_TIMEOUT_S) == ("ran with 42\n", "")
    refusal(fence(file, *ECHO, term=41))


def test_lower_term_is_refused_after_waiting_for_lock(file: Path) -> None:
    """The term is compared after the lock is acquired."""
    with held(file, 41) as first:
        lower = start_fence(file, *ECHO, term=40)
        until(lambda: waits_for_a_lock(lower.pid), "it waits")
        release_fence(first)
        output, errors = lower.communicate(timeout=WAIT_TIMEOUT_S)
    assert (lower.returncode, output) == (REFUSED, "")
    assert "has seen term 41, and term 40 is older" in errors


def test_waiting_fence_rereads_replaced_term_file(file: Path) -> None:
    """A lock on the replaced file is worthless; the term in the new file counts."""
    file.write_text("40\n")
    with file.open() as before:
        fcntl.flock(before, fcntl.LOCK_EX)
        waiting = start_fence(file, *ECHO, term=41)
        until(lambda: waits_for_a_lock(waiting.pid), "it waits")
        (file.parent / "new").write_text("42\n")
        (file.parent / "new").rename(file)
    output, errors = waiting.communicate(timeout=WAIT_TIMEOUT_S)
    assert (waiting.returncode, output) == (REFUSED, "")
    assert "has seen term 42, and term 41 is older" in errors


@pytest.mark.parametrize("timeout", ["0s", "200ms"])
def test_fence_times_out_waiting_for_lock(file: Path, timeout: str) -> None:
    """`--timeout 0s` tries once. The term of a command that timed out is not saved."""
    with held(file, 41):
        message = refusal(fence(file, "--timeout", timeout, *ECHO, term=42))
        assert f"another command has locked {file} and did not end within {timeout}" in message
        assert file.read_text() == "41\n"
    until(lambda: not have_open(file), "the lock is let go")
    # One attempt has no timer that a stall could trigger.
    assert fence(file, "--timeout", "0s", *ECHO, term=42) == ProcessResult(0, "ran with 42\n")


@pytest.mark.parametrize("timeout", ["20s", "99999999999999999999d"])
def test_lock_timeout_alarm_does_not_kill_command(file: Path, timeout: str) -> None:
    """A timer survives exec, so it must be cancelled: the command may run for longer than the timeout."""
    show_timer = "import signal; print(signal.getitimer(signal.ITIMER_REAL)[0])"
    with held(file, 1) as holder:
        waiting = start_fence(file, "--timeout", timeout, "--", sys.executable, "-c", show_timer, term=1)
        until(lambda: waits_for_a_lock(waiting.pid) or waiting.poll() is not None, "it waits")
        release_fence(holder)
        output, errors = waiting.communicate(timeout=WAIT_TIMEOUT_S)
    assert (waiting.returncode, output, errors) == (0, "0.0\n", "")


def test_lock_is_held_when_command_closes_inherited_descriptors(file: Path) -> None:
    """ssh, sudo and daemons do this. Only the command's exit frees the lock, not a group signal."""
    script = "import os; os.closerange(3, 1000); print('began', flush=True); input()"
    with held(file, 41, sys.executable, "-c", script) as holder:
        (keeper,) = have_open(file)
        assert os.getsid(keeper) != os.getsid(holder.pid)
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT):
            os.kill(keeper, number)
        assert have_open(file) == [keeper]
        message = refusal(fence(file, "--timeout", "0s", *ECHO, term=42))
        assert "another command has locked" in message
        release_fence(holder)
        assert fence(file, "--timeout", "10s", *ECHO, term=42).code == 0


def test_background_child_of_command_keeps_lock(file: Path) -> None:
    """The child may still write. The next command runs once it exits."""
    script = "sleep 1000 >/dev/null 2>&1 & echo $!"
    left = fence(file, "--", "sh", "-c", script, term=41)
    refusal(fence(file, "--timeout", "0s", *ECHO, term=42))
    os.kill(int(left.output), signal.SIGKILL)
    assert fence(file, "--timeout", "10s", *ECHO, term=42) == ProcessResult(0, "ran with 42\n")


def test_fenced_command_inherits_no_child_process(file: Path) -> None:
    """A program that waits for all its children must not block."""
    script = "import os\ntry: os.wait()\nexcept ChildProcessError: print('none')"
    assert fence(file, "--", sys.executable, "-c", script, term=1) == ProcessResult(0, "none\n")


def test_reader_gets_eof_when_fenced_command_closes_stdout(file: Path) -> None:
    """No other process holds the stream open."""
    with held(file, 1, "sh", "-c", "echo began; exec >&-; read end") as holder:
        assert holder.stdout is not None
        assert holder.stdout.read() == ""
        assert holder.poll() is None


# Concurrency and crashes.

EXCLUSIVE_SCRIPT = 'mkdir "$0" && echo $LEADER_TERM >>"$0.log" && rmdir "$0"'
"""Logs the term, and fails if another copy is running."""


def test_concurrent_fenced_commands_run_serially_in_term_order(tmp_path: Path) -> None:
    """No lower term starts after a higher one, and the file ends with the highest."""
    file, alone = tmp_path / "term", tmp_path / "alone"
    terms = random.Random(7).choices(range(1, 13), k=40)
    with ThreadPoolExecutor(8) as pool:
        done = list(
            pool.map(
                lambda term: fence(file, "--", "sh", "-c", EXCLUSIVE_SCRIPT, str(alone), term=term), terms
            )
        )
    ran = [int(line) for line in alone.with_suffix(".log").read_text().split()]
    assert ran == sorted(ran)
    assert sorted(ran) == sorted(term for term, end in zip(terms, done, strict=True) if end.code == 0)
    assert all("is older" in refusal(end) for end in done if end.code)
    assert file.read_text() == f"{max(terms)}\n"


@pytest.mark.timeout(180)
def test_sigkill_of_fence_at_any_moment_loses_no_term(tmp_path: Path) -> None:
    """The file stays intact, its term never decreases, and the next term runs."""
    file, log = tmp_path / "term", tmp_path / "log"
    random_ = random.Random(11)
    log.touch()
    for term in range(1, 60, 2):
        process = start_fence(
            file, "--", "sh", "-c", 'echo $LEADER_TERM >>"$0"; echo ran', str(log), term=term
        )
        try:
            process.communicate(timeout=random_.uniform(0.02, 0.2))
        except subprocess.TimeoutExpired:
            process.kill()
            process.communicate(timeout=WAIT_TIMEOUT_S)
        seen = int(file.read_text() or 0) if file.exists() else 0
        ran = [int(line) for line in log.read_text().split()]
        assert max(ran, default=0) <= seen <= term
        if seen > 1:
            refusal(fence(file, *ECHO, term=seen - 1))
    assert fence(file, *ECHO, term=99) == ProcessResult(0, "ran with 99\n")


def test_fence_imports_no_slow_modules(file: Path) -> None:
    """No third-party package, asyncio or pathlib is loaded when the command starts."""
    code = (
        f"import os, sys; sys.argv = ['leader', 'fence', {str(file)!r}, '--timeout', '30s', '--', 'true']\n"
        "os.execve = lambda *_: sys.exit(print(*sys.modules, sep='\\n'))\n"
        "from leader.__main__ import main; main()"
    )
    done = run_with_term([sys.executable, "-S", "-c", code], 1)
    assert done.code == 0, done.stderr
    loaded = set(done.output.splitlines())
    optional = {"leader.base.libc"}  # if Python lacks `os.pidfd_open`
    assert {name for name in loaded - optional if name.partition(".")[0] == "leader"} == {
        "leader",
        "leader.__main__",
        "leader.base",
        "leader.base.durations",
        "leader.base.pidfd",
        "leader.errors",
        "leader.guards",
        "leader.guards.fence",
        "leader.guards.options",
        "leader.guards.safe_path",
        "leader.guards.start",
    }
    heavy = {"typer", "click", "rich", "redis", "asyncio", "hiredis", "h11", "psutil", "subprocess"}
    assert not {name.partition(".")[0] for name in loaded} & (heavy | {"pathlib", "ctypes", "json", "socket"})
