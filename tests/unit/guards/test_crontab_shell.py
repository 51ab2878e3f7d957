"""`leader-once`: its errors when a line cannot run, and the precedence of its settings."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from leader.base import clock
from leader.guards import crontab_shell
from leader.guards.once import parse_gap_and_wait

UNDECIDED = 75
HOUR_MS = 3_600_000


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], int]:
    """Return a function that runs a crontab line without an agent, and with a short wait time."""
    monkeypatch.setenv("SHELL", "/usr/bin/leader-once")
    monkeypatch.setenv("LEADER_SOCKET", str(tmp_path / "leader.sock"))
    monkeypatch.setattr(crontab_shell, "MAX_WAIT_MS", 1)
    monkeypatch.setattr(crontab_shell, "RATE_LIMIT_DIR", str(tmp_path / "notes-{}"))
    return lambda line: crontab_shell.main(["-c", line])


def test_undecided_error_is_printed_once_per_hour_and_job(
    run: Callable[[str], int], monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    """An outage must not cause a mail every minute. The exit code is always 75."""
    told = []
    now = clock.wall_ms()
    for job, after_ms in [("a", 0), ("a", 60_000), ("b", 60_000), ("a", HOUR_MS), ("a", -HOUR_MS)]:
        monkeypatch.setattr(clock, "wall_ms", lambda after_ms=after_ms: now + after_ms)
        assert run(f"LEADER_JOB={job} true") == UNDECIDED
        told.append(len(capfd.readouterr().err.splitlines()))
    assert told == [1, 0, 1, 1, 1], "told, known, another job, an hour later, a clock that was set back"


def test_world_writable_rate_limit_directory_suppresses_no_errors(
    run: Callable[[str], int], tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    """Another user cannot silence a job by creating the directory first."""
    (tmp_path / f"notes-{os.getuid()}").mkdir(mode=0o777)
    (tmp_path / f"notes-{os.getuid()}").chmod(0o777)
    for _ in range(2):
        assert run("true") == UNDECIDED
        assert "leader-once: " in capfd.readouterr().err


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("LEADER_OVERLAP=never true", "use allow, skip or wait"),
        ("LEADER_MAX_RUN=soon true", "LEADER_MAX_RUN: "),
        ("LEADER_MAX_RUN=0s true", "longer than 0"),
        ("LEADER_SHELL=bash true", "use the full path"),
        ("LEADER_SHELL=/usr/bin/leader-once true", "use the full path"),
        ("LEADER_SHELL=/bin/no-shell true", "which is not executable: install it"),
        ("LEADER_JOB='a b' true", "cannot be a name"),
        ("LEADER_ELECTION=$X true", "cannot be a name"),
        (" ", "the line is empty"),
    ],
)
def test_invalid_line_setting_exits_2_with_one_line_error(
    run: Callable[[str], int], capfd: pytest.CaptureFixture[str], line: str, told: str
) -> None:
    """This error is not rate-limited."""
    for _ in range(2):
        assert run(line) == 2
        (sentence,) = capfd.readouterr().err.splitlines()
        assert told in sentence


@pytest.mark.parametrize("arguments", [[], ["/run/job.sh"], ["--help"], ["-c"], ["-c", "true", "x"], ["-l"]])
def test_unsupported_arguments_exit_2_and_suggest_leader_once(
    arguments: list[str], capfd: pytest.CaptureFixture[str]
) -> None:
    """Some crons pass a file instead of a line."""
    assert crontab_shell.main(arguments) == 2
    message = capfd.readouterr().err
    assert "with systemd-cron" in message
    assert "guard each line with leader once JOB -c 'LINE'" in message


def test_leader_job_variable_applies_only_at_start_of_line(monkeypatch: pytest.MonkeyPatch) -> None:
    """As a crontab variable, it would merge all following lines into one job."""
    monkeypatch.setenv("SHELL", "/usr/bin/leader-once")
    monkeypatch.setenv("LEADER_JOB", "all")
    monkeypatch.setenv("LEADER_OVERLAP", "skip")
    words = [
        crontab_shell.args_for_line(line, dict(os.environ))
        for line in (b"./a", b"./b", b"LEADER_JOB=c LEADER_OVERLAP=allow ./c")
    ]
    assert [word.positionals[0][:2] for word in words] == ["a-", "b-", "c"]
    assert [word.values["--overlap"] for word in words] == ["skip", "skip", "allow"]


def test_line_setting_overrides_max_run_of_crontab(monkeypatch: pytest.MonkeyPatch) -> None:
    """An empty value removes the limit."""
    monkeypatch.setenv("SHELL", "/usr/bin/leader-once")
    monkeypatch.setenv("LEADER_MAX_RUN", "4m")
    lines = (b"./a", b"LEADER_MAX_RUN=1s ./a", b'LEADER_MAX_RUN="" ./a')
    limits = [crontab_shell.args_for_line(line, dict(os.environ)).milliseconds("--max-run") for line in lines]
    assert limits == [240_000, 1_000, None]


@pytest.mark.parametrize(
    ("gap", "expected"),
    [("", (45_000, 30_000)), ("1h", (3_600_000, 30_000)), ("12s", (12_000, 2_000)), ("5s", (5_000, 0))],
)
def test_wait_is_shortened_to_fit_the_gap(
    monkeypatch: pytest.MonkeyPatch, gap: str, expected: tuple[int, int]
) -> None:
    """`leader once` refuses a wait after which a run could start twice."""
    monkeypatch.setenv("SHELL", "/usr/bin/leader-once")
    assert parse_gap_and_wait(crontab_shell.args_for_line(b"./a", {"LEADER_GAP": gap})) == expected
