"""`leader-once`: its calls, its errors when a line cannot run, and the precedence of its settings."""

import os
import pwd
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.guards import crontab_shell
from leader.guards.line_name import job_name_for_line
from leader.guards.once import parse_gap_and_wait
from tests.unit.guards.scripted_guard import response, scripted_guard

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


@pytest.mark.parametrize(
    "arguments",
    [[], ["/run/job.sh"], ["--help"], ["-c"], ["-c", "true", "x"], ["-l"], ["-l", "a", "-c", "true"]],
)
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


@pytest.fixture
def guard(directory, monkeypatch, capfd):
    """A call whose claim is granted."""
    with scripted_guard(directory, monkeypatch, capfd) as scripted:
        yield scripted


@pytest.mark.parametrize(
    ("mark", "action", "fields"),
    [
        ("--manual", "start", {}),
        ("--force", "start", {"force": True}),
        ("--late=1000", "late", {"tick_ms": 1000}),
    ],
)
def test_manual_or_late_call_claims_under_the_given_name(guard, mark, action, fields) -> None:
    """`leader job run` and `leader job catch-up` call it like that."""
    assert guard.call(crontab_shell.main, mark, "report", "-c", "work") == 0
    assert guard.agent.bodies(action)[0].items() >= fields.items()
    assert guard.starts[0].environment["LEADER_JOB"] == "report"


@pytest.mark.parametrize("shell", ["", "/bin/cat"])
def test_line_runs_in_leader_shell_or_else_in_sh(guard, monkeypatch, shell) -> None:
    """SHELL names this program."""
    monkeypatch.setenv("LEADER_SHELL", shell)
    assert guard.call(crontab_shell.main, "-c", "work") == 0
    assert guard.starts[0].argv == [shell or "/bin/sh", "-c", "work"]


def test_line_that_calls_leader_once_is_executed_without_a_claim(guard, monkeypatch) -> None:
    """Inside a second claim it could miss its own run."""
    monkeypatch.setattr(crontab_shell, "exec_or_report", lambda _program, argv, _added: argv)
    assert guard.call(crontab_shell.main, "-c", "leader once a -- b") == [
        "/bin/sh",
        "-c",
        "leader once a -- b",
    ]
    assert guard.agent.requests == []


@pytest.mark.parametrize(("user", "hashed"), [("backup", "backup"), ("", "cron-user")])
def test_job_name_depends_on_the_given_or_current_user(monkeypatch, user, hashed) -> None:
    """The scanner names the jobs of other users."""
    monkeypatch.setenv("SHELL", "/usr/bin/leader-once")
    monkeypatch.setattr(pwd, "getpwuid", lambda _uid: SimpleNamespace(pw_name="cron-user"))
    args = crontab_shell.args_for_line(b"work", {"LEADER_ELECTION": "reports"}, user)
    assert args.positionals == [job_name_for_line(hashed, "reports", b"work")]


@pytest.mark.parametrize("logname", ["app", ""])
def test_user_without_a_passwd_entry_is_named_by_logname_or_uid(monkeypatch, logname) -> None:
    """Containers often run under such a uid."""
    monkeypatch.setattr(pwd, "getpwuid", {}.__getitem__)
    monkeypatch.setenv("LOGNAME", logname)
    assert crontab_shell.current_user() == (logname or str(os.getuid()))


@pytest.fixture
def reports(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the directory for the times of the last reports, which does not exist yet."""
    monkeypatch.setattr(crontab_shell, "RATE_LIMIT_DIR", str(tmp_path / "reports"))
    return tmp_path / "reports"


@pytest.mark.usefixtures("reports")
@pytest.mark.parametrize("caller", ["leader job run", "leader cron", "terminal"])
def test_error_is_not_rate_limited_unless_cron_would_mail_it(guard, monkeypatch, caller) -> None:
    """Somebody reads it, or it goes to a container's log."""
    for action in ("claim", "start"):
        guard.agent.respond(action, response(403, error="not allowed"))
    guard.terminals = {2} if caller == "terminal" else set()
    if caller == "leader cron":
        monkeypatch.setenv("LEADER_CRON_START_FD", "0")
    mark = ("--manual", "report") if caller == "leader job run" else ()
    assert (guard.call(crontab_shell.main, *mark, "-c", "work"), guard.stderr) == (
        75,
        "leader-once: not allowed\n",
    )


@pytest.mark.usefixtures("reports")
def test_refusal_and_outage_have_separate_rate_limits(guard) -> None:
    """They need different repairs."""
    guard.agent.respond("claim", response(403), response(claim="missed"), response(403))
    printed = [guard.call(crontab_shell.main, "-c", "work") and bool(guard.stderr) for _ in range(3)]
    assert printed == [True, True, False]


@pytest.mark.usefixtures("reports")
def test_error_is_reported_again_after_55_minutes(monkeypatch) -> None:
    """So an hourly job reports every time. Each report begins a new period."""
    due = []
    for now_ms in (0, 0, 3_299_999, 3_300_000, 3_300_001):
        monkeypatch.setattr(clock, "wall_ms", lambda now_ms=now_ms: 10 * HOUR_MS + now_ms)
        due.append(crontab_shell.should_report("key"))
    assert due == [True, False, False, True, False]


@pytest.mark.parametrize("fault", ["other owner", "directory is a link", "file is a link"])
def test_error_is_always_reported_if_its_time_cannot_be_stored_safely(reports, monkeypatch, fault) -> None:
    """The directory is in /tmp, and nothing is written through a link."""
    target = reports.with_name("target")
    target.mkdir(0o700)
    if fault == "directory is a link":
        reports.symlink_to(target)
    elif fault == "file is a link":
        reports.mkdir(0o700)
        (reports / "key").symlink_to(target / "key")
    else:
        monkeypatch.setattr(os, "getuid", lambda uid=os.getuid(): uid + 1)  # noqa: B008 - the real one
    assert [crontab_shell.should_report("key") for _ in range(2)] == [True, True]
    assert list(target.iterdir()) == []


def test_damaged_time_of_the_last_report_suppresses_nothing(reports) -> None:
    """It is replaced."""
    reports.mkdir(0o700)
    (reports / "key").write_bytes(b"\xff")
    assert [crontab_shell.should_report("key") for _ in range(2)] == [True, False]
