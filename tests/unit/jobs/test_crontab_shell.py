"""`leader-once`: what it says when a line cannot run, and what it takes from whom."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from leader.base import clock
from leader.jobs import crontab_shell

NOBODY = 75
HOUR_MS = 3_600_000


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], int]:
    """Runs a line on a node without an agent, which is waited for only a moment."""
    monkeypatch.setenv("SHELL", "/usr/bin/leader-once")
    monkeypatch.setenv("LEADER_SOCKET", str(tmp_path / "leader.sock"))
    monkeypatch.setattr(crontab_shell, "WAIT", "1ms")
    monkeypatch.setattr(crontab_shell, "RATE_LIMIT_DIR", str(tmp_path / "notes-{}"))
    return lambda line: crontab_shell.main(["-c", line])


def test_what_nobody_could_decide_is_told_once_an_hour_for_each_job(
    run: Callable[[str], int], monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    """An outage is not mailed at each minute; a later one is told again, and 75 is the code each time."""
    told = []
    now = clock.wall_ms()
    for job, after_ms in [("a", 0), ("a", 60_000), ("b", 60_000), ("a", HOUR_MS), ("a", -HOUR_MS)]:
        monkeypatch.setattr(clock, "wall_ms", lambda after_ms=after_ms: now + after_ms)
        assert run(f"LEADER_JOB={job} true") == NOBODY
        told.append(len(capfd.readouterr().err.splitlines()))
    assert told == [1, 0, 1, 1, 1], "told, known, another job, an hour later, a clock that was set back"


def test_notes_of_another_user_keep_nothing_from_being_told(
    run: Callable[[str], int], tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    """Who makes the directory first cannot silence a job."""
    (tmp_path / f"notes-{os.getuid()}").mkdir(mode=0o777)
    (tmp_path / f"notes-{os.getuid()}").chmod(0o777)
    for _ in range(2):
        assert run("true") == NOBODY
        assert "leader-once: " in capfd.readouterr().err


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("LEADER_OVERLAP=never true", "use allow or skip"),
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
def test_a_wrong_setting_is_told_and_nothing_runs(
    run: Callable[[str], int], capfd: pytest.CaptureFixture[str], line: str, told: str
) -> None:
    """2 and one sentence, each time."""
    for _ in range(2):
        assert run(line) == 2
        (sentence,) = capfd.readouterr().err.splitlines()
        assert told in sentence


@pytest.mark.parametrize("arguments", [[], ["/run/job.sh"], ["--help"], ["-c"], ["-c", "true", "x"], ["-l"]])
def test_called_otherwise_it_says_what_works(arguments: list[str], capfd: pytest.CaptureFixture[str]) -> None:
    """As by a cron that starts a file, not a line."""
    assert crontab_shell.main(arguments) == 2
    assert "leader once JOB -c 'LINE'" in capfd.readouterr().err


def test_a_name_in_the_environment_counts_for_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """One line of the crontab would make all below it one job; at the head of a line it names that one."""
    monkeypatch.setenv("SHELL", "/usr/bin/leader-once")
    monkeypatch.setenv("LEADER_JOB", "all")
    monkeypatch.setenv("LEADER_OVERLAP", "skip")
    words = [
        crontab_shell.args_for_line(line, dict(os.environ))
        for line in (b"./a", b"./b", b"LEADER_JOB=c LEADER_OVERLAP=allow ./c")
    ]
    assert [word.positionals[0][:2] for word in words] == ["a-", "b-", "c"]
    assert [word.values["--overlap"] for word in words] == ["skip", "skip", "allow"]


def test_a_line_overrides_the_time_limit_of_the_crontab(monkeypatch: pytest.MonkeyPatch) -> None:
    """An empty value removes the limit."""
    monkeypatch.setenv("SHELL", "/usr/bin/leader-once")
    monkeypatch.setenv("LEADER_MAX_RUN", "4m")
    lines = (b"./a", b"LEADER_MAX_RUN=1s ./a", b'LEADER_MAX_RUN="" ./a')
    limits = [crontab_shell.args_for_line(line, dict(os.environ)).milliseconds("--max-run") for line in lines]
    assert limits == [240_000, 1_000, None]
