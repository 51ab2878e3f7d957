"""The search for missing programs in alert commands."""

from pathlib import Path

import pytest

from leader.problems.programs import missing_program_error


@pytest.fixture
def search_path(tmp_path: Path) -> str:
    """Provide a directory with the program `send`, and the file `notes`, which is not executable."""
    (tmp_path / "send").touch(0o755)
    (tmp_path / "notes").touch(0o644)
    return str(tmp_path)


@pytest.mark.parametrize(
    "command",
    [
        'apprise -t "$LEADER_SUMMARY" -b "$LEADER_TEXT" "ntfys://example.org/ops?mode=private"',
        "LANG=C apprise >/dev/null 2>&1",
        'echo "$LEADER_TEXT" | apprise',
        "send | 'apprise' && echo sent",
        "/no/such/directory/apprise.",
    ],
)
def test_missing_program_is_named(command: str, search_path: str) -> None:
    """Its directory and arguments are left out."""
    assert missing_program_error(command, search_path).rstrip(".") == "lacks the program apprise"


@pytest.mark.parametrize(
    "command",
    [
        'send "a | apprise" "$(date | cut -c1)"',
        "apprise || send",
        "PATH=/opt/bin apprise",
        "PATH=/opt/bin; apprise",
        ". /etc/profile && apprise",
        "cd /opt && ./apprise",
        "chdir /opt && ./apprise",
        "bin/apprise",
        '"$HOME"/apprise',
        "~/apprise",
        "/opt/'a b'/*/apprise",
        "if command -v apprise; then apprise; fi",
        '[ -n "$LEADER_JOBS" ] && apprise',
        "notify() { send; }; notify",
        "# apprise",
        "send <<END\napprise\nEND",
        "'unclosed",
        "",
    ],
)
def test_command_that_may_work_is_not_reported(command: str, search_path: str) -> None:
    """A false warning would appear on every node."""
    assert missing_program_error(command, search_path) == ""


def test_file_without_execute_permission_is_missing(search_path: str) -> None:
    """The shell would fail with code 126."""
    assert missing_program_error(f"{search_path}/notes") == "lacks the program notes"


@pytest.mark.parametrize(
    "command",
    [
        pytest.param("//hooks.example.org:8443/hunter2", id="last-part-looks-like-a-program"),
        pytest.param("send https://example.org/key|hunter2", id="split-by-the-shell"),
        pytest.param("/hooks/token=hunter2", id="no-program-name"),
    ],
)
def test_misplaced_url_is_not_quoted(command: str, search_path: str) -> None:
    """Every user of every node can read the error."""
    assert missing_program_error(command, search_path) == "lacks its program"


def test_default_search_path_is_used_if_path_is_unset(
    search_path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The shell then also searches /usr/local/bin, where pip installs programs."""
    monkeypatch.delenv("PATH")
    monkeypatch.setattr("leader.problems.programs.DEFAULT_PATH", search_path)
    assert missing_program_error("send") == ""
    assert missing_program_error("apprise") == "lacks the program apprise"
