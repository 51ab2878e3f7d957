"""`leader config check`, `show` and `init`."""

import os
import tomllib
from collections.abc import Callable
from pathlib import Path

import pytest
from typer.testing import CliRunner

from leader.cli import doctor
from leader.cli.config import config as app
from leader.config.load import load
from leader.errors import ConfigurationError, LeaderError, Refused
from tests.support.agents import short_directory

NOBODY = 65_534

FILLED_IN = (
    '#   "redis://10.0.0.11:6379",\n#   "redis://10.0.1.11:6379",\n#   "rediss://10.0.2.11:6379",\n',
    '    "redis://10.0.0.11:6379",\n    "redis://10.0.1.11:6379",\n    "rediss://10.0.2.11:6379",\n',
)


def run(*arguments: str) -> str:
    """Return the command's output. A LeaderError is raised, as the entry point would receive it."""
    result = CliRunner().invoke(app, arguments)
    if isinstance(result.exception, LeaderError):
        raise result.exception
    assert result.exit_code == 0, result.output
    return result.output


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """Return a configuration path in a directory that does not exist yet."""
    return tmp_path / "etc" / "leader.toml"


def fill_in(file: Path) -> None:
    """Uncomment the list of servers in the generated file."""
    text = file.read_text()
    assert FILLED_IN[0] in text
    file.write_text(text.replace(*FILLED_IN))


def test_generated_config_passes_check_once_servers_are_listed(file: Path) -> None:
    """It fails before that, since the servers have no default."""
    assert f"leader config check --config {file}" in run("init", "--config", str(file))
    with pytest.raises(ConfigurationError, match="at least one"):
        run("check", "--config", str(file))
    fill_in(file)
    said = run("check", "--config", str(file))
    assert f"{file}: good: cluster main" in said
    assert "3 Redis servers, majority 2, lease 10s, elections default" in said
    assert "note:" not in said


def test_commented_out_keys_in_generated_config_are_valid(file: Path) -> None:
    """With all keys uncommented, the only errors are the missing files that they name."""
    run("init", "--config", str(file))
    fill_in(file)
    lines = [
        line[2:] if line.startswith("# ") and is_toml(line[2:]) else line
        for line in file.read_text().split("\n")
    ]
    file.write_text("\n".join(lines))
    with pytest.raises(ConfigurationError) as refusal:
        load(str(file), {})
    assert {problem.split(": ")[1].split(" = ")[0] for problem in refusal.value.problems} == {
        "quorum.password_file",
        "quorum.tls.ca_file",
        "quorum.tls.cert_file",
        "quorum.tls.key_file",
        "quorum.tls.pinned_file",
    }


def is_toml(line: str) -> bool:
    """Return whether the line is TOML that defines something."""
    try:
        return bool(tomllib.loads(line))
    except tomllib.TOMLDecodeError:
        return False


def test_init_overwrites_existing_file_only_with_force(file: Path) -> None:
    """The file may contain the user's edits."""
    run("init", "--config", str(file))
    file.write_text("mine")
    with pytest.raises(Refused, match="already exists: --force overwrites it"):
        run("init", "--config", str(file))
    assert file.read_text() == "mine"
    run("init", "--config", str(file), "--force")
    assert "[quorum]" in file.read_text()


@pytest.mark.parametrize("umask", [0o000, 0o077])
def test_init_ignores_the_umask(file: Path, umask: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """The file may get secrets, and the agent must be able to enter its directory."""
    monkeypatch.setattr("leader.admin.setup.files.GROUP", "no-such-group")
    original = os.umask(umask)
    try:
        run("init", "--config", str(file))
    finally:
        assert os.umask(original) == umask
    assert [path.stat().st_mode & 0o777 for path in (file.parent, file)] == [0o755, 0o600]
    file.chmod(0o644)
    run("init", "--config", str(file), "--force")
    assert file.stat().st_mode & 0o777 == 0o644


def test_init_to_unwritable_path_suggests_config_option(tmp_path: Path) -> None:
    """The parent directory is a regular file."""
    (tmp_path / "etc").touch()
    with pytest.raises(Refused, match=r"cannot be written .*--config"):
        run("init", "--config", str(tmp_path / "etc" / "leader.toml"))


def test_check_prints_notes_and_raises_problems(file: Path) -> None:
    """A note is not a failure; a problem gives exit code 78."""
    run("init", "--config", str(file))
    fill_in(file)
    file.write_text(file.read_text().replace('"redis://', '"redis://:secret@', 1) + "\n[api]\n")
    assert "holds a plain-text password" in run("check", "--config", str(file))
    file.write_text(file.read_text() + "lisen = 1\n")
    with pytest.raises(ConfigurationError, match='did you mean "listen"') as refusal:
        run("check", "--config", str(file))
    assert refusal.value.exit_code == 78


def test_show_prints_toml_without_passwords(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It prints the effective configuration, including environment overrides."""
    run("init", "--config", str(file))
    monkeypatch.setenv("LEADER_QUORUM", "redis://:topsecret@10.0.0.1")
    monkeypatch.setenv("LEADER_CONFIG", str(file))
    said = run("show")
    assert "topsecret" not in said
    assert tomllib.loads(said)["quorum"]["instances"] == ["redis://***@10.0.0.1:6379/0"]
    assert "# LEADER_QUORUM" in said


@pytest.mark.parametrize(
    "change", [lambda text: b"\xef\xbb\xbf" + text, lambda text: text.replace(b"\n", b"\r")]
)
def test_config_with_bom_or_cr_line_endings_is_accepted(file: Path, change: Callable[[bytes], bytes]) -> None:
    """Some editors save files this way."""
    run("init", "--config", str(file))
    fill_in(file)
    file.write_bytes(change(file.read_bytes()))
    assert "3 Redis servers" in run("check", "--config", str(file))


@pytest.mark.needs("root")
def test_check_as_root_uses_permissions_of_service_user(monkeypatch: pytest.MonkeyPatch) -> None:
    """Root can read a password that the agent cannot. A non-default file is checked as root."""
    with short_directory() as directory:
        directory.chmod(0o755)
        file, password, state = (directory / name for name in ("leader.toml", "password", "state"))
        file.write_text(
            f'cluster = "c"\n[quorum]\ninstances = ["redis://10.0.0.11"]\npassword_file = "{password}"\n'
        )
        password.write_text("secret")
        password.chmod(0o600)
        state.mkdir()
        monkeypatch.setenv("LEADER_STATE_DIR", str(state))
        assert "good" in run("check", "--config", str(file))
        monkeypatch.setattr("leader.config.load.DEFAULT_PATH", str(file))
        monkeypatch.delenv("LEADER_CONFIG")
        assert "good" in run("check")
        os.chown(state, NOBODY, NOBODY)
        with pytest.raises(ConfigurationError, match="user nobody can read"):
            run("check")
        assert doctor.check_configuration("")[0] is None
        assert os.geteuid() == 0
        os.chown(password, NOBODY, 0)
        assert "good" in run("check")


@pytest.mark.parametrize(
    ("line", "sign"),
    [
        ("cluster =\u00a0'prod'", "write NO-BREAK SPACE (U+00A0) as plain ASCII"),
        ("cluster = “prod”", "write LEFT DOUBLE QUOTATION MARK (U+201C) as plain ASCII"),
    ],
)
def test_syntax_error_names_lookalike_unicode_character(file: Path, line: str, sign: str) -> None:
    """Such characters come from word processors and web pages."""
    file.parent.mkdir()
    file.write_text(line)
    with pytest.raises(
        ConfigurationError, match=r"is not TOML: line 1, column 1[01]: invalid value"
    ) as refusal:
        run("check", "--config", str(file))
    assert sign in str(refusal.value)
