"""`leader doctor --offline`, the check of crontabs before a deploy."""

import json
import socket
from dataclasses import replace

import pytest
import typer

from leader.cli import crontab_files, crontabs
from leader.cli.doctor import doctor
from leader.errors import UsageError
from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST, ONCE

CONFIGURATION = """\
cluster = "prod"
[quorum]
instances = ["redis://127.0.0.1:1"]
password_file = "/nonexistent/password"
[elections.default]
[elections.batch]
"""
JOB = EVERY + "root job\n"


@pytest.fixture
def check(tmp_path, monkeypatch, capsys):
    """A function that checks a draft, and returns the exit code and the findings' codes."""
    (tmp_path / "cron.d").mkdir()
    (tmp_path / "leader.toml").write_text(CONFIGURATION)
    monkeypatch.setattr(crontabs, "local_host", lambda: HOST)
    monkeypatch.setattr(socket, "socket", None)

    def run(text, name="cron.d/app", config="leader.toml"):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o644)
        with pytest.raises(typer.Exit) as ended:
            doctor([str(tmp_path / name)], offline=True, config=str(tmp_path / config), as_json=True)
        codes = {finding["code"] for finding in json.loads(capsys.readouterr().out)["findings"]}
        return ended.value.exit_code, codes - {"crontab-mailed", "crontab-unguarded"}

    return run


@pytest.mark.parametrize("guard", [ONCE, ""], ids=["guarded", "unguarded"])
@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("0 3 * * root job\n", "schedule"),
        (EVERY + "/srv/job now\n", "user-missing"),
        (EVERY + "deploy job\n", "user-unknown"),
        (JOB.strip(), "no-newline"),
        (JOB.replace("\n", "\r\n"), "encoding"),
        ("MAILTO=\n" + JOB, "unreadable"),
        (EVERY + "root job $(date +%F)\n", "percent"),
        (EVERY + "root job 'a\n", "syntax"),
        (EVERY + "root job " + "a" * 999 + "\n", "too-long"),
    ],
    ids=lambda value: value[:20],
)
def test_broken_file_fails_with_or_without_a_guard(check, guard, text, code):
    """A good file passes, although the password file and the Redis server are missing."""
    assert check(guard + JOB) == (0, set())
    assert check(guard + text) == (1, {f"crontab-{code}"})


def test_name_that_cron_ignores_fails(check):
    """Outside cron.d, the file may still get another name."""
    assert check(JOB, "cron.d/app.cron") == (1, {"crontab-ignored-name"})
    assert check(JOB, "app.cron") == (0, set())


def test_warning_is_reported_but_passes(check):
    """It must not block a deploy."""
    assert check(ONCE + EVERY + "root job | gzip\n") == (0, {"crontab-pipe"})


def test_elections_and_users_are_checked_only_with_a_configuration(check):
    """Otherwise a note says that they were skipped."""
    text = ONCE + EVERY + "www-data LEADER_ELECTION=btach job\n"
    assert check(text) == (1, {"crontab-election", "crontab-user-refused"})
    assert check(text, config="missing.toml") == (0, {"configuration-skipped"})
    assert check(ONCE + EVERY + "root LEADER_ELECTION=batch job\n") == (0, set())


def test_file_that_could_not_be_checked_fails(check, monkeypatch):
    """Nothing shows that cron would accept it."""
    monkeypatch.setattr(crontab_files, "TIMEOUT_S", 0)
    assert check(JOB) == (1, {"crontab-unreadable"})


def test_offline_without_a_file_is_refused():
    """An empty list of files must not pass."""
    with pytest.raises(UsageError, match="add --crontab FILE"):
        doctor(offline=True)


def test_unknown_user_of_a_draft_is_not_taken_for_its_program():
    """One finding covers all lines, and says how the file was read."""
    text = f"{ONCE}{EVERY}deploy /srv/a\n{EVERY}deploy /srv/b\n"
    (finding,) = check_text("app.cron", text, (), replace(HOST, keeps_output=True))
    assert (finding.severity, finding.code) == ("critical", "crontab-user-unknown")
    assert "read as a user's crontab, and 'deploy' is neither a user nor a program" in finding.what


@pytest.mark.parametrize(
    "command", ["job now", "cd /srv && job", "command job", "/srv/a b", "A=1 b", "tool -v"]
)
def test_command_of_a_draft_is_not_taken_for_an_unknown_user(check, command):
    """It starts with a program or with shell syntax, or no command follows its first word."""
    assert check(f"{ONCE}{EVERY}{command}\n", "app.cron") == (0, set())


def test_standard_input_may_have_a_user_column():
    """Without --offline, it is always read as a user's crontab."""
    text = EVERY + "root leader is-leader && job >log\n"
    assert check_text("stdin", text, (), replace(HOST, checks_unguarded=True)) == []
